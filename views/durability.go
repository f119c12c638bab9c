package views

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
)

// Durability decides when the input and output that views have processed may be removed. It owns the requests that hasten or delay that,
// and Runtime.keepHouse acts on them. It has no lock, and is safe for concurrent use.
type Durability struct {
	*published
	store  Store
	ship   *shipping.Shipper
	inputs *source.Host
	log    *slog.Logger

	syncDue    wakeup                                    // the store is to be made durable now
	releaseDue wakeup                                    // a replica has made state durable, or a backup has ended
	patchDue   wakeup                                    // some view has begun patching
	requests   atomic.Uint64                             // calls of ReleaseLogs
	backups    atomic.Int64                              // in progress; see HoldBack
	sinks      atomic.Pointer[map[ids.StreamID]ids.Tick] // see KeepChanges
}

// KeepChanges sets, for each view, the tick up to which all durable readers, such as sinks, have consumed its changes. Later changes are kept
// beyond the retention, but not beyond RetainBytes. The caller must not modify the map afterwards.
func (d *Durability) KeepChanges(taken map[ids.StreamID]ids.Tick) { d.sinks.Store(&taken) }

// HeldChanges returns how many bytes of a view's changes this node retains only because of KeepChanges.
func (d *Durability) HeldChanges(view ids.StreamID) (bytes uint64) {
	for _, t := range d.all.Load().targets {
		if t.view.ID == view && t.plan.Last {
			bytes += uint64(t.output.forSinks.Load())
		}
	}
	return bytes
}

// ReleaseLogs makes the views' state durable now instead of at the next interval, for a caller that waits to remove records. It does not block.
func (d *Durability) ReleaseLogs() {
	d.requests.Add(1)
	d.syncDue.notify()
}

// HoldBack retains the input that views have already processed, in logs and in outputs, until release is called. A backup takes the snapshots
// of the nodes one after another meanwhile, and each stage must still have the output that the next stage's snapshot needs.
func (d *Durability) HoldBack() (release func()) {
	d.backups.Add(1)
	return func() {
		d.backups.Add(-1)
		d.releaseDue.notify()
	}
}

// makeDurable flushes the state store, so that the stored positions survive a crash. Once the other replicas have them too, the input below
// them is released.
func (d *Durability) makeDurable() {
	inv := d.all.Load()
	// A follower must sync in every case in which heldBack makes the primary wait for it. It may have no group of its own that would cause a sync.
	syncs := func(id ids.StreamID) bool {
		v := inv.views[id]
		return v != nil && (v.switching.Load() || erasing(d.latest.Load()) || retains(d.inputs, v))
	}
	if !slices.ContainsFunc(inv.groups, (*group).heldBack) && !d.ship.Follower().HasUnsynced(syncs) {
		return
	}
	marks := d.ship.Follower().Applied()
	saved, now := make([]*shipping.Positions, len(inv.targets)), time.Now()
	for i, t := range inv.targets {
		saved[i] = t.positions.saved.Load()
	}
	if err := d.store.Flush(); err != nil {
		d.log.Warn("could not flush the state store; logs are retained until a flush succeeds", "error", err)
		return
	}
	d.ship.Follower().Synced(marks)
	for i, t := range inv.targets {
		t.writer.Synced(*saved[i], now)
	}
	d.release(inv.groups)
}

// release reports to the sources which input no replica will request again.
func (d *Durability) release(groups []*group) {
	if d.backups.Load() > 0 {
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
		if created := g.view.Created; g.view.swapsWhenSecured() {
			g.secured.Store(!slices.ContainsFunc(targets, func(t *target) bool { return !t.writer.OnQuorum(created) }))
		}
	}
}

// erasing reports whether an erasure may be waiting for views to pass its records, in a log that is otherwise never trimmed.
func erasing(st *internalv1.ClusterState) bool {
	return slices.ContainsFunc(st.GetJobs(), func(job *internalv1.Job) bool { return job.Kind == internalv1.Job_KIND_ERASE })
}

// heldBack tells whether something is kept for the group that could go once the group's state is durable.
func (g *group) heldBack() bool {
	if g.view.switching.Load() {
		return true
	}
	erases := erasing(g.rt.latest.Load())
	for i, f := range g.sources {
		l := g.plan.Inputs[f.Input].Source.Log
		if l != nil && !g.rt.inputs.MayTruncate(l) && !erases && !g.view.Irreproducible {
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
