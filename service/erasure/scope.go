package erasure

import (
	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// scope is what an erasure reaches in one state of the catalog.
type scope struct {
	// firstClean has each stream, table log and view that is derived from erased records, with the lowest ID of a view that was computed without them.
	firstClean map[uint64]uint64
	dirty      map[uint64]bool       // the views that may hold erased data
	views      []*internalv1.ViewDef // those in firstClean, each after its inputs
}

func scopeOf(c *catalogcache.Snapshot, e *internalv1.Erasure) *scope {
	s, byLog := &scope{firstClean: map[uint64]uint64{}, dirty: map[uint64]bool{}}, map[ids.StreamID]uint64{}
	// The relation's earlier erasures count too, so that repeating a statement completes what the first one had to leave.
	for _, earlier := range c.State.Erasures {
		if earlier.Log == e.Log && earlier.Job <= e.Job {
			for _, m := range earlier.Erased {
				byLog[ids.StreamID(m.Log)] = max(byLog[ids.StreamID(m.Log)], m.FirstView)
			}
		}
	}
	for _, def := range c.State.Streams {
		id := def.Stream.Id
		if owner := def.Stream.Topic.GetLaneOf(); c.Streams[ids.StreamID(owner)] != nil {
			id = owner
		}
		if first := byLog[catalogcache.RecordsOf(def.Stream)]; first > s.firstClean[id] {
			s.firstClean[id] = first
		}
	}
	var all []uint64
	for _, v := range c.State.Views {
		all = append(all, v.Id)
	}
	for _, id := range c.Graph.InputsFirst(all) {
		first, dirty := uint64(0), false
		for _, input := range inputsOf(c.Views[ids.StreamID(id)]) {
			first, dirty = max(first, s.firstClean[input]), dirty || s.dirty[input]
		}
		if first > 0 {
			s.firstClean[id], s.dirty[id], s.views = first, dirty || catalog.Ancestor(c.Views[ids.StreamID(id)]) < first, append(s.views, c.Views[ids.StreamID(id)])
		}
	}
	return s
}

// inputsOf returns what a view's plan reads. v may be nil.
func inputsOf(v *internalv1.ViewDef) []uint64 {
	switch {
	case v == nil:
		return nil
	case v.Table != 0:
		return []uint64{v.Table}
	}
	return depgraph.InputsOf(v)
}

func isCurrent(v *internalv1.ViewDef) bool { return v.Replaces == 0 && v.ReplacedBy == 0 }
