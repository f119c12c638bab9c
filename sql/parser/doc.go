// Package parser turns SQL text into the statements of package syntax. The dialect is PostgreSQL's, with additions for streams.
//
// The package checks the limits of a text, splits it into statements, and selects a grammar by their first words: package convert for queries and DML,
// and package ddl for changes of the catalog. It parses the statements that control a session itself.
//
// The parser resolves names only as far as schemas go, and never binds an expression. It rejects a feature that can never be planned with SQLSTATE
// 0A000. Every error is a fault.Error with the position in the text.
package parser
