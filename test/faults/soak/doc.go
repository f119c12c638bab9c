// Package soak runs a three-node cluster under a steady load with short retentions, and fails if anything grows after the warm-up:
// disk space, memory, goroutines, metric series, or the keys under any prefix of a store.
//
//	make soak DURATION=2h KILL=10m
//
// Kills must be several minutes apart, because a table's log is compacted only if its partition keeps its primary for over a minute.
//
// The load does not check results; test/faults/chaos does. Without -duration, the test only checks that the load and the measurements work.
package soak
