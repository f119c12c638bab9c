package views

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shipping"
)

// durability holds the requests that decide when input and output that views have processed may be removed. keepHouse acts on them.
type durability struct {
	sync     wakeup                                    // the store is to be made durable now
	release  wakeup                                    // a replica has made state durable, or a backup has ended
	requests atomic.Uint64                             // calls of ReleaseLogs
	backups  atomic.Int64                              // in progress; see HoldBack
	sinks    atomic.Pointer[map[ids.StreamID]ids.Tick] // see KeepChanges
}

// KeepChanges tells, by view, up to which tick all durable readers of its changes, such as sinks, have taken them: later changes are kept longer than the
// retention says, but not beyond RetainBytes. The map isn't changed any more.
func (rt *Runtime) KeepChanges(taken map[ids.StreamID]ids.Tick) { rt.durability.sinks.Store(&taken) }

// HeldChanges returns how many bytes of a view's changes are there only for that reason, in the partitions here.
func (rt *Runtime) HeldChanges(view ids.StreamID) (bytes uint64) {
	for _, t := range rt.all.Load().targets {
		if t.view.ID == view && t.plan.Last {
			bytes += uint64(t.late.Load())
		}
	}
	return bytes
}

// ReleaseLogs makes the views' state durable now instead of at the next interval, for a caller that waits to remove records. It does not block.
func (rt *Runtime) ReleaseLogs() {
	rt.durability.requests.Add(1)
	rt.durability.sync.notify()
}

// makeDurable lets logs be truncated: what is stored now survives a crash afterwards, and once the other replicas have it
// too, nobody will ask for what lies below the stored positions.
func (rt *Runtime) makeDurable() {
	inv := rt.all.Load()
	retains := func(id ids.StreamID) bool { return inv.views[id] != nil && (rt.erasing() || rt.retains(inv.views[id])) }
	if !slices.ContainsFunc(inv.groups, (*group).heldBack) && !rt.ship.Follower().HasUnsynced(retains) {
		return
	}
	marks := rt.ship.Follower().Applied()
	saved, now := make([]*shipping.Positions, len(inv.targets)), time.Now()
	for i, t := range inv.targets {
		saved[i] = t.saved.Load()
	}
	if err := rt.store.Flush(); err != nil {
		rt.log.Warn("could not flush the state store; logs are retained until a flush succeeds", "error", err)
		return
	}
	rt.ship.Follower().Synced(marks)
	for i, t := range inv.targets {
		t.writer.Synced(*saved[i], now)
	}
	rt.release(inv.groups)
}

// release tells the sources what neither this node nor another replica will ask for again.
func (rt *Runtime) release(groups []*group) {
	if rt.durability.backups.Load() > 0 {
		return // it is called again then
	}
	for _, g := range groups {
		if !g.heldBack() {
			continue
		}
		g.mu.Lock()
		targets := g.targets // never changed in place
		g.mu.Unlock()
		if c, ok := replicatedCut(targets, len(g.sources)); ok {
			g.setDurable(c)
			g.durableTick.Store(uint64(c.Tick))
		}
	}
}

// erasing reports whether an erasure may be waiting for views to pass its records, in a log that is otherwise never trimmed.
func (rt *Runtime) erasing() bool {
	return slices.ContainsFunc(rt.latest.Load().GetJobs(), func(job *internalv1.Job) bool { return job.Kind == internalv1.Job_KIND_ERASE })
}

// heldBack tells whether something is kept for the group that could go once the group's state is durable.
func (g *group) heldBack() bool {
	if g.view.switching.Load() {
		return true
	}
	erasing := g.rt.erasing()
	for i, f := range g.sources {
		l := g.plan.Inputs[f.Input].Source.Log
		if l != nil && !g.rt.inputs.MayTruncate(l) && !erasing {
			continue
		}
		g.mu.Lock()
		more := g.state.Reached(i).Low() > g.feeds[i].durable
		g.mu.Unlock()
		if more {
			return true
		}
	}
	return false
}

// setDurable tells the sources what will never be asked for again.
func (g *group) setDurable(c progress.Cut) {
	for src := range g.sources {
		offset := c.Positions[src].Low()
		g.mu.Lock()
		in := &g.feeds[src]
		f := in.feed
		if offset <= in.durable || f == nil {
			f = nil
		} else {
			in.durable = offset
		}
		g.mu.Unlock()
		if f != nil {
			f.SetDurable(offset)
		}
	}
}

// LowWater returns the offset below which no view needs the log of a stream in a partition whose primary is here; the highest there is
// if none reads it. Objects whose id is `next` or higher aren't known here yet. Where this node isn't the primary it knows nothing and
// returns 0.
func (rt *Runtime) LowWater(stream ids.StreamID, p ids.PartitionID) (low ids.Offset, next ids.StreamID) {
	inv := rt.all.Load()
	if inv.byStream == nil {
		return 0, 0 // not configured yet
	}
	low = math.MaxUint64
	for _, v := range inv.views {
		needed, _ := inv.lowWater(v, stream, p)
		low = min(low, needed)
	}
	return low, inv.next
}

// lowWater is LowWater for one view, and also reports whether the view holds the log at all.
func (inv *inventory) lowWater(v *view, stream ids.StreamID, p ids.PartitionID) (low ids.Offset, holds bool) {
	low = math.MaxUint64
	for _, plan := range v.Sources {
		if plan.Log == nil || plan.Log.StoredIn() != stream || v.pause.def.GetReleased() {
			continue
		}
		s := inv.source(sourceKey{v.ID, plan.Index, p})
		if s == nil {
			return 0, true
		}
		low, holds = min(low, s.LowWater()), true
	}
	return low, holds
}
