// Package token splits SQL text into tokens with PostgreSQL's scanner, and bounds their nesting before a recursive parser sees them.
//
// A token has only a kind and a position. The package never interprets a statement, and does not format errors for users: syntax.Source does.
package token
