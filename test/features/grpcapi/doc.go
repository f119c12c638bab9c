// Package grpcapi tests the binary as plain gRPC clients see it: named producers and consumers, queue workers, and programs in other languages.
package grpcapi
