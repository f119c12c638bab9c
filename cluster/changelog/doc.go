// Package changelog keeps, for views that Kafka's clients read as topics, a log of how their rows change: in each partition, beside the rows and by
// the same node, a record for each row that comes, changes (its key and new value) or goes (its key and null). The last record of a key is the row.
//
// A log is a function of the view's ticks, but it isn't derived again after a crash: it goes on where it ends. Each record says in a header which tick
// it belongs to, and the last one of a tick that it is the last, so that the log itself tells how far it is. Where it ends within a tick, or the
// view remembers no changes that old, the rows are compared with what the log says of them, and the difference is written.
//
// The streams of CHANGELOG FROM (service/sources) have another record format, and compute their difference across all partitions. They share the order
// of repairing and following (Resume), and the division of a difference into passes (EachShare).
package changelog
