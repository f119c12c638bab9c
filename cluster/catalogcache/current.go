package catalogcache

import (
	"context"
	"sync"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
)

// Snapshot returns the newest catalog that this node has applied, or nil before the first.
func (a *Applied) Snapshot() *Snapshot { return a.Current.Load() }

// State returns the cluster state of Snapshot, or nil before the first.
func (a *Applied) State() *internalv1.ClusterState {
	if c := a.Snapshot(); c != nil {
		return c.State
	}
	return nil
}

// ReasonNotReady is the reason with which a starting node refuses requests.
const ReasonNotReady = "NOT_READY"

// NotReady returns the error for a request that arrives before the node has any catalog.
func NotReady() error {
	return fault.New(fault.Unavailable, "this node has not received the cluster state yet; retry").WithReason(ReasonNotReady).WithRetryAfter(retry.Soon)
}

// stateSignal wakes the goroutines that wait for the next cluster state. Unlike Bell it does not count them, because states are rare.
type stateSignal struct {
	mu   sync.Mutex
	next chan struct{}
}

// NextState returns a channel that is closed when every component has received the next cluster state.
func (a *Applied) NextState() <-chan struct{} {
	a.states.mu.Lock()
	defer a.states.mu.Unlock()
	if a.states.next == nil {
		a.states.next = make(chan struct{})
	}
	return a.states.next
}

// AwaitState waits until done is true of the catalog. Unlike Await, it does not make the cluster issue ticks more often.
func (a *Applied) AwaitState(ctx context.Context, done func(*Snapshot) bool) error {
	for {
		next := a.NextState()
		if done(a.Snapshot()) {
			return nil
		}
		select {
		case <-next:
		case <-ctx.Done():
			return fault.Wrap(fault.Unavailable, ctx.Err(), "timed out waiting for the cluster").WithReason("TIMED_OUT")
		}
	}
}

// AnnounceState wakes all waiters. The node calls it after it has passed a new state to its components.
func (a *Applied) AnnounceState() {
	a.states.mu.Lock()
	if a.states.next != nil {
		close(a.states.next)
		a.states.next = nil
	}
	a.states.mu.Unlock()
	a.Changed.Ring()
}

// HasPeers reports whether the cluster is known to have more than one member.
func (a *Applied) HasPeers() bool {
	members := 0
	for _, m := range a.State().GetMembers() {
		if m.State != internalv1.MemberState_MEMBER_STATE_REMOVED {
			members++
		}
	}
	return members > 1
}

// Owner returns the node that runs the background task with the given key, which is the primary of the partition that the key hashes to. Just after a
// failover or a growth, two nodes may both believe that they own a task, so tasks must fence each other.
func (c *Snapshot) Owner(key string) ids.NodeID {
	primary, _ := c.Primary(ring.Partition([]byte(key), catalog.CoordinatorPartitions(c.State)))
	return primary
}

// Owns reports whether a node is the Owner of a key.
func (c *Snapshot) Owns(node ids.NodeID, key string) bool { return node != "" && c.Owner(key) == node }
