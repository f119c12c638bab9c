// Package partition runs the replicas of one node. Each partition has a log of batches, which its primary replicates before it acknowledges them,
// and divides into ticks.
//
// A batch for which Append has reported success is on the disk of every in-sync replica of its epoch. It keeps its offset, is returned by every
// later read, and is stored exactly once however often its producer sent it. The contents of a closed tick never change.
//
// Package replica makes the decisions. Host drives its state machines with one log writer (a group commit for all partitions), one gRPC stream
// to each peer, and a clock. It also serves reads and backups, applies retention, and runs packages tiering and compaction. An idle partition
// costs only its share of a loop over the ticks. DESIGN.md has the protocol, its invariants and the layout on disk.
//
// The package must never acknowledge a batch before every in-sync replica has it on disk, truncate committed batches, or return uncommitted ones.
package partition
