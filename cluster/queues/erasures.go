package queues

import (
	"slices"

	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// erasures is what a reader knows of the erasures in its log. The catalog's offsets only say where to look, because a restore assigns them again.
type erasures struct {
	known    []*internalv1.Erasure
	finished uint64          // the ClusterState.ErasedIndex at which the ledger was last compared with the log
	ahead    logformat.Masks // those with offsets that the ledger had not admitted
}

// noticeErasures makes the ledger discard the jobs that have been erased. The catalog changes before the partition hides the records, so this is
// repeated at each step of an erasure, until it has finished.
func (r *reader) noticeErasures() error {
	st := r.store.svc.Applied.State()
	if st.ErasedIndex == r.erasures.finished && slices.Equal(st.Erasures, r.erasures.known) {
		return nil
	}
	var admitted ids.Offset
	r.update(func(l *ledger.Ledger, _ int64) { admitted = l.Position().Admitted })
	next := erasures{known: st.Erasures, finished: st.ErasedIndex}
	var recent offsets.Builder
	for _, e := range st.Erasures {
		for _, m := range e.Erased {
			if ids.StreamID(m.Log) != r.log || ids.PartitionID(m.Partition) != r.store.partition {
				continue
			}
			set, _ := offsets.Decode(m.Offsets) // the catalog has validated it
			if ahead := set.From(admitted); len(ahead) > 0 {
				next.ahead = append(next.ahead, logformat.Mask{Offsets: slices.Clone(ahead), Through: ids.Tick(m.ThroughTick), FirstView: ids.StreamID(m.FirstView)})
			}
			for i := 0; i < len(set) && m.Index > r.erasures.finished; i++ {
				recent.Add(set[i].From, set[i].To)
			}
		}
	}
	if set := recent.Set(); len(set) > 0 {
		var suspects []ledger.Delivery
		r.update(func(l *ledger.Ledger, _ int64) { suspects = l.Suspect(set) })
		if err := r.eachJob(suspects, func(*ledger.Delivery, *Record) error { return nil }); err != nil {
			return err
		}
	}
	r.erasures = next
	return nil
}

// touch reports whether a range may have erased records, so that the headers of its batches do not give the number of its jobs.
func (e *erasures) touch(from, to ids.Offset) bool {
	return slices.ContainsFunc(e.ahead, func(m logformat.Mask) bool { return m.Offsets.Intersects(from, to) })
}

// countErased returns the number of jobs in a range that were erased before the ledger has indexed them. records has the others.
func (r *reader) countErased(from, to ids.Offset, records []ledger.Record) (jobs int64, err error) {
	// Most records of a change stream are not jobs, and dead letters are none before REDRIVE.
	if err := r.noticeErasures(); err != nil || r.queue.stream.ForQueue || r.id.Redriven || !r.erasures.touch(from, to) {
		return 0, err
	}
	_, err = r.batches(from, to, func(b *logformat.Batch) (bool, error) {
		for at := max(from, b.BaseOffset); at < min(to, b.BaseOffset+ids.Offset(b.Count)); at++ {
			if len(records) > 0 && records[0].Offset == at {
				records = records[1:]
			} else if slices.ContainsFunc(r.erasures.ahead, func(m logformat.Mask) bool {
				return uint64(m.FirstView) > r.id.Queue && b.Tick <= m.Through && m.Offsets.Has(at) // the erasure is newer than the queue
			}) {
				jobs++
			}
		}
		return true, nil
	})
	return jobs, err
}

// auditStep returns a read that counts the jobs outside the window again after a deletion, or nil.
func (r *reader) auditStep(l *ledger.Ledger) func() error {
	if b, ok := l.SuspectBlock(); ok {
		return r.wakeStep(b, 0)
	}
	from, ok := l.Uncounted()
	if !ok {
		return nil
	}
	to := l.Position().Indexed
	needsRecords := l.HasExcluded(from, to)
	return func() error {
		records, plain, end, err := r.survey(from, to, needsRecords)
		return r.apply(err, func(l *ledger.Ledger, now int64) { l.Recount(now, records, plain, end) })
	}
}
