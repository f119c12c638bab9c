// Package replacer has the steps of the jobs that replace a materialized view, or the rows of a table. Package jobs runs them on the leader.
//
// The statement builds the new view, and new versions of its dependents, beside the old ones. When all have caught up, the leader proposes SwapView,
// which gives them the names. From the first tick at which that is in effect (see catalogcache.Applied.InEffect), every reader uses the new views and
// reads no older tick; the primaries serve the old views up to the tick before. The leader records both ticks in the catalog. It drops the old views
// after a grace period for running statements, once the sinks have passed the swap.
//
// It also completes ALTER MATERIALIZED VIEW SET (partitions), whose replacement is a wider copy of the view; see widen.go.
package replacer
