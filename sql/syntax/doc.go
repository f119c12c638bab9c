// Package syntax defines the syntax tree of statements and expressions, and the Source that the tree's positions refer to. It also writes names,
// literals and options as SQL text. Package parser builds the trees.
//
// A Source records how each name in its text was resolved, so that the text can be stored, or shared between sessions. It also formats errors: each is a
// fault.Error with PostgreSQL's SQLSTATE, and names the line and the column (in characters, from 1) of the offending token.
//
// The package never parses a statement or binds an expression, and the tree contains nothing of PostgreSQL's parse tree.
package syntax
