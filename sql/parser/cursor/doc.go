// Package cursor is the position of a hand-written grammar among the tokens of one statement.
//
// A Cursor can look at tokens, consume them, and report a syntax error. It must never know a statement or a clause: each part of the grammar is a
// function over a cursor, or a type with its own state around one.
//
// A position is a byte offset in the source, and an index counts tokens. Words are passed in lower case. A parameter named what describes the expected
// input for an error message.
package cursor
