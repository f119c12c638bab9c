package views

import (
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/closedticks"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
	"github.com/millrace/millrace/views/store"
)

// States of a view, as SHOW VIEWS says them.
const (
	StateBackfilling = "backfilling"
	StateLive        = "live"
	StateHeld        = "held" // a partition waits for a replica that may have its state
	StateFailed      = "failed"
	StatePaused      = "paused"
)

// Status reports the state, progress and resource usage of the views on one node. It holds registry.mu only for what the published inventory
// does not answer. Its fields are immutable, and it is safe for concurrent use.
type Status struct {
	*published
	reg    *registry
	closed *closedticks.Tracker
	ship   *shipping.Shipper
}

// Stats returns the statistics of every view over this node's partitions, ordered by view ID. A view's tick is the lowest of its partitions.
func (s *Status) Stats() []*internalv1.ViewStats { return s.DetailedStats(0) }

// DetailedStats is Stats with more options. For the view detail, it adds the size of each operator's state, for which it reads some of that
// state. If only is not empty, it reports those views alone.
func (s *Status) DetailedStats(detail ids.StreamID, only ...ids.StreamID) []*internalv1.ViewStats {
	s.reg.mu.Lock()
	var views []*view
	if len(only) == 0 {
		views = slices.Collect(maps.Values(s.reg.views))
	}
	for _, id := range only {
		if v := s.reg.views[id]; v != nil {
			views = append(views, v)
		}
	}
	targets, sources := map[ids.StreamID][]*target{}, map[ids.StreamID][]*source.Source{}
	for _, v := range views {
		parts := s.all.Load().parts[v.ID]
		targets[v.ID], sources[v.ID] = slices.Collect(maps.Values(parts.targets)), slices.Collect(maps.Values(parts.sources))
	}
	s.reg.mu.Unlock()
	slices.SortFunc(views, compareIDs)
	out := make([]*internalv1.ViewStats, len(views))
	for i, v := range views {
		out[i] = v.stats(targets[v.ID], sources[v.ID], v.ID == detail)
		v.addWidening(out[i], targets[v.ID], v.ID == detail)
		v.addInheritance(out[i], targets[v.ID], s.all.Load().primaries)
		addHeld(out[i], s.all.Load().heldOf(v.ID))
		if v.ID == detail {
			v.addKept(out[i], targets[v.ID])
			v.addExpiredTime(out[i], targets[v.ID])
		}
	}
	return out
}

// addHeld adds the partitions that lack state.
func addHeld(st *internalv1.ViewStats, lacks []*heldTarget) {
	for _, l := range lacks {
		if l.plan.Last {
			st.Partitions++
		}
		st.DurableTick = 0
		if state, why := l.state(); st.State != StateFailed && st.State != StatePaused {
			st.State, st.LastError = state, why
		}
	}
}

// partsMost bounds the partitions' figures of a view's stages in one answer; those of later stages are left out.
const partsMost = 1 << 14

func (v *view) stats(targets []*target, sources []*source.Source, detailed bool) *internalv1.ViewStats {
	st := &internalv1.ViewStats{View: uint64(v.ID), State: StateLive, Progress: 1}
	stages := map[int]*internalv1.StageStats{}
	parts := map[[2]int]*internalv1.StagePartition{} // by stage and partition; empty unless detailed
	for i := range v.Plan.Stages {
		g := &internalv1.StageStats{Stage: uint32(i), Tick: math.MaxUint64, Source: true, OpRows: make([]uint64, len(v.Plan.Stages[i].Ops))}
		if detailed {
			g.OpNs = make([]uint64, len(g.OpRows))
		}
		if t := v.TargetOf(i); t != nil {
			g.Source = false
			for _, in := range t.Inputs {
				if in.Leaf >= 0 {
					g.Inputs = append(g.Inputs, &internalv1.InputStats{Op: uint32(in.Leaf)})
				}
			}
		}
		stages[i] = g
		st.Stages = append(st.Stages, g)
	}
	partOf := func(stage int, p ids.PartitionID) *internalv1.StagePartition {
		at := [2]int{stage, int(p)}
		if detailed && parts[at] == nil && len(parts) < partsMost {
			parts[at] = &internalv1.StagePartition{Partition: uint32(p)}
			stages[stage].Parts = append(stages[stage].Parts, parts[at])
		}
		return parts[at]
	}
	for _, t := range targets {
		g, part := stages[t.plan.Index], partOf(t.plan.Index, t.p)
		t.AddUsage(g, t.p, part)
		if done := t.addTo(st, g, part); done < v.Created {
			st.State = StateBackfilling
		}
	}
	for _, s := range sources {
		part := partOf(s.Plan().Owner, s.Partition())
		s.AddUsage(stages[s.Plan().Owner], s.Partition(), part)
		if g := stages[s.Plan().Stage]; g != nil {
			s.AddStats(g, part)
		}
	}
	for _, g := range st.Stages {
		if g.Tick == math.MaxUint64 {
			g.Tick, g.Absent = 0, true
		}
	}
	if n := len(st.Stages); n > 0 {
		st.Tick = st.Stages[n-1].Tick
	}
	if st.State == StateBackfilling {
		st.Progress = source.BackfillProgress(sources)
	}
	v.describeHalt(st)
	return st
}

