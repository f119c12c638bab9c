// Package columnscan turns a range of a stream's log into a column file, and answers scans from such files.
//
// A Builder decodes batches and writes the file. A Scanner returns the rows that decoding the batches would return, except that it
// may omit rows that the filters of its stage reject, and JSON keys that the stage never reads. See DESIGN.md.
//
// The caller stores the files and reads the log. This package does no I/O except through an io.ReaderAt.
package columnscan
