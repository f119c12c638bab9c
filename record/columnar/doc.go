// Package columnar stores rows by column, in immutable files of some thousand rows.
//
// A Writer encodes a record.Delta. A Reader decodes single columns through an io.ReaderAt, and answers from a column's index whether
// it may contain a value or a word. Such an answer may be wrongly true, but never wrongly false. Every part of a file has a checksum,
// and no input makes a Reader panic. See DESIGN.md for the format.
//
// This package knows nothing of logs, streams or plans.
package columnar
