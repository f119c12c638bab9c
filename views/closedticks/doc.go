// Package closedticks tracks which ticks the cluster's partitions have closed, and the last tick in which each stream had records. Views
// use both to advance through ticks without input.
//
// A closed tick is final and entries only rise, so reports may arrive twice, in any order and by any route. The tracker may overstate the
// last tick with records, but must never understate it. The package does no I/O and starts no goroutine.
package closedticks
