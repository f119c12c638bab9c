// Package derived schedules the background work that derives files from logs and tables: column files with their summaries, series files, and
// column copies. It also decides which ranges of a log are sealed, and passes each column file from the primary to the other replicas.
//
// No result depends on this work, so it yields to appends without a bound on its lag. See DESIGN.md.
package derived
