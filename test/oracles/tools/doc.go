// Package tools runs real database tools against Millrace and against PostgreSQL, and expects the same results.
package tools
