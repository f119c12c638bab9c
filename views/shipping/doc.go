// Package shipping replicates the stored state of views from a partition's primary to its other replicas, so that a failover resumes from
// that state instead of recomputing it.
//
// A shard is everything that one stage of a view stores in one partition. A target commits each flush through a Writer. The Shipper sends
// these batches asynchronously and in order, or a full copy if a replica lags too far. On the replica, the Follower applies them. A Mark
// in every batch describes the resulting state. ../DESIGN.md has the rules.
//
// The package knows a shard's key range but not its contents. It must never make a flush wait for a replica, buffer data per replica, or
// apply shipped data from a node that is not the primary of the current epoch.
package shipping
