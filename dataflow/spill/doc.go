// Package spill lets the keyed operators of an ad hoc query process more rows than fit in memory.
//
// A Pool wraps each such operator. The operator receives its rows as usual, and a query that stays within the pool's limit never
// uses the disk. Beyond the limit, the wrapper evicts the operator's rows into partitions by the hash of their key. At the end of the
// tick, it runs a new instance of the operator over each partition. This is the Grace hash join, applied to every keyed operator.
//
// The package must never be used for an operator that keeps state between ticks. It performs no I/O itself: it writes to operator.Spill.
package spill
