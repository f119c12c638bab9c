package exchange

import (
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// In a small cluster, each node reports its closed ticks to every other node. In a large one, it reports them to one node, the relay,
// which sends each of the others one message for all partitions. A closed tick is final whoever reports it, so the route affects only
// latency, and each reader chooses it for itself.
const (
	// relayNodes is the number of nodes with primaries from which a relay at least halves the messages.
	relayNodes = 5
	// directFor is how long a reader keeps asking a node directly after the relay has stopped lagging for it.
	directFor = time.Second
)

const (
	reportsDirect   = internalv1.ClosedReports_CLOSED_REPORTS_DIRECT
	reportsWithData = internalv1.ClosedReports_CLOSED_REPORTS_WITH_DATA
	reportsRelayed  = internalv1.ClosedReports_CLOSED_REPORTS_RELAYED
)

// reportRoutes decides how a node learns the ticks that other nodes close. It is a state machine without a clock or I/O.
type reportRoutes struct {
	self      ids.NodeID
	relay     ids.NodeID               // empty: the cluster has none
	primaries []ids.NodeID             // by partition
	leading   int                      // distinct primaries
	relayed   []ids.Tick               // the closed ticks that came from the relay, by partition
	direct    map[ids.NodeID]time.Time // the nodes for which the relay has lagged, and when it last did
}

// configure applies a cluster state.
func (r *reportRoutes) configure(partitions []*internalv1.PartitionConfig) {
	r.primaries, r.relay = r.primaries[:0], ""
	nodes := map[ids.NodeID]time.Time{}
	for _, p := range partitions {
		node := ids.NodeID(p.Primary)
		r.primaries = append(r.primaries, node)
		if node != "" {
			nodes[node] = r.direct[node]
			r.relay = node // the last partition has the least work, because internal tables use the first ones
		}
	}
	r.direct, r.leading = nodes, len(nodes)
	if r.leading < relayNodes {
		r.relay = ""
	}
	r.relayed = append(r.relayed, make([]ids.Tick, max(len(partitions)-len(r.relayed), 0))...)
}

// reports returns what to ask of a node.
func (r *reportRoutes) reports(node ids.NodeID) internalv1.ClosedReports {
	switch {
	case !r.usesRelay():
		return reportsDirect
	case node == r.relay:
		return reportsRelayed
	case !r.direct[node].IsZero():
		return reportsDirect
	}
	return reportsWithData
}

func (r *reportRoutes) usesRelay() bool { return r.relay != "" && r.relay != r.self }

// heard records a report from a node.
func (r *reportRoutes) heard(from ids.NodeID, tick ids.Tick, partitions []uint32) {
	if from != r.relay {
		return
	}
	for _, p := range partitions {
		if int(p) < len(r.relayed) {
			r.relayed[p] = max(r.relayed[p], tick)
		}
	}
}

// patience is how long after this node has closed a tick the relay must have reported it for all partitions.
func (r *reportRoutes) patience() time.Duration {
	return 60*time.Millisecond + 4*max(holdPerNode*time.Duration(r.leading), mostHold/2)
}

// check bypasses the relay for the nodes whose partitions it has not reported up to tick, and reports whether a route has changed.
// The cause may be the relay, the node, or a connection of either.
func (r *reportRoutes) check(tick ids.Tick, now time.Time) (changed bool) {
	for p, node := range r.primaries {
		if r.relayed[p] < tick && node != "" {
			changed = changed || r.direct[node].IsZero()
			r.direct[node] = now
		}
	}
	for node, lagged := range r.direct {
		if !lagged.IsZero() && now.Sub(lagged) >= directFor {
			r.direct[node], changed = time.Time{}, true
		}
	}
	return changed
}

// router applies reportRoutes to a node's receivers.
type router struct {
	x *Exchange

	mu       sync.Mutex // before receiver.mu
	routes   reportRoutes
	closed   ids.Tick // the newest tick that a partition has closed here
	checking bool     // a timer runs
}

// configure returns the number of nodes with primaries if the cluster has a relay, and otherwise 0.
func (r *router) configure(st *internalv1.ClusterState) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.routes.configure(st.Partitions); r.routes.relay == "" {
		return 0
	}
	return r.routes.leading
}

// needs returns the nodes from which this one must pull reports even if it has no feeds there.
func (r *router) needs() []ids.NodeID {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch routes := &r.routes; {
	case routes.relay == routes.self:
		return slices.DeleteFunc(slices.Clone(routes.primaries), func(n ids.NodeID) bool { return n == "" || n == routes.self })
	case routes.relay != "" && slices.Contains(routes.primaries, routes.self):
		return []ids.NodeID{routes.relay}
	}
	return nil
}

// route tells the receivers what to ask for.
func (r *router) route() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range *r.x.pulling.Load() {
		l.askFor(r.routes.reports(l.node))
	}
}

func (r *router) heard(from ids.NodeID, tick ids.Tick, partitions []uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.routes.heard(from, tick, partitions)
}

// closedHere schedules a check of the relay for a tick that a local partition has closed.
func (r *router) closedHere(tick ids.Tick) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed = max(r.closed, tick); r.checking || !r.routes.usesRelay() {
		return
	}
	r.checking, tick = true, r.closed
	time.AfterFunc(r.routes.patience(), func() {
		r.mu.Lock()
		changed, newest := r.routes.check(tick, time.Now()), r.closed
		r.checking = false
		r.mu.Unlock()
		if changed {
			r.route()
		}
		if newest > tick {
			r.closedHere(newest)
		}
	})
}
