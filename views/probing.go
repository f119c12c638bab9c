package views

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/memory"
	"github.com/millrace/millrace/views/probe"
	"github.com/millrace/millrace/views/store"
)

// Before a target pushes rows to a probing join, it looks up their keys. It does not hold its lock meanwhile, because that can take long.

const (
	// probeCacheBytes bounds the right rows that a target keeps from one piece of work to the next. They count as scratch memory.
	probeCacheBytes = 2 << 20
	// probeTimeout is how long the first attempt waits for another node, or for a partition that lags. It grows while attempts time out.
	probeTimeout = 2 * time.Second
	// probeRetry is the pause after a failed attempt.
	probeRetry = 50 * time.Millisecond
	// probeWarnAfter is the number of failed attempts after which the cause is logged.
	probeWarnAfter = 200
	// indexRowsAtOnce is the number of rows that a lookup in an index passes on together.
	indexRowsAtOnce = 1024
)

// errPostponed interrupts a piece of work whose lookups have failed. The target continues it later.
var errPostponed = errors.New("the work is postponed")

// probing is the state of a target's lookups. Only the worker that runs the target uses it.
type probing struct {
	account            memory.Account
	postponed          *work
	failures, timeouts int // since the last success
}

// lookUp supplies the right rows for items, which are the next to be pushed. Their first tick must be the next one that the target ends.
func (t *target) lookUp(items []item) error {
	if len(t.plan.Probes) == 0 || len(items) == 0 {
		return nil
	}
	t.mu.Lock()
	t.ops.account.EndTurn() // the relation may be waiting for it
	t.trimProbeCache()
	joins := slices.DeleteFunc(slices.Clone(t.ops.probes), func(j *probe.Join) bool { return t.closed || t.skips(j.Left) })
	t.mu.Unlock()
	t.probing.account.Free()
	for _, j := range joins {
		if err := t.lookUpFor(j, items[0].Tick, items); err != nil {
			return err
		}
	}
	t.probing.failures, t.probing.timeouts = 0, 0
	return nil
}

// lookUpAhead is lookUp for the items of all complete ticks, or else for those of the incomplete one. A lagging join thereby undoes the
// relation's later changes once for many ticks.
func (t *target) lookUpAhead(items []item, through ids.Tick) error {
	if items[0].Tick <= t.ops.probedThrough || len(t.plan.Probes) == 0 {
		return nil
	}
	if early := slices.IndexFunc(items, func(it item) bool { return it.Tick > through }); early > 0 {
		items = items[:early]
	}
	err := t.lookUp(items)
	if err == nil {
		t.ops.probedThrough = through
	}
	return err
}

// HasMatches implements inherit.Receiver.
func (t transferReceiver) HasMatches(leaf int, rows *record.Delta) (ok bool, err error) {
	for _, j := range t.ops.probes {
		if j.Left.Leaf == leaf && err == nil {
			err = j.Want(rows)
		}
	}
	t.ops.worked = time.Now() // an idle target would drop its caches
	return err == nil && !slices.ContainsFunc(t.ops.probes, (*probe.Join).Waits), err
}

// lookUpInherited supplies the right rows that HasMatches has found missing.
func (t *target) lookUpInherited() error {
	t.mu.Lock()
	joins := slices.DeleteFunc(slices.Clone(t.ops.probes), func(j *probe.Join) bool { return t.closed || !j.Waits() })
	t.mu.Unlock()
	for _, j := range joins {
		if err := t.lookUpFor(j, t.view.Created, nil); err != nil {
			return err
		}
	}
	return nil
}

// lookUpFor supplies the right rows that one join needs in a tick: those for items, and those that it has requested before.
func (t *target) lookUpFor(j *probe.Join, tick ids.Tick, items []item) error {
	account := &t.probing.account
	began, held := account.Meter().Elapsed(), account.Held()
	account.Begin(tick <= t.view.Created)
	defer func() {
		account.End()
		t.mu.Lock()
		defer t.mu.Unlock()
		t.ops.opTimes[j.Op] += uint64(account.Meter().Elapsed() - began)
	}()
	if err := t.collectKeys(j, items); err != nil {
		return err
	}
	var failure error // of this view, and not of the lookup
	grow := func(fn func() error) error {
		var size int64
		if size, failure = t.withJoin(j, fn); failure == nil {
			failure = account.Grow(held + size - account.Held())
		}
		return failure
	}
	supply := func(rows *record.Delta) error { return grow(func() error { return j.Supply(rows) }) }
	err := j.Fetch(max(tick-1, t.view.Created), func(req *probe.Request) error {
		if err := t.readProbed(req, supply); err != nil {
			return err
		}
		return grow(j.Complete)
	})
	if err == nil || failure != nil {
		return failure
	}
	return t.lookupFailed(j, err)
}

