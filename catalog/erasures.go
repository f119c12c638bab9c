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
func startErasure(w *workingState, cmd header, job *internalv1.Job, c *internalv1.Erasure) error {
	at := streamIndex(w.st, job.Object)
	if c == nil || at < 0 {
		return fault.New(fault.Invalid, "the erasure names no stream or table")
	}
	def := w.st.Streams[at]
	if IsWidening(def) { // a new partition could copy a row whose tombstone is hidden
		return beingWidened(def.Stream.Name)
	}
	e := proto.CloneOf(c)
	e.Job, e.Log, e.LogCreated, e.Name, e.LostTicks = job.Id, job.Object, def.CreatedTick, job.Name, w.st.LostTicks
	e.Index, e.Tick, e.TimeUs, e.Erased = cmd.Index, cmd.Tick, int64(cmd.TimeUs), nil
	if job.Irreversible = true; cmd.has(erasuresNameTheirCluster) {
		e.Cluster = w.st.ClusterId
	}
	if err := hideRecords(w.st, cmd, e, c.Erased); err != nil {
		return err
	}
	w.st.Erasures = append(slices.Clone(w.st.Erasures), e)
	count, size := len(w.st.Erasures), 0
	for _, e := range w.st.Erasures {
		size += proto.Size(e)
	}
	w.st.Erasures = slices.DeleteFunc(w.st.Erasures, func(e *internalv1.Erasure) bool {
		if count <= maxErasures && size <= maxErasuresBytes || IsErasing(w.st, e) {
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
func hideRecords(st *internalv1.ClusterState, cmd header, e *internalv1.Erasure, erased []*internalv1.ErasedRecords) error {
	for _, m := range erased {
		if set, err := offsets.Decode(m.Offsets); err != nil || len(set) == 0 || m.Log == 0 {
			return fault.New(fault.Invalid, "the erasure has an invalid set of records")
		}
		// The erasure may have the same offsets already, but only for the ticks before a restore, which assigns them again.
		m = proto.CloneOf(m)
		m.Index, m.ThroughTick, m.FirstView = cmd.Index, cmd.Tick, st.NextObjectId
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

func updateErasure(w *workingState, cmd header, c *internalv1.UpdateErasure) error {
	old := FindErasure(w.st, c.Job)
	if old == nil || !IsErasing(w.st, old) {
		return fault.New(fault.Stale, "job %d has ended", c.Job)
	}
	// Records that are hidden later would not be rewritten, so only a deposed runner can send any.
	if job := FindJob(w.st, c.Job); len(c.Erased) > 0 && int(job.Step) >= slices.Index(job.Steps, StepRewriteLogs) {
		return fault.New(fault.Stale, "job %d has been continued by another request", c.Job)
	}
	e := proto.CloneOf(old)
	if err := cmp.Or(hideRecords(w.st, cmd, e, c.Erased), rebuildRows(w, cmd, c.RebuildRows)); err != nil {
		return err
	}
	for _, log := range c.Inspect {
		startInspection(w, cmd, log)
	}
	for _, p := range c.Places {
		e.Places = slices.DeleteFunc(e.Places, func(known *internalv1.ErasurePlace) bool { return known.Kind == p.Kind && known.Name == p.Name })
		e.Places = append(e.Places, proto.CloneOf(p))
	}
	e.DeletedTick, w.st.ErasedIndex = max(e.DeletedTick, c.DeletedTick), max(w.st.ErasedIndex, c.ErasedIndex)
	w.st.Erasures = slices.Clone(w.st.Erasures)
	w.st.Erasures[slices.Index(w.st.Erasures, old)], w.changed = e, true
	return nil
}

// rebuildRows gives the current rows of a table a replacement with the same layout, unless they have one.
func rebuildRows(w *workingState, cmd header, id uint64) error {
	at := viewIndex(w.st, id)
	if at < 0 || w.st.Views[at].Table == 0 || RowsOf(w.st, w.st.Views[at].Table).GetId() != id || Pending(w.st, id) != nil {
		return nil
	}
	old := w.st.Views[at]
	if err := cmp.Or(CheckUnchanging(w.st, old.Table), checkRowsComputable(w.st, cmd, old.Table)); err != nil {
		return err
	}
	addReplacement(w, cmd, &internalv1.ViewDef{
		Name: old.Name, Sql: old.Sql, Columns: old.Columns, Table: old.Table, Schema: old.Schema, Partitions: old.Partitions, HistoryUs: old.HistoryUs,
	}, id, 0)
	return nil
}
