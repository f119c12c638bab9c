// Package logrows turns the batches that a logformat.Cursor delivers into rows. It takes a batch's rows from a column file where that is
// possible, and otherwise decodes the payload. The rows are the same either way.
//
// The caller reads the log, and thereby chooses the bounds and the isolation. "Readers" in dataflow/columnscan/DESIGN.md lists the callers.
package logrows
