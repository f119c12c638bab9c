// Package sql defines the catalog that the SQL front end works against: Object, and Catalog with its optional extensions. Its subpackages turn
// statements into plans and definitions. Most callers start at packages parser, compile, dml and define.
//
// The front end does no I/O and executes nothing. It never plans something that means less than the statement: it rejects an unsupported feature by
// name, with SQLSTATE 0A000. Every error is a fault.Error with PostgreSQL's SQLSTATE and the position in the text.
//
// DESIGN.md describes the phases, and follows a query through them.
package sql
