// Package opstate defines the ordered key-value store in which operators keep their state, and the primitives that encode
// its entries.
//
// The caller of a fragment provides the State and persists it. This package does no I/O. The encodings are part of stored
// formats and must not change. Decoders report malformed input and must never panic on it.
package opstate