func (t *target) collectKeys(j *probe.Join, items []item) error {
	var view record.Delta
	for i := range items {
		in, want := t.plan.Inputs[t.group.sources[items[i].Source].Input], j.Want
		if j.Index != nil && in.Source == j.Right {
			want = j.WantChanged
		} else if in != j.Left {
			continue
		}
		rows, err := items[i].Data.part.Decoded(in.Source.Schema, &view)
		if err == nil && rows != nil {
			_, err = t.withJoin(j, func() error { return want(rows) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// withJoin calls fn under the lock, and returns the size of the join's cache. A flush may use the operator too, to end a piece of the backfill.
func (t *target) withJoin(j *probe.Join, fn func() error) (size int64, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		err = fn()
	}
	return j.Bytes(), err
}

// readProbed reads from the primary of the relation's partition.
func (t *target) readProbed(req *probe.Request, fn func(*record.Delta) error) error {
	wait, cancel := context.WithTimeout(t.view.usage, probeTimeout<<min(t.probing.timeouts, 8))
	defer cancel()
	inv, meter := t.rt.all.Load(), t.probing.account.Meter()
	if int(req.Partition) >= len(inv.state.GetPartitions()) {
		return fault.New(fault.Unavailable, "this node is starting or stopping")
	}
	meter.End()
	if node := ids.NodeID(inv.state.Partitions[req.Partition].Primary); node != t.rt.cfg.NodeID {
		conn, err := t.rt.peers.Conn(node)
		if err != nil {
			return err
		}
		return probe.ReadRemote(wait, conn, inv.clusterID, req, fn)
	}
	p, _, err := probedNode{t.rt}.Reached(wait, req.View.ID, req.View.Created, req.Partition, req.Tick)
	if err != nil {
		return err
	}
	meter.Resume()
	return probe.Read(t.view.usage, p, req, fn)
}

// lookupFailed returns errPostponed. If the tick is no longer retained, the target is loaded again, and its source then rejects it like any other
// reader that has fallen too far behind.
func (t *target) lookupFailed(j *probe.Join, err error) error {
	if fault.HasReason(err, store.ReasonNotRetained) {
		t.requestReload(reloadStored)
	}
	if fault.KindOf(err) == fault.Deadline {
		t.probing.timeouts++
	}
	if t.probing.failures++; t.probing.failures == probeWarnAfter {
		t.rt.log.Warn("a join cannot look up its rows; retrying", "view", t.view.Name, "partition", t.p, "relation", j.Right.From.View.Name, "error", err)
	}
	return errPostponed
}

// postpone keeps the rest of a piece of work for the next run. The target counts as working meanwhile, but occupies no worker.
func (t *target) postpone(w work) {
	t.probing.postponed = &w
	time.AfterFunc(probeRetry, func() { t.rt.sched.Wake(t) })
}

// nextWork returns the postponed work, or takes more from the group.
func (t *target) nextWork() (work, bool) {
	if w := t.probing.postponed; w != nil {
		t.probing.postponed = nil
		return *w, true
	}
	return t.group.take(t)
}

// trimProbeCache empties large caches, unless rows that need them have been pushed. Called with mu held.
func (t *target) trimProbeCache() {
	if t.partial == 0 && t.ops.probedBytes() > probeCacheBytes {
		for _, j := range t.ops.probes {
			j.Clear()
		}
		t.ops.probedThrough = 0
	}
}

// probedNode implements probe.Node.
type probedNode struct{ rt *Runtime }

func (n probedNode) ClusterID() string { return n.rt.all.Load().clusterID }

func (n probedNode) Reached(ctx context.Context, view ids.StreamID, created ids.Tick, p ids.PartitionID, tick ids.Tick) (probe.Partition, *graph.View, error) {
	t, err := n.rt.reader.find(view, p)
	switch {
	case err != nil:
		return nil, nil, err
	case t.view.Created != created:
		return nil, nil, fault.New(fault.Stale, "%q is being computed again", t.view.Name)
	case tick < created:
		return nil, nil, fault.New(fault.NotFound, "%q did not exist at tick %d", t.view.Name, tick).WithReason(store.ReasonNotRetained)
	}
	_, err = t.group.await(ctx, []*target{t}, tick)
	return probedTarget{t}, t.view.View, err
}

// probedTarget implements probe.Partition.
type probedTarget struct{ t *target }

func (p probedTarget) ChangesAfter(ctx context.Context, tick ids.Tick, fn func(ids.Tick, *record.Delta) error) (bool, error) {
	deltas, all, err := p.t.changes(ctx, tick, maxTick, p.t.rt.cfg.ChunkBytes)
	for i := 0; i < len(deltas) && err == nil; i++ {
		var rows *record.Delta
		if rows, err = deltas[i].Decoded(p.t.plan.Schema); err == nil {
			err = fn(deltas[i].Tick, rows)
		}
	}
	return all, cmp.Or(err, ctx.Err())
}

func (p probedTarget) Points(ctx context.Context, tick ids.Tick, keys [][]byte) (*record.Delta, error) {
	stored, err := p.t.plan.Codec.StoredKeys(keys)
	if err != nil {
		return nil, err
	}
	return p.t.points(ctx, tick, stored)
}

func (p probedTarget) Among(ctx context.Context, tick ids.Tick, columns []int, values [][]byte, fn func(*record.Delta) error) error {
	var at *store.AsOf
	var err error
	if id, ok := p.t.view.indexOn(columns); ok {
		at, err = p.t.asOf(ctx, tick, nil, &plan.IndexRead{ID: id})
	}
	if at == nil {
		return cmp.Or[error](err, fault.New(fault.Unavailable, "an index of %q is being built in partition %d", p.t.view.Name, p.t.p))
	}
	return at.Among(values, len(columns), indexRowsAtOnce, fn)
}
