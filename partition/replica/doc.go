// Package replica is the state machine of one replica of a partition: appends, replication, commit, ticks, deduplication and transactions.
//
// A driver, which is partition.Host or the simulation, creates a Replica with New and then repeats these steps:
//
//  1. It calls an event method under its lock, such as Apply, Receive, ReceiveReply, Written or Elapse, or one of a part, such as
//     Sequencer.Append, Sequencer.Tick or Retention.Trim.
//  2. It performs and clears the Effects. Writes must reach the disk in order.
//  3. It releases the lock, and runs the completions and callbacks.
//
// The package has no clock, goroutine, lock or connection, and reads the store only through the iterators and the function that the driver passes.
// It must never acknowledge an entry before every in-sync replica has it on disk, or discard a committed entry without an operator's choice.
// ../DESIGN.md has the protocol and its invariants.
package replica
