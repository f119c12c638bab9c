package catalog

import (
	"cmp"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// ErasuresAfter returns the erasures that a backup lacks, limited to the ticks that it shares with their clusters. st is the backup's catalog, and
// known may have the erasures of any clusters.
func ErasuresAfter(st *internalv1.ClusterState, at ids.Tick, known []*internalv1.Erasure) (out []*internalv1.Erasure) {
	for _, e := range known {
		log := indexByID(st.Streams, e.Log, streamID)
		shared := lastSharedTick(st.LostTicks, e.LostTicks)
		switch {
		case log < 0 || st.Streams[log].CreatedTick != e.LogCreated || len(e.Erased) == 0:
		case slices.ContainsFunc(st.Erasures, func(own *internalv1.Erasure) bool { return own.Id == e.Id }):
		case e.Tick <= shared && e.Index <= st.ErasedIndex: // the backup's cluster has finished and forgotten it
		default:
			e = proto.CloneOf(e)
			e.Tick = min(e.Tick, uint64(at), shared)
			e.Erased = slices.DeleteFunc(e.Erased, func(m *internalv1.ErasedRecords) bool { return m.FromTick > e.Tick })
			out = append(out, e)
		}
	}
	slices.SortFunc(out, func(a, b *internalv1.Erasure) int {
		return cmp.Or(cmp.Compare(a.TimeUs, b.TimeUs), cmp.Compare(a.Id, b.Id), cmp.Compare(b.Tick, a.Tick)) // a repetition may cover fewer ticks
	})
	return slices.CompactFunc(out, func(a, b *internalv1.Erasure) bool { return a.Id == b.Id })
}

// Sighting is evidence that a cluster was still running at a tick: its newest backup.
type Sighting struct {
	LostTicks []*internalv1.LostTicks
	Tick      uint64
}

// firstReservation is how far the end of the lost ticks is ahead of a restored cluster's first start, in microseconds.
const firstReservation = 3_000_000

// InHistory reports whether an erasure belongs to the history of a backup's cluster: it ran in that cluster, or in one that has replaced it. A
// cluster replaces another if it was restored as live, and the other took no backup after that. Any other restore makes a copy, whose owner may
// erase what the original must keep.
func InHistory(st *internalv1.ClusterState, e *internalv1.Erasure, seen []Sighting) bool {
	leadsTo := func(lost []*internalv1.LostTicks) bool {
		return len(lost) <= len(e.LostTicks) && lastSharedTick(lost, e.LostTicks[:len(lost)]) == math.MaxUint64
	}
	if !leadsTo(st.LostTicks) || len(st.LostTicks) == len(e.LostTicks) && cmp.Or(e.Cluster, st.ClusterId) != st.ClusterId {
		return false
	}
	for i := len(st.LostTicks); i < len(e.LostTicks); i++ {
		restore := e.LostTicks[i]
		if !restore.Live || slices.ContainsFunc(seen, func(s Sighting) bool {
			return len(s.LostTicks) == i && leadsTo(s.LostTicks) && s.Tick > restore.After && s.Tick+firstReservation > restore.Through
		}) {
			return false
		}
	}
	return true
}

// lastSharedTick returns the tick up to which two descendants of one cluster have the same history.
func lastSharedTick(a, b []*internalv1.LostTicks) uint64 {
	for len(a) > 0 && len(b) > 0 && proto.Equal(a[0], b[0]) {
		a, b = a[1:], b[1:]
	}
	shared := uint64(math.MaxUint64)
	for _, lost := range slices.Concat(a, b) {
		shared = min(shared, lost.After)
	}
	return shared
}

// eraseAgain starts jobs for the result of ErasuresAfter, in a state that is being restored.
func eraseAgain(st *internalv1.ClusterState, at ids.Tick, erasures []*internalv1.Erasure) error {
	for _, e := range erasures {
		w, cmd := newWorkingState(st), header{Index: st.Index, Tick: e.Tick, TimeUs: uint64(at)}
		plan := ErasurePlan()
		if len(e.Keys) > 0 {
			plan = ErasurePlan(StepDeleteRestored)
		}
		job := addPlannedJob(w, cmd, &internalv1.Job{Kind: internalv1.Job_KIND_ERASE, Object: e.Log, Irreversible: true}, plan)
		again := &internalv1.Erasure{
			Job: job.Id, Id: e.Id, Log: e.Log, LogCreated: e.LogCreated, Name: job.Name, Count: e.Count, Index: st.Index, Tick: e.Tick, TimeUs: e.TimeUs,
			Keys: e.Keys, LostTicks: e.LostTicks, Cluster: e.Cluster, Repeated: true,
		}
		// The job finds the derived records itself. In the backup, those that it has found before may still be current.
		own := slices.DeleteFunc(slices.Clone(e.Erased), func(m *internalv1.ErasedRecords) bool { return m.Index != e.Index || streamIndex(w.st, m.Log) < 0 })
		if err := hideRecords(w.st, cmd, again, own); err != nil {
			return err
		}
		st.Erasures = append(st.Erasures, again)
	}
	return nil
}

// DeletesRestoredRows reports whether a restored table may still have rows that were erased after its backup.
func DeletesRestoredRows(st *internalv1.ClusterState) bool {
	return slices.ContainsFunc(st.GetJobs(), func(job *internalv1.Job) bool {
		return job.Kind == internalv1.Job_KIND_ERASE && job.Step == 0 && job.Steps[0] == StepDeleteRestored
	})
}
