// Package journal keeps the state of Kafka's coordinators: of groups, and of transactions. The coordinator of a key is the
// primary of the partition that Kafka's partitioner gives it. What it knows is a log of entries, key and value, in an internal
// stream: acknowledged once it is on the disk of every in-sync replica, and read again by whoever leads the partition next.
//
// A Lead is this node's time as the primary of one partition. Within it one goroutine appends, one batch at a time: so the entries
// of an Append are there together or not at all, and all is told in order.
//
// When the cluster gains partitions, most keys move to the new ones; see section.
package journal
