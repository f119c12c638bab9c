package source

import (
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/ticks"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// The leader spaces ticks for the narrowest view. A view that spans more nodes would send too many small messages at that rate, so its sources
// read all ticks of a longer interval together. The intervals are aligned on the ticks, so all nodes read at about the same time.

// unpacedNodes is the number of nodes that the fastest ticks allow a view to span.
const unpacedNodes = 5

// Place applies the placement of a new cluster state.
func (h *Host) Place(st *internalv1.ClusterState) { h.nodes.Store(int32(catalog.LeadingNodes(st))) }

// delay returns how long the source waits before it reads a tick that has followed another one, in a cluster with so many leading nodes.
func (s *Source) delay(nodes int, before, closed ids.Tick) time.Duration {
	span := min(nodes, max(s.view.Partitions, len(s.plan.Slots)))
	interval := ids.Tick(ticks.PerNode.Microseconds()) * ids.Tick(span)
	// Ticks that are spaced for this very view may come a little early.
	if span <= unpacedNodes || 4*(closed-before) >= 3*interval || !s.light.Load() {
		return 0
	}
	return time.Duration(interval-closed%interval) * time.Microsecond
}

// pace takes a source whose log has closed a tick after before, unless it is to be woken now.
func (h *Host) pace(s *Source, before, closed ids.Tick) bool {
	delay := s.delay(int(h.nodes.Load()), before, closed)
	if delay > 0 && !s.paced.Swap(true) {
		time.AfterFunc(delay, func() {
			s.paced.Store(false)
			h.deps.Scheduler.Wake(s)
		})
	}
	return delay > 0
}
