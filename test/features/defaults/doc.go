// Package defaults tests that SQL with default settings gives PostgreSQL's result or an error, on real processes.
package defaults
