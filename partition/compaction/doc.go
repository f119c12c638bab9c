// Package compaction removes superseded records from the logs of tables and compacted topics, and copies the rows of a widened table to its new
// partitions.
//
// A table's live rows are appended again, and the prefix that held them is removed. A topic's batches are rewritten in place, and keep their
// offsets. No progress is stored, so an interrupted pass starts over. ../DESIGN.md has the rules.
//
// The package must never change a table's rows, or remove a record that a view or an open transaction still needs.
package compaction