// figures are what a target counts, at one moment.
type figures struct {
	store.Figures
	rowsOut uint64
	rowsIn  []int64  // by input
	opRows  []uint64 // by operator
	opTimes []uint64
	counts  dataflow.Counts
	applied ids.Tick
}

// lastFigures is a target's newest figures that anybody asked for.
type lastFigures struct {
	mu     sync.Mutex
	last   figures
	coming chan struct{} // closed once there are newer ones; nil: nobody waits for them
	asked  atomic.Bool   // coming isn't nil
	locks  bool          // somebody waits for the end of the tick
}

// tell hands newer figures to those who wait for them.
func (f *lastFigures) tell(now figures) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last = now
	if f.coming != nil {
		close(f.coming)
		f.coming = nil
		f.asked.Store(false)
	}
}

// figuresPatience is how long a tick that is being worked on is waited for.
const figuresPatience = 50 * time.Millisecond

// figures returns what the target counts; as of before, where a tick takes longer than patience. While a tick is being worked on, who works on it tells between two pieces of its rows (see
// watchOps), so that one that makes very many of them doesn't look like standstill.
func (t *target) figures(patience time.Duration) figures {
	if t.mu.TryLock() {
		defer t.mu.Unlock()
		return t.figuresNow()
	}
	f := &t.shown
	f.mu.Lock()
	if f.coming == nil {
		f.coming = make(chan struct{})
		f.asked.Store(true)
	}
	if !f.locks {
		f.locks = true
		go func() { // ends with the tick
			t.mu.Lock()
			now := t.figuresNow()
			t.mu.Unlock()
			f.tell(now)
			f.mu.Lock()
			f.locks = false
			f.mu.Unlock()
		}()
	}
	coming := f.coming
	f.mu.Unlock()
	if patience > 0 {
		select {
		case <-coming:
		case <-time.After(patience):
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.last
}

// figuresNow is figures with mu held.
func (t *target) figuresNow() figures {
	return figures{
		Figures: t.data.Figures(), rowsOut: uint64(t.rows.rowsOut), opTimes: slices.Clone(t.ops.opTimes),
		rowsIn: slices.Clone(t.rows.rowsIn), opRows: slices.Clone(t.ops.opRows()), counts: t.rows.counts, applied: t.applied,
	}
}

// addTo adds one partition's figures to those of its view and stage and returns its tick.
func (t *target) addTo(st *internalv1.ViewStats, stage *internalv1.StageStats, part *internalv1.StagePartition) ids.Tick {
	f := t.figures(figuresPatience)
	if t.plan.Last {
		st.Partitions++
		st.Rows += f.Rows
		addIndexes(st, f.Indexes)
	}
	st.Late += uint64(f.counts.Late)
	st.Errors += uint64(f.counts.Errors)
	if f.counts.LastError != "" {
		st.LastError = f.counts.LastError
	}
	stage.StateBytes += f.State
	stage.KeptBytes += f.Kept
	st.StateBytes += f.State + f.Kept
	stage.RowsOut += f.rowsOut
	n := 0
	for i, rows := range f.rowsIn {
		stage.RowsIn += uint64(rows)
		if t.plan.Inputs[i].Leaf >= 0 {
			stage.Inputs[n].Rows += uint64(rows)
			n++
		}
	}
	for i, rows := range f.opRows {
		stage.OpRows[i] += rows
	}
	for i := range min(len(stage.OpNs), len(f.opTimes)) {
		stage.OpNs[i] += f.opTimes[i]
	}
	done, queued := f.applied, uint64(0)
	if t.group != nil { // else the view has failed
		t.group.mu.Lock()
		t.group.observe()
		done = max(done, t.group.state.DoneOf(t.at))
		queued = uint64(max(0, t.at.Queued()))
		stage.QueuedBytes += queued
		stage.Blocked = stage.Blocked || t.at.Blocked
		t.group.mu.Unlock()
	}
	if uint64(done) < stage.Tick {
		stage.Tick, stage.Slowest = uint64(done), uint32(t.p)
	}
	if part != nil {
		part.Tick, part.QueuedBytes, part.StateBytes = uint64(done), queued, f.State+f.Kept
		part.Errors, part.LastError = uint64(f.counts.Errors), f.counts.LastError
		for _, rows := range f.rowsIn {
			part.RowsIn += uint64(rows)
		}
	}
	return done
}

// keptEntries bounds the entries of one operator's state in one partition that addKept reads.
const keptEntries = 1 << 16

// addKept adds what each operator keeps: exactly, where that is little, else what it is on the disk.
func (v *view) addKept(st *internalv1.ViewStats, targets []*target) {
	for _, g := range st.Stages {
		g.OpBytes = make([]uint64, len(g.OpRows))
	}
	for _, t := range targets {
		for op := range t.plan.Ops {
			lo, hi := t.data.OperatorRange(byte(op))
			n, err := storedSize(t.rt.store, lo, hi)
			if err != nil {
				t.rt.log.Info("could not read an operator's state", "view", v.Name, "partition", t.p, "error", err)
				return
			}
			st.Stages[t.plan.Index].OpBytes[op] += n
		}
	}
}

// storedSize returns the size of a key range in bytes. Beyond keptEntries, it uses the store's estimate of the size on disk.
func storedSize(in Store, lo, hi []byte) (uint64, error) {
	it, err := in.Iter(lo, hi)
	if err != nil {
		return 0, err
	}
	var bytes uint64
	entries := 0
	ok := it.First()
	for ; ok && entries < keptEntries; ok = it.Next() {
		bytes += uint64(len(it.Key()) + it.ValueLen())
		entries++
	}
	if err := it.Close(); err != nil || !ok {
		return bytes, err
	}
	if d, known := in.(interface {
		DiskUsage(lo, hi []byte) (uint64, error)
	}); known {
		n, err := d.DiskUsage(lo, hi)
		return max(bytes, n), err
	}
	return bytes, nil
}

// Metrics are the runtime's numbers at one moment.
type Metrics struct {
	Views      int
	Targets    int   // view partitions that run here
	Feeds      int   // source partitions that they read
	DirtyBytes int64 // changes in memory, not yet stored
	StateBytes int64 // of the operators' state in memory, what is stored too
	// These count against the limits of the same names in Config.
	ScratchBytes, DecodedBytes, ExchangeBytes, RecentBytes int64
	// Redone counts the partitions of stages that were computed again from their inputs, as another stage had lost its state,
	// since the process began.
	Redone int64
}

// Metrics returns the runtime's numbers.
func (rt *Runtime) Metrics() Metrics {
	var queued int64
	for _, g := range rt.all.Load().groups {
		g.mu.Lock()
		queued += g.state.Queued()
		g.mu.Unlock()
	}
	rt.reg.mu.Lock()
	defer rt.reg.mu.Unlock()
	return Metrics{Views: len(rt.reg.views), Targets: len(rt.reg.targets), Feeds: rt.all.Load().feeds, DirtyBytes: rt.usage.dirty.Load(), Redone: rt.recovery.recomputed.Load(),
		StateBytes: rt.usage.total.Load(), ScratchBytes: rt.memory.ScratchBytes(), DecodedBytes: rt.inputs.DecodedBytes(),
		ExchangeBytes: queued, RecentBytes: rt.usage.deltas.Load()}
}

// TakeKeyLoads returns the distribution of the rows that this node has sent into each keyed exchange since the last call.
func (s *Status) TakeKeyLoads() (out []*internalv1.KeyLoad) {
	for _, v := range s.active.list() {
		for _, src := range v.Sources {
			load := v.inputs.TakeKeyLoad(src)
			if load == nil {
				continue
			}
			var names []string
			for _, c := range src.Exchange.Key {
				names = append(names, src.Schema[c].Name)
			}
			load.Object, load.Exchange, load.Columns = uint64(v.ID), uint32(src.Index), strings.Join(names, ", ")
			out = append(out, load)
		}
	}
	return out
}

// Shipped reports how much view state the other replicas have; see shipping.Shipper.Replicas.
func (s *Status) Shipped() []shipping.Replica { return s.ship.Replicas() }

// ShipMetrics returns the metrics of state shipping.
func (s *Status) ShipMetrics() shipping.Metrics { return s.ship.Metrics() }

// Taken returns the tick up to which all views that read a stream, directly or indirectly, are complete in the partitions here, and whether
// there is such a view. It ignores failed and paused views.
func (s *Status) Taken(stream ids.StreamID) (ids.Tick, bool) {
	inv := s.all.Load()
	low, read := maxTick, false
	for _, v := range inv.views {
		if !v.halted() && slices.ContainsFunc(v.Streams, func(l *graph.Log) bool { return l.ID == stream }) {
			read = true
		}
	}
	if !read {
		return 0, false
	}
	for _, t := range inv.targets {
		if t.view.halted() || !slices.ContainsFunc(t.view.Streams, func(l *graph.Log) bool { return l.ID == stream }) {
			continue
		}
		low = min(low, t.done())
	}
	if low == maxTick { // the views have no partition here, or none yet
		low = inv.sent(stream)
	}
	return low, true
}

// sent returns the tick up to which the sources on this node have sent a stream's records to all their readers, or 0 if they have none.
func (inv *inventory) sent(stream ids.StreamID) ids.Tick {
	low := maxTick
	for _, s := range slices.Concat(inv.byStream[stream]...) {
		s.EachPosition(func(pos progress.Position) { low = min(low, pos.Through) })
	}
	if low == maxTick {
		return 0
	}
	return low
}
