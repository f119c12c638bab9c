package ledger

import (
	"math"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
)

// A job without an entry is found again by reading its record. An operation on such a job therefore excludes its offset, and all later reads skip it.
// A rescheduled or redriven job gets an entry instead.

// MaxExcluded bounds the ranges of excluded offsets, so that the state of a ledger fits into one batch.
const MaxExcluded = 1 << 16

// Operation is a change of selected jobs. Its values are sent to other nodes.
type Operation uint8

// The operations.
const (
	Cancel     Operation = 1 + iota
	Reschedule           // it skips leased jobs and, in an ordered queue, those that have had no attempt
	Redrive              // it makes jobs of records that the driver has not passed to Index
)

// Selection is a job as a listing has shown it. It is skipped if it has been delivered or has changed since.
type Selection struct {
	Offset   ids.Offset
	Attempts uint32
	Revision uint64
	Due      int64 // of Reschedule
}

// Revision changes with the values of a job.
func (d *Delivery) Revision() uint64 { return uint64(d.Version + d.Update) }

func (s *Selection) matches(j *job) bool {
	d := j.delivery()
	return s.Attempts == j.Attempts && s.Revision == d.Revision()
}

// Lease is Acquire for selected jobs. It changes no others.
func (l *Ledger) Lease(now int64, d *Demand, selected []Selection, out []Delivery) []Delivery {
	for i := 0; i < len(selected) && d.Jobs > 0 && l.Next() != Never; i++ {
		if j := l.jobs[selected[i].Offset]; j != nil && j.heap == &l.ready && selected[i].matches(j) {
			out = l.lease(now, d, j, out)
		}
	}
	return out
}

// HasExcluded reports whether the number of jobs in a range can differ from the number of its records, so that Index and Recount need the records.
func (l *Ledger) HasExcluded(from, to ids.Offset) bool { return l.excluded.Intersects(from, to) }

// Excluded returns the offsets of jobs that were changed before their turn. The caller must not modify the set.
func (l *Ledger) Excluded() offsets.Set { return l.excluded }

// Operate applies an operation to jobs with distinct offsets, and returns the number that it has changed. records has those of their records that
// still exist. The window gains at most room jobs. full reports that it has stopped at a limit.
func (l *Ledger) Operate(now int64, op Operation, selected []Selection, records map[ids.Offset]*Record, room int) (changed int, full bool) {
	l.pruneExcluded()
	// Rescheduled jobs may stay in the window for long, so they must leave room for those that are due.
	room = min(room, MaxJobs/2-l.timers.Len())
	c, had, ranges := locator{Ledger: l}, len(l.jobs), len(l.excluded)
	var added []ids.Offset
	for _, s := range selected {
		j, r := l.jobs[s.Offset], records[s.Offset]
		var b *Block
		var leader *job
		var ok bool
		switch {
		case j != nil:
			ok = op != Redrive && !j.pinned && s.matches(j) &&
				(j.State == Leased && op == Cancel || j.State == Waiting && (op == Cancel || !l.Options.Ordered || j.Attempts > 0))
		case r != nil && (op != Reschedule || !l.Options.Ordered):
			b, leader, ok = c.locate(r)
		}
		if !ok {
			continue
		}
		// In an ordered queue, Fold may later extend a range of followers over a canceled job.
		if j == nil || op == Cancel && l.Options.Ordered {
			// An offset that extends a range is always accepted, so that all jobs can be canceled even at the limit.
			extends := l.excluded.Intersects(max(s.Offset, 1)-1, s.Offset+2) || len(added) > 0 && added[len(added)-1] == s.Offset-1
			if !extends {
				ranges++
			}
			if full = !extends && ranges > MaxExcluded || op != Cancel && len(l.jobs)-had >= room; full {
				break
			}
			added = append(added, s.Offset)
		}
		if j == nil {
			l.uncount(r, b, leader)
		}
		if j == nil && op != Cancel {
			j = l.admitEarly(now, r)
		}
		switch changed++; op {
		case Cancel:
			if l.pos.Canceled++; j != nil {
				l.remove(j)
			}
		case Reschedule:
			if j.Deadline = s.Due; !l.Options.Ordered { // Since is the job's place among those of its key
				j.Since = max(s.Due, now)
			}
			l.setState(j, Waiting, now)
		}
	}
	l.exclude(added)
	if l.parked.removeEmpty(); len(l.jobs) > had {
		l.retrack()
	}
	return changed, full
}

// uncount removes a job outside the window from the count that includes it.
func (l *Ledger) uncount(r *Record, b *Block, leader *job) {
	switch {
	case b != nil:
		b.Count, b.suspect, l.parked.suspects = max(b.Count-1, 0), true, true // the block may be due later now
		l.parked.touch(b)
	case leader != nil:
		if leader.Followers.Count--; leader.Followers.Count <= 0 {
			leader.Followers = Followers{}
		}
		if l.touch(leader); leader.State == placeholder && !leader.Followers.exist() {
			l.remove(leader)
		}
	case r.Offset < l.pos.Indexed:
		l.pos.Unread = max(l.pos.Unread-1, 0)
		l.recount.exclude(r.Offset)
	}
}

// admitEarly gives a job an entry before its turn.
func (l *Ledger) admitEarly(now int64, r *Record) *job {
	j := &job{Job: l.jobOf(now, r), version: r.Offset}
	j.Timing = 0 // it must not be folded, because its offset is excluded
	l.jobs[j.Offset], l.pos.Changed = j, max(l.pos.Changed, r.Source)
	l.enqueueByKey(j)
	l.setState(j, Waiting, now)
	return j
}

func (l *Ledger) exclude(added []ids.Offset) {
	if len(added) == 0 {
		return
	}
	var all offsets.Builder
	for _, r := range l.excluded {
		all.Add(r.From, r.To)
	}
	for _, o := range added {
		all.Add(o, o+1)
	}
	l.excluded, l.excludedDirty = all.Set(), true
}

// pruneExcluded forgets the offsets that will never be read again.
func (l *Ledger) pruneExcluded() {
	if len(l.excluded) == 0 {
		return
	}
	needed := l.pos.Admitted
	if l.parked.open != nil { // it may grow over any later offset
		needed = min(needed, l.parked.open.From)
	}
	if l.Options.Ordered {
		needed = min(needed, l.firstEntry())
	}
	had := len(l.excluded)
	l.excluded = slices.DeleteFunc(l.excluded, func(r offsets.Range) bool {
		b := l.parked.after(r.From)
		return r.To <= needed && (b == nil || r.To <= b.From)
	})
	l.excludedDirty = l.excludedDirty || len(l.excluded) < had
}

func (l *Ledger) firstEntry() ids.Offset {
	first := ids.Offset(math.MaxUint64)
	for offset := range l.jobs {
		first = min(first, offset)
	}
	return first
}
