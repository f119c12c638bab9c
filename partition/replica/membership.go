package replica

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Role is a replica's part in replication.
type Role uint8

const (
	RoleNone     Role = iota // waits for a configuration as new as what it has seen
	RolePrimary              // orders appends
	RoleFollower             // in sync
	RoleLearner              // copies
	RoleFailed               // its copy is damaged, or held; it serves nothing
)

var roleNames = [...]string{"none", "primary", "follower", "learner", "failed"}

// String returns the role's name in lower case.
func (r Role) String() string { return roleNames[r] }

// membership is this node's place in the partition: the configuration, and the role that the replica has in it. Only Replica changes it.
type membership struct {
	id   ids.PartitionID
	self ids.NodeID

	cfg     *internalv1.PartitionConfig // the newest that was applied; the log's term may be ahead of it
	role    Role
	removed bool       // see Replica.Remove
	leader  ids.NodeID // of a follower or learner: the primary of the log's term

	cause      error         // why the role is RoleFailed
	comeback   comeback      // of RoleFailed, unless the replica is held
	outAskedAt time.Duration // when the replica last asked to leave the in-sync set
}

// inSync reports whether a configuration has this node in the in-sync set.
func (m *membership) inSync(cfg *internalv1.PartitionConfig) bool {
	return slices.Contains(cfg.InSync, string(m.self))
}

// failedInSync reports whether the replica has stopped, but is still in the in-sync set.
func (m *membership) failedInSync() bool {
	return m.role == RoleFailed && m.inSync(m.cfg)
}

// handingOver reports whether another node is about to become the primary. Appends wait meanwhile.
func (m *membership) handingOver() bool {
	return m.cfg.HandoverTo != "" && m.cfg.HandoverTo != string(m.self)
}

// readable is Replica.Readable.
func (m *membership) readable() error {
	switch {
	case m.removed:
		return fault.New(fault.NotPrimary, "partition %d is not on this node any more; retry", m.id)
	case m.role == RoleFailed:
		return fault.Wrap(fault.Corrupted, m.cause, "partition %d cannot be read on this node", m.id)
	case m.role != RolePrimary && m.role != RoleFollower:
		return fault.New(fault.Unavailable, "partition %d is not in sync on this node; retry on another node", m.id)
	}
	return nil
}

// movedError is Replica.MovedError.
func (m *membership) movedError() error {
	return fault.New(fault.NotPrimary, "partition %d has moved to another node; retry", m.id).WithRetryAfter(10 * time.Millisecond)
}

// corrupt returns an error of kind Corrupted that names this replica.
func (m *membership) corrupt(format string, args ...any) error {
	return fault.Wrap(fault.Corrupted, fault.New(fault.Corrupted, format, args...), "the replica of partition %d on node %s is corrupt", m.id, m.self)
}
