// Package protobuf converts between protobuf messages and SQL values.
//
// A column is bound to a field by name (binding.go). A Decoder then reads the wire format by tables of field numbers, without reflection and
// without allocating. It computes only the columns that are read, but validates all of them, so that every reader of a stream agrees on which
// records are valid. The package knows nothing of streams or of the schema registry, and does no I/O.
package protobuf
