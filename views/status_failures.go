package views

import (
	"cmp"
	"time"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/progress"
)

// This file reports what the governor needs in order to pause, resume or recompute a view.

// Failure describes a view that has failed on this node, and that the catalog has not paused.
type Failure struct {
	Def         *internalv1.ViewDef // from which the view was loaded
	Err         error
	Since       time.Time
	Tick        ids.Tick // that could not be computed
	MemoryLimit int64
	LargeKey    *LargeKey // may be nil
}

// SetsAside reports whether MATCH_RECOGNIZE could continue without a key.
func (f Failure) SetsAside() bool {
	return f.Def.Incomplete == "" && fault.HasReason(f.Err, operator.ReasonKeyLimit)
}

// Failures returns the views that have failed on this node, and that the catalog has not paused.
func (s *Status) Failures() (out []Failure) {
	for _, v := range s.reg.unsettled.list() {
		if f := v.failed.Load(); f != nil && s.all.Load().views[v.ID] == v && v.pause.def == nil && !v.metDamage() {
			tick := cmp.Or(ids.Tick(v.failedTick.Load()), s.closed.Highest())
			tick += (progress.TickStep - tick%progress.TickStep) % progress.TickStep // a sub-tick belongs to the commit that follows it
			out = append(out, Failure{Def: v.Def, Err: f.err, Since: f.at, Tick: tick, MemoryLimit: v.usage.MemoryLimit(), LargeKey: v.largeKey.Load()})
		}
	}
	return out
}

// MemoryLimit returns the limit for the ticks of a view on this node, in bytes, or 0 if the view is not known.
func (s *Status) MemoryLimit(id ids.StreamID) int64 {
	if v := s.all.Load().views[id]; v != nil {
		return v.usage.MemoryLimit()
	}
	return 0
}

// MayBeCorrected reports whether a view could get past a tick by being computed again: a table that it reads has changed since, and neither its
// result nor that of a view over it depends on when it was created.
func (s *Status) MayBeCorrected(id ids.StreamID, tick ids.Tick) bool {
	s.reg.mu.Lock()
	defer s.reg.mu.Unlock()
	v, changed := s.reg.views[id], false
	if v == nil {
		return false
	}
	for _, l := range s.reg.tablesBelow(v) {
		s.closed.EachWithData(l.StoredIn(), s.all.Load().primaries, func(_ int, _, last ids.Tick) { changed = changed || last > tick })
	}
	return changed && s.reg.mayRecompute(v)
}

// MayRecompute reports whether computing a view again from the start loses nothing.
func (s *Status) MayRecompute(id ids.StreamID) bool {
	s.reg.mu.Lock()
	defer s.reg.mu.Unlock()
	return s.reg.views[id] != nil && s.reg.mayRecompute(s.reg.views[id])
}
