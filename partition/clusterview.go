package partition

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
)

// clusterView has the cluster state that the host last applied. Host.Configure holds mu while it applies a state to the replicas, so mu
// precedes every replica's lock in the lock order.
type clusterView struct {
	node  ids.NodeID
	known atomic.Pointer[knownStreams] // read without mu

	mu    sync.Mutex
	state *internalv1.ClusterState // nil before the first Configure
	cat   *replica.Catalog
}

// memberName returns a node's name, or its ID if the state does not list it.
func (c *clusterView) memberName(id ids.NodeID) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.state.GetMembers() {
		if m.Id == string(id) {
			return m.Name
		}
	}
	return string(id)
}

// otherReplicas returns the nodes of a partition's other replicas, whether or not they are in sync, except those that an operator has removed.
func (c *clusterView) otherReplicas(hd *hosted) (nodes []ids.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	hd.View(func(r *replica.Replica) {
		for _, id := range r.Config().Replicas {
			removed := func(m *internalv1.Member) bool {
				return m.Id == id && m.State == internalv1.MemberState_MEMBER_STATE_REMOVED
			}
			if id != string(c.node) && !slices.ContainsFunc(c.state.GetMembers(), removed) {
				nodes = append(nodes, ids.NodeID(id))
			}
		}
	})
	return nodes
}

func (c *clusterView) primaryOf(p ids.PartitionID) (ids.NodeID, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if all := c.state.GetPartitions(); int(p) < len(all) && all[p].Primary != "" {
		return ids.NodeID(all[p].Primary), nil
	}
	return "", fault.New(fault.Unavailable, "partition %d has no primary", p)
}

// widenedLayout returns the layout of a table's log after its current widening.
func (c *clusterView) widenedLayout(def *internalv1.StreamDef) ring.Topic {
	c.mu.Lock()
	defer c.mu.Unlock()
	return catalog.WidenedLayout(c.state, def)
}

// Streams implements compaction.Cluster.
func (c *clusterView) Streams() []*internalv1.StreamDef {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.GetStreams()
}

// Stream implements compaction.Cluster.
func (c *clusterView) Stream(id ids.StreamID) *internalv1.StreamDef {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cat.Streams[id]
}
