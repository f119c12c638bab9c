// Package txn executes transactions, queries and DML.
//
// Engine holds what the sessions of a node share. Each session has three parts, which New connects: a Controller owns the transaction's state,
// a Reader chooses the snapshot of each read, and a Writer evaluates and commits changes of rows.
//
// Changes are optimistic. They are computed at a closed tick, and commit at one tick in all partitions on the condition that no other writer has
// changed the same rows since. The package never resends a write that could be applied twice. See ../DESIGN.md.
package txn
