// Package queries tests the results of queries on the real binary, and that every execution strategy returns the same ones.
package queries
