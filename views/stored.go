package views

import (
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/store"
)

// Versions of TargetProgress and of everything that it describes. The version depends on the view. Views with window functions, sessions of rows
// or rows in a top-N have orderedVersion. Views with rows in an aggregate, and targets that have stored shared texts, have
// store.SharedTextsVersion. Targets with many sources have packedVersion; see positions.go.
const (
	progressVersion = 3
	orderedVersion  = 4
	packedVersion   = 6
	newestVersion   = packedVersion
)

// storedVersion is the version of what the target has stored.
func (t *target) storedVersion() uint32 {
	if t.positions.packs() {
		return packedVersion
	}
	if t.data.SharesTexts() {
		return store.SharedTextsVersion
	}
	return stageVersion(t.plan)
}

// stageVersion is the version of the target's state and rows.
func stageVersion(p *graph.Target) uint32 {
	switch {
	case p.Codec.Grouped():
		return store.SharedTextsVersion
	case p.Codec.Ranked():
		return orderedVersion
	}
	for i := range p.Ops {
		if k := p.Ops[i].Kind; k == plan.OpWindow || k == plan.OpSession {
			return orderedVersion
		}
	}
	return progressVersion
}

// describe returns the target's progress without its positions. Called with mu held.
func (t *target) describe() *internalv1.TargetProgress {
	rows := t.rows.toStore(t.partial != 0)
	m := &internalv1.TargetProgress{
		Version: t.storedVersion(), Done: uint64(t.applied),
		Created: uint64(t.view.Created), Base: t.output.base && !t.output.partial, RowsIn: rows.rowsIn, RowsOut: t.rows.rowsOut,
		Late: rows.counts.Late, Errors: rows.counts.Errors, LastError: rows.counts.LastError,
	}
	t.data.Describe(m)
	return m
}

// newViewAge is the age up to which a view that is loaded is taken to be starting for the first time.
const newViewAge = 3 * time.Second

// open returns the target with the state that some stored progress describes. If that is nil, it deletes whatever is stored, and the target
// starts empty. With inherits, the caller must begin its transfer.
func (m missingTarget) open(stored *internalv1.TargetProgress, inherits bool) (_ *target, err error) {
	rt, v, plan, p := m.rt, m.view, m.plan, m.p
	sources := len(plan.Inflows(p))
	t := newTarget(rt, v, plan, p)
	if t.output.since.Sub(time.UnixMicro(int64(max(v.Created, v.lastSetAside())))) > newViewAge { // after a restart, a failover, a move or a pause
		v.usage.CatchUp()
	}
	t.Join(&v.tasks, true)
	t.begin(sources)
	if stored == nil {
		err = t.wipe(sources)
	} else {
		err = t.restore(stored, sources)
	}
	if err != nil {
		return nil, err
	}
	// The phase is set before the writer exists, through which shipping reaches the target.
	t.phase.start(inherits, t.applied < v.Created, v.patch != nil && max(t.applied, v.Created) < v.Patched)
	if err := t.syncIndexes(); err != nil {
		return nil, err
	}
	t.loaded = t.positions.cut
	mark, err := shipping.ReadMark(rt.store, shipping.KeyOf(plan, p))
	if err != nil {
		return nil, err
	}
	t.writer = rt.ship.NewWriter(shipping.KeyOf(plan, p), v.View, mark, t)
	t.positions.writer = t.writer
	t.positions.noteSaved()
	t.loadCopy()
	return t, nil
}

// begin sets a target's state to that of one that has nothing yet.
func (t *target) begin(sources int) {
	o := shardOptions(&t.rt.cfg, t.rt.store, t.plan, t.p)
	o.Watch, o.WatchState = t.ops.watch, t.ops.watchState
	t.data = store.New(o)
	t.ops.account = t.view.usage.NewAccount()
	t.data.SetLimit(t.rt.usage.cacheLimit())
	t.positions.cut = progress.Cut{Positions: make([]progress.Position, sources)}
	t.output.base, t.rows.rowsIn = !t.plan.Last, make([]int64, len(t.plan.Inputs))
}

