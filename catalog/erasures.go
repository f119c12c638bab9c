package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/proto/internalv1"
)

// The steps of an erasure's job. See service/erasure/DESIGN.md.
const (
	StepDeleteRestored = "delete restored rows"
	StepRebuildViews   = "rebuild views"
	StepRewriteLogs    = "rewrite logs"
	StepPurgeFiles     = "purge files"
)

const (
	// MaxErasureBytes bounds the offsets and keys of one erasure.
	MaxErasureBytes = 3 << 20
	// The oldest finished erasures are forgotten beyond these limits.
	maxErasures      = 1000
	maxErasuresBytes = 8 << 20
)

// ErasurePlan returns the plan of an erasure's job, after some other steps.
func ErasurePlan(first ...string) *internalv1.JobPlan {
	plan := &internalv1.JobPlan{}
	for _, name := range append(first, StepRebuildViews, StepRewriteLogs, StepPurgeFiles) {
		plan.Steps = append(plan.Steps, &internalv1.JobStep{Name: name})
	}
	return plan
}

// FindErasure returns the erasure of a job, or nil.
func FindErasure(st *internalv1.ClusterState, job uint64) *internalv1.Erasure {
	if at := indexByID(st.Erasures, job, (*internalv1.Erasure).GetJob); at >= 0 {
		return st.Erasures[at]
	}
	return nil
}

// MayHaveForgottenErasures reports whether the state is so close to its limits that it may have dropped older erasures.
func MayHaveForgottenErasures(st *internalv1.ClusterState) bool {
	size := 0
	for _, e := range st.Erasures {
		size += proto.Size(e)
	}
	return len(st.Erasures) >= maxErasures || size > maxErasuresBytes-MaxErasureBytes
}

// IsErasing reports whether the job of an erasure is still running.
func IsErasing(st *internalv1.ClusterState, e *internalv1.Erasure) bool {
	return indexByID(st.Jobs, e.Job, (*internalv1.Job).GetId) >= 0
}

// SameErasures reports whether two states are known to hide the same records.
func SameErasures(a, b *internalv1.ClusterState) bool {
	return a.ErasedIndex == b.ErasedIndex && slices.Equal(a.Erasures, b.Erasures)
}

// ErasedBefore returns the tick before which a version of a table's rows has erased ones, or 0. rows may be any view, or nil.
func ErasedBefore(st *internalv1.ClusterState, rows *internalv1.ViewDef) (tick ids.Tick) {
	for _, e := range st.Erasures {
		if slices.ContainsFunc(e.Erased, func(m *internalv1.ErasedRecords) bool { return m.Log == rows.GetTable() && rows.GetId() < m.FirstView }) {
			tick = max(tick, ids.Tick(cmp.Or(e.DeletedTick, e.Tick)))
		}
	}
	return tick
}

// startErasure hides the records of a new job.
func (a *application) startErasure(job *internalv1.Job, c *internalv1.Erasure) error {
	at := a.stream(job.Object)
	if c == nil || at < 0 {
		return fault.New(fault.Invalid, "the erasure names no stream or table")
	}
	def := a.st.Streams[at]
	if IsWidening(def) { // a new partition could copy a row whose tombstone is hidden
		return beingWidened(def.Stream.Name)
	}
	e := proto.CloneOf(c)
	e.Job, e.Log, e.LogCreated, e.Name, e.LostTicks = job.Id, job.Object, def.CreatedTick, job.Name, a.st.LostTicks
	e.Index, e.Tick, e.TimeUs, e.Erased = a.index, a.cmd.Tick, int64(a.cmd.TimeUs), nil
	if job.Irreversible = true; a.cmd.Version > release04 {
		e.Cluster = a.st.ClusterId
	}
	if err := a.hideRecords(e, c.Erased); err != nil {
		return err
	}
	a.st.Erasures = append(slices.Clone(a.st.Erasures), e)
	count, size := len(a.st.Erasures), 0
	for _, e := range a.st.Erasures {
		size += proto.Size(e)
	}
	a.st.Erasures = slices.DeleteFunc(a.st.Erasures, func(e *internalv1.Erasure) bool {
		if count <= maxErasures && size <= maxErasuresBytes || IsErasing(a.st, e) {
			return false
		}
		count, size = count-1, size-proto.Size(e)
		return true
	})
	if size > maxErasuresBytes {
		return fault.New(fault.Exhausted, "too many records are being erased; run the statement again after some jobs have finished (see SHOW JOBS)")
	}
	return nil
}

