package views

import (
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// fence is the highest tick for which this node knows all partitions of all streams. A group that passed it could miss the records of a partition that
// it has not heard of, or the tick at which its time rules change, its replacement takes over its state, or it takes over that of a patch.
//
// A partition closes a tick only after its node has applied the catalog of that tick, so the fence follows the ticks that are closed here. It stands
// still while a state with such a change is on its way to Configure.
type fence struct {
	tick atomic.Uint64

	// The definitions that layoutMark covers.
	streams catalog.Subset[*internalv1.StreamDef]
	views   catalog.Subset[*internalv1.ViewDef]

	mu         sync.Mutex
	layout     uint64 // the layoutMark of the newest state
	needed     uint64 // Raft index at which that last changed
	configured uint64 // Raft index
	closed     ids.Tick
}

// layoutMark returns a hash that changes whenever the cluster or a stream gains partitions, a stream gets other time rules, or a patch or a
// replacement that inherits state gets its tick. Several commands can have the same tick, so the hash covers each object.
func (f *fence) layoutMark(st *internalv1.ClusterState) uint64 {
	mark := uint64(st.PartitionCount)
	add := func(object, tick uint64) { mark = maphash.Comparable(markSeed, [...]uint64{mark, object, tick}) }
	hasHistory := func(s *internalv1.StreamDef) bool {
		return len(s.Stream.EarlierTimeRules)+len(s.Stream.Topic.GetExtents()) > 0
	}
	for _, s := range f.streams.Of(st.Streams, hasHistory) {
		for _, r := range s.Stream.EarlierTimeRules {
			add(s.Stream.Id, r.LastTick)
		}
		for _, e := range s.Stream.Topic.GetExtents() {
			add(s.Stream.Id, e.AfterTick)
		}
	}
	for _, v := range f.views.Of(st.Views, func(v *internalv1.ViewDef) bool { return v.PatchedTick != 0 || catalog.IsHeir(v) }) {
		if v.PatchedTick != 0 {
			add(v.Id, v.PatchedTick)
		}
		if catalog.IsHeir(v) {
			add(v.Id, v.CreatedTick)
		}
	}
	return mark
}

var markSeed = maphash.MakeSeed()

// Announce must be called with every new state, before any partition of this node can close a tick that depends on it. Configure may follow later,
// and may skip states. Announce does not block.
func (rt *Runtime) Announce(st *internalv1.ClusterState) {
	rt.announced.Store(st)
	rt.inputs.Announce(st)
	rt.fence.announce(st)
}

func (f *fence) announce(st *internalv1.ClusterState) {
	now := f.layoutMark(st)
	f.mu.Lock()
	defer f.mu.Unlock()
	if now != f.layout {
		f.layout, f.needed = now, st.Index
	}
}

// advance notes a tick that was closed here, or a state whose sources all groups now have. The other argument is 0.
func (f *fence) advance(closed ids.Tick, configured uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed, f.configured = max(f.closed, closed), max(f.configured, configured)
	if f.configured >= f.needed {
		f.tick.Store(uint64(f.closed))
	}
}

func (f *fence) limit() ids.Tick { return ids.Tick(f.tick.Load()) }

func (f *fence) configuredIndex() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.configured
}
