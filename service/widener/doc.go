// Package widener drives the widening of a table's log through its phases.
//
// The node that runs ALTER TABLE fences the log, waits until it is drained, and switches it to the new width. Everything after that is a job of the
// leader, so that it continues if that node fails: the leader lifts a fence that has been abandoned, and has the rows rebuilt once the new partitions
// have copied theirs. Every step is conditional on the attempt in the catalog, so no timeout here affects correctness. partition/DESIGN.md describes
// the protocol.
package widener
