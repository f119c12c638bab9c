// Package postgres captures the changes of PostgreSQL's tables, and writes views, tables and streams to such tables.
//
// A capture reads all tables of a connection through one replication slot and one publication. Every row arrives exactly, becomes a dead letter, or stops
// its table by name. A capture never publishes a table whose UPDATEs would then fail, and never drops a user's slot or publication. See DESIGN.md.
//
// A sink writes its tick to the table _millrace_sinks in the same transaction as the rows, which also fences a writer with an older epoch. Values are
// sent in text format, so a column of the target may have any type that accepts them. Only RESYNC deletes rows that the sink did not write, and
// only in a table that was empty at first.
package postgres
