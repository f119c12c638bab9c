// Package formats converts between the records that clients send (JSON, CSV, Avro, protobuf or raw bytes) and the columns of package record. It also
// builds, compresses and iterates over batches of records.
//
// Decoding is deterministic: whether a record is a dead letter depends only on its batch and the stream's definition, never on the columns that
// were requested. Invalid input is an error, never a panic, and never allocates more than a small multiple of its size. The package does no I/O.
package formats
