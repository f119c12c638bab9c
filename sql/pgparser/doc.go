// Package pgparser calls PostgreSQL's own scanner and parser: as C code with cgo, and as WebAssembly without it. Both builds return the same results.
//
// The parser is recursive and has no limits. A caller must never pass a text whose size and nesting it has not checked.
package pgparser
