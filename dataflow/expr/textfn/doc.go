// Package textfn implements the functions of strings, binary strings and network addresses, including LIKE, encodings and
// hashes.
//
// Text is UTF-8, and its SQL positions count characters. Results must never depend on the locale of the host.
package textfn
