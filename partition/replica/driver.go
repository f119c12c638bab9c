package replica

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
)

// Driver gives background work, such as tiering and compaction, access to the replicas of a node. It is safe for concurrent use.
type Driver interface {
	// Replica returns the replica of a partition, or nil if the node has none.
	Replica(p ids.PartitionID) Handle
	// Each calls fn for every replica, without holding a lock.
	Each(fn func(Handle))
	// Now returns the monotonic time that events receive.
	Now() time.Duration
	// PassedMicros returns a Unix time that has passed by both the machine's and the cluster's clock. Ages of batches are measured against it.
	PassedMicros() int64
}

// Handle serializes access to one replica. A partition that leaves the node and returns gets a different Handle.
type Handle interface {
	// ID returns the replica's partition.
	ID() ids.PartitionID
	// Log returns the results of Replica.Log and Replica.Readable at one moment.
	Log(stream ids.StreamID) (LogState, error)
	// View calls fn with the replica's lock held, even if the replica has been removed. fn must not block or cause effects.
	View(fn func(*Replica))
	// Update calls fn with the replica's lock held, and performs the effects. It does nothing if the replica has been removed.
	Update(fn func(*Replica))
	// ReportDamage starts a repair if err reports that local data is damaged. It returns err, or an error that names the damage.
	ReportDamage(err error) error
}
