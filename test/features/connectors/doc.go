// Package connectors runs the statements about connectors on a node that has one of its own, without another system.
package connectors
