// Package tools runs the schema introspection of real database tools against Millrace and against PostgreSQL, and expects the same results.
package tools
