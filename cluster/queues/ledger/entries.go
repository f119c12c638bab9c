package ledger

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// finish is a job that a committed transaction has finished.
type finish struct {
	offset ids.Offset
	lease  uint64
	dead   bool
}

// HasChanges reports whether anything has changed since the last call of Changes.
func (l *Ledger) HasChanges() bool {
	return len(l.dirty)+len(l.parked.dirty) > 0 || l.pos != l.stored || l.excludedDirty
}

// Unstored returns the number of jobs that have changed since the last call of Changes. They use memory even if they have left the window.
func (l *Ledger) Unstored() int { return len(l.dirty) }

// Changes returns an entry with everything that has changed since the last call. With all, it has the whole state, and any prefix of the earlier
// entries can be deleted.
func (l *Ledger) Changes(all bool) *internalv1.QueueEntry {
	if all {
		for _, j := range l.jobs {
			l.touch(j)
		}
		for _, b := range l.parked.blocks {
			l.parked.touch(b)
		}
	}
	e := &internalv1.QueueEntry{Position: l.pos.Message()}
	if l.excludedDirty || all && len(l.excluded) > 0 {
		e.Excluded, l.excludedDirty = append([]byte{}, l.excluded.Encode()...), false
	}
	// After a Reset or a Fold, the removal of a job must precede a new job at its offset.
	slices.SortFunc(l.dirty, func(a, b *job) int { return cmp.Or(cmp.Compare(a.Offset, b.Offset), cmp.Compare(a.State, b.State)) })
	var run *internalv1.QueueJobs
	var next Job // would continue the run
	for _, j := range l.dirty {
		if next.Bytes = j.Bytes; run == nil || j.Job != next {
			run = &internalv1.QueueJobs{
				Offset: uint64(j.Offset), State: uint32(j.State), Attempts: j.Attempts, SinceUs: j.Since, DeadlineUs: j.Deadline, Lease: j.Lease, Key: j.Key,
				Alone: j.Alone, Reason: j.Reason, Timing: uint32(j.Timing), Source: uint64(j.Source),
			}
			if f := j.Followers; f.exist() {
				run.Followers = &internalv1.QueueFollowers{From: uint64(f.From), To: uint64(f.To), Count: f.Count, UntilUs: f.Until}
			}
			e.Jobs, next = append(e.Jobs, run), j.Job
		}
		run.Count, run.Bytes, next.Offset, j.dirty = run.Count+1, max(run.Bytes, j.Bytes), j.Offset+1, false
	}
	for _, b := range l.parked.dirty {
		b.dirty, e.Blocks = false, append(e.Blocks, &internalv1.QueueBlock{
			From: uint64(b.From), To: uint64(b.To), Count: b.Count, NextUs: b.Next, ThroughUs: b.through.due, ThroughOffset: uint64(b.through.offset),
		})
	}
	l.dirty, l.parked.dirty, l.stored = nil, nil, l.pos
	return e
}

// Message returns the stored form of a position.
func (p Position) Message() *internalv1.QueuePosition {
	return &internalv1.QueuePosition{
		Generation: p.Generation, Indexed: uint64(p.Indexed), Admitted: uint64(p.Admitted), Unread: p.Unread, Changed: uint64(p.Changed), Barrier: uint64(p.Barrier),
		Acknowledged: p.Acknowledged, Failures: p.Failures, Dead: p.Dead, Discarded: p.Discarded, DiscardedAtUs: p.DiscardedAt, Scattered: p.Scattered,
		Canceled: p.Canceled,
	}
}

// Replay applies a stored entry, which is from Changes or from a committed transaction.
func (l *Ledger) Replay(e *internalv1.QueueEntry) {
	if p := e.Position; p != nil {
		l.pos = Position{
			Generation: p.Generation, Indexed: ids.Offset(p.Indexed), Admitted: ids.Offset(p.Admitted), Unread: p.Unread, Changed: ids.Offset(p.Changed),
			Barrier: ids.Tick(p.Barrier), Acknowledged: p.Acknowledged, Failures: p.Failures, Dead: p.Dead, Discarded: p.Discarded, DiscardedAt: p.DiscardedAtUs,
			Scattered: p.Scattered, Canceled: p.Canceled,
		}
	}
	if e.Excluded != nil {
		l.excluded, _ = offsets.Decode(e.Excluded) // Changes has encoded it
	}
	for _, run := range e.Jobs {
		f := run.Followers
		for i := range ids.Offset(run.Count) {
			if at := ids.Offset(run.Offset) + i; State(run.State) == removed {
				delete(l.jobs, at)
			} else {
				l.jobs[at] = &job{version: at, Job: Job{
					Offset: at, Key: run.Key, Since: run.SinceUs, Deadline: run.DeadlineUs, Lease: run.Lease, Attempts: run.Attempts, Bytes: run.Bytes,
					State: State(run.State), Alone: run.Alone, Reason: run.Reason, Timing: Timing(run.Timing), Source: ids.Offset(run.Source),
					Followers: Followers{ids.Offset(f.GetFrom()), ids.Offset(f.GetTo()), f.GetCount(), f.GetUntilUs()},
				}}
			}
		}
	}
	for _, m := range e.Blocks {
		b := &Block{From: ids.Offset(m.From), To: ids.Offset(m.To), Count: m.Count, Next: m.NextUs, through: dueKey{m.ThroughUs, ids.Offset(m.ThroughOffset)}}
		if at, found := l.parked.find(b.From); found {
			l.parked.blocks[at] = b
		} else {
			l.parked.blocks = slices.Insert(l.parked.blocks, at, b)
		}
	}
	// These are applied last, because the primary may have stored the job again before it learned of the commit.
	for _, f := range e.Finished {
		l.finished = append(l.finished, finish{ids.Offset(f.Offset), f.Lease, e.DeadLettered})
	}
}

// Start ends the replay.
func (l *Ledger) Start() {
	l.stored = l.pos
	l.parked.removeEmpty()
	inKeyOrder := func(a, b *job) int { // a job that has been delivered stays the first of its key
		return cmp.Or(cmp.Compare(b.Attempts, a.Attempts), cmp.Compare(a.Since, b.Since), cmp.Compare(a.Offset, b.Offset))
	}
	for _, j := range slices.SortedFunc(maps.Values(l.jobs), inKeyOrder) {
		if l.reasonBytes += len(j.Reason); j.State == Leased {
			l.leased++
		}
		l.enqueueByKey(j)
		l.schedule(j, 0)
	}
	for _, f := range l.finished {
		if j := l.jobs[f.offset]; j != nil && j.State != placeholder && j.Lease == f.lease {
			l.finish(j, f.dead)
		}
	}
	l.finished = nil
	l.retrack()
}