// standing is where the target stands once it is loaded. What its state holds back is known only when the operators have been asked.
func (t *target) standing() progress.Standing {
	s := progress.Standing{Done: t.applied, NextDue: progress.DueUnknown, NextTick: maxTick}
	if !t.plan.UsesMarks() {
		s.NextDue = progress.DueNever
	}
	if slices.ContainsFunc(t.plan.Ops, func(op plan.Op) bool { return op.Timed() }) || t.plan.MarksRiseByTime() || t.needsPatch() {
		s.NextTick = 0
	}
	return s
}

// wipe makes sure that a target begins with nothing.
func (t *target) wipe(sources int) error {
	lo, hi := shardRange(t.plan, t.p)
	it, err := t.rt.store.Iter(lo, hi)
	if err != nil {
		return err
	}
	found := it.First()
	if err := it.Close(); err != nil {
		return err
	}
	if found {
		b := t.rt.store.NewBatch()
		defer b.Close()
		b.DeleteRange(lo, hi)
		if err := t.rt.store.Commit(b, false); err != nil {
			return err
		}
	}
	t.begin(sources)
	t.data.Empty()
	return nil
}

func (t *target) restore(m *internalv1.TargetProgress, sources int) error {
	if m.Version > newestVersion {
		return version.Newer("the state of view "+strconv.Quote(t.view.Name), int(m.Version), newestVersion)
	}
	if m.Version < min(stageVersion(t.plan), orderedVersion) {
		return fault.New(fault.Unsupported, "view %q, partition %d: its state has format %d, which predates the first release; rebuild the view with CREATE OR REPLACE",
			t.view.Name, t.p, m.Version)
	}
	cut, ok := storedCutOf(t.plan, t.p, m)
	if !ok {
		return fault.New(fault.Corrupted, "view %q, partition %d: stored positions of %d sources instead of %d",
			t.view.Name, t.p, len(m.Positions), sources)
	}
	t.applied, t.positions.cut = ids.Tick(m.Done), cut
	copy(t.rows.rowsIn, m.RowsIn)
	t.output.base, t.rows.rowsOut = m.Base, m.RowsOut
	t.rows.counts.Late, t.rows.counts.Errors, t.rows.counts.LastError = m.Late, m.Errors, m.LastError
	last, err := t.data.Restore(m, t.view.Created)
	t.output.last.Store(uint64(last))
	return err
}

// storedCutOf returns the positions and watermarks of a target's progress. ok is false if they do not belong to the stage.
func storedCutOf(plan *graph.Target, p ids.PartitionID, m *internalv1.TargetProgress) (cut progress.Cut, ok bool) {
	if m == nil {
		return cut, false
	}
	if cut.Tick = ids.Tick(m.CutTick); m.HasWatermark {
		cut.Watermarks = []progress.WatermarkValue{{Set: true, Value: m.Watermark}}
	}
	for _, w := range m.Watermarks {
		cut.Watermarks = append(cut.Watermarks, progress.WatermarkValue{Set: w.Has, Value: w.Value, Resumed: ids.Tick(w.Resumed)})
	}
	cut.Positions, ok = plan.RestorePositions(p, m)
	return cut, ok
}

// shardPrefix returns the prefix of a shard's keys in one space.
func shardPrefix(stage *graph.Target, p ids.PartitionID, space byte) []byte {
	if stage.Last {
		return storage.StateKey(stage.View.ID, p, space, nil)
	}
	return storage.StagePrefix(stage.View.ID, p, byte(stage.Index), space)
}

// shardRange returns the range of all keys of a shard.
func shardRange(stage *graph.Target, p ids.PartitionID) (lo, hi []byte) {
	if stage.Last {
		return storage.LastStageRange(stage.View.ID, p)
	}
	return storage.StageRange(stage.View.ID, p, byte(stage.Index))
}

// shardOptions describes what a shard stores, and where.
func shardOptions(cfg *Config, in Store, stage *graph.Target, p ids.PartitionID) store.Options {
	return store.Options{
		Store: in, Node: string(cfg.NodeID), Partition: p, Codec: stage.Codec, Last: stage.Last,
		Prefix:    func(space byte) []byte { return shardPrefix(stage, p, space) },
		ReadBytes: cfg.ReadBytes, RestBytes: cfg.RestBytes, UndoBytes: cfg.UndoBytes,
	}
}