// hideRecords adds records to an erasure that the caller may modify.
func (a *application) hideRecords(e *internalv1.Erasure, erased []*internalv1.ErasedRecords) error {
	for _, m := range erased {
		if set, err := offsets.Decode(m.Offsets); err != nil || len(set) == 0 || m.Log == 0 {
			return fault.New(fault.Invalid, "the erasure has an invalid set of records")
		}
		// The erasure may have the same offsets already, but only for the ticks before a restore, which assigns them again.
		m = proto.CloneOf(m)
		m.Index, m.ThroughTick, m.FirstView = a.index, a.cmd.Tick, a.st.NextObjectId
		e.Erased = append(e.Erased, m)
	}
	size := len(e.Keys)
	for _, m := range e.Erased {
		size += len(m.Offsets)
	}
	if size > MaxErasureBytes {
		return fault.SQL(fault.TooLarge, "54000", "the positions of the erased records exceed %d MiB; erase them in several statements", MaxErasureBytes>>20)
	}
	return nil
}

func (a *application) updateErasure(c *internalv1.UpdateErasure) error {
	old := FindErasure(a.st, c.Job)
	if old == nil || !IsErasing(a.st, old) {
		return fault.New(fault.Stale, "job %d has ended", c.Job)
	}
	// Records that are hidden later would not be rewritten, so only a deposed runner can send any.
	if job := FindJob(a.st, c.Job); len(c.Erased) > 0 && int(job.Step) >= slices.Index(job.Steps, StepRewriteLogs) {
		return fault.New(fault.Stale, "job %d has been continued by another request", c.Job)
	}
	e := proto.CloneOf(old)
	if err := cmp.Or(a.hideRecords(e, c.Erased), a.rebuildRows(c.RebuildRows)); err != nil {
		return err
	}
	for _, log := range c.Inspect {
		a.startInspection(log)
	}
	for _, p := range c.Places {
		e.Places = slices.DeleteFunc(e.Places, func(known *internalv1.ErasurePlace) bool { return known.Kind == p.Kind && known.Name == p.Name })
		e.Places = append(e.Places, proto.CloneOf(p))
	}
	e.DeletedTick, a.st.ErasedIndex = max(e.DeletedTick, c.DeletedTick), max(a.st.ErasedIndex, c.ErasedIndex)
	a.st.Erasures = slices.Clone(a.st.Erasures)
	a.st.Erasures[slices.Index(a.st.Erasures, old)], a.changed = e, true
	return nil
}

// rebuildRows gives the current rows of a table a replacement with the same layout, unless they have one.
func (a *application) rebuildRows(id uint64) error {
	at := a.view(id)
	if at < 0 || a.st.Views[at].Table == 0 || RowsOf(a.st, a.st.Views[at].Table).GetId() != id || Pending(a.st, id) != nil {
		return nil
	}
	old := a.st.Views[at]
	if err := cmp.Or(CheckUnchanging(a.st, old.Table), a.checkRowsComputable(old.Table)); err != nil {
		return err
	}
	a.addReplacement(&internalv1.ViewDef{
		Name: old.Name, Sql: old.Sql, Columns: old.Columns, Table: old.Table, Schema: old.Schema, Partitions: old.Partitions, HistoryUs: old.HistoryUs,
	}, id, 0)
	return nil
}

// maxForcedTicks bounds ClusterState.ForcedTicks.
const maxForcedTicks = 1024

// noteForcedRecovery records a tick from which logs may assign offsets a second time. A forced quorum has no leader that could stamp a tick.
func (a *application) noteForcedRecovery() {
	if a.st.Version > release04 {
		ticks := append(slices.Clone(a.st.ForcedTicks), cmp.Or(a.cmd.Tick, a.cmd.TimeUs))
		slices.Sort(ticks)
		a.st.ForcedTicks = ticks[max(0, len(ticks)-maxForcedTicks):]
	}
}

// ForcedBefore returns the tick of the last forced recovery before a record's tick, or 0.
func ForcedBefore(st *internalv1.ClusterState, tick uint64) uint64 {
	if at, _ := slices.BinarySearch(st.ForcedTicks, tick+1); at > 0 {
		return st.ForcedTicks[at-1]
	}
	return 0
}
