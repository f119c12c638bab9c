// Package commits makes writes to any logs of the cluster count at one tick, everywhere or nowhere. partition/DESIGN.md has the protocol: how a
// partition prepares a transaction, and why one tick can be chosen for all.
//
// Who commits (Server.Commit) appends the batches, takes the highest of the partitions' bounds for the tick, and has that decided by the transaction's
// coordinator: the primary of the partition that the transaction's id is given to, preferably this node. The decision is an entry of the coordinator's
// journal. From then on the coordinator tells the partitions until all of them know, and so does the next one after a failover. A partition that hears
// nothing asks; what isn't decided by then is aborted. If no other node has a replica of the partitions, the transaction is one write instead (unreplicated.go).
//
// A transaction that consists of one batch needs no protocol. Producers appends it idempotently. Groups merges small concurrent transactions into one, and is the
// only layer that delays a commit.
package commits
