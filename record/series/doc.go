// Package series stores the samples of a range of a metrics stream's log by series, with an index of their labels.
//
// A Head collects a range in memory, and becomes a File. Both select series by their labels, and a File also rebuilds its batches byte for byte, so
// that the log can drop them. The package does no I/O except through the reader of a file. See DESIGN.md.
package series
