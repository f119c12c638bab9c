// Package jsonscan validates JSON and locates values in it without copying them. It knows nothing about column types.
//
// Reader and Splitter decide whether a document is well formed. The functions that return an index are their fast path: -1 means only that the
// input is malformed or unusual, and the caller must then use a Reader. They never accept what jsontext rejects.
//
// ValueScanner divides a file or another stream of bytes into values, without validating them.
package jsonscan
