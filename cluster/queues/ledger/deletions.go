package ledger

import (
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
)

// recount counts the undelayed jobs from Position.Admitted on again, after some of their records may have been deleted.
type recount struct {
	active bool
	next   ids.Offset
	found  int64 // the jobs between Position.Admitted and next
}

// exclude notes that a job has entered the window.
func (c *recount) exclude(offset ids.Offset) {
	if offset < c.next {
		c.found--
	}
}

// Discard forgets the jobs below an offset, whose records have been deleted. unindexed is the number of those at or above Position.Indexed.
func (l *Ledger) Discard(now int64, below ids.Offset, unindexed int64) {
	l.NoteDiscarded(now, unindexed+l.parked.removeBelow(below))
	for _, j := range l.jobs {
		if l.skipFollowers(now, j, below); j.Offset < below {
			l.Drop(now, j.Offset)
		}
	}
	l.suspectUnadmitted(offsets.Set{{To: below}})
	l.pos.Indexed, l.pos.Admitted = max(l.pos.Indexed, below), max(l.pos.Admitted, below)
	l.setUnread(now, int64(l.pos.Indexed-l.pos.Admitted))
}

// Drop forgets one job whose record has been deleted.
func (l *Ledger) Drop(now int64, offset ids.Offset) {
	if j := l.jobs[offset]; j != nil && !j.pinned && j.State != placeholder {
		l.remove(j)
		l.NoteDiscarded(now, 1)
	}
}

// Suspect notes that some records may have been deleted. It returns the jobs of the window that the driver must read, and Drop if they are gone.
// SuspectBlock and Uncounted return the other reads.
func (l *Ledger) Suspect(deleted offsets.Set) (jobs []Delivery) {
	for _, j := range l.jobs {
		if j.State != placeholder && deleted.Has(j.version) {
			jobs = append(jobs, j.delivery())
		}
	}
	l.suspectUnadmitted(deleted)
	return jobs
}

func (l *Ledger) suspectUnadmitted(deleted offsets.Set) {
	for _, b := range l.parked.blocks {
		if deleted.Intersects(b.From, b.To) {
			b.suspect, l.parked.suspects = true, true
		}
	}
	if l.pos.Unread > 0 && deleted.Intersects(l.pos.Admitted, l.pos.Indexed) {
		l.recount = recount{active: true}
	}
}

// SuspectBlock returns a block that the driver should read for Wake, even if it is not due.
func (l *Ledger) SuspectBlock() (Block, bool) {
	if l.parked.suspects {
		if at := slices.IndexFunc(l.parked.blocks, func(b *Block) bool { return b.suspect }); at >= 0 {
			return *l.parked.blocks[at], true
		}
		l.parked.suspects = false
	}
	return Block{}, false
}

// Uncounted returns the offset from which Recount needs the records, if it needs any.
func (l *Ledger) Uncounted() (from ids.Offset, ok bool) {
	return max(l.recount.next, l.pos.Admitted), l.recount.active
}

// Recount is Index for the records from Uncounted up to end, which must not be above Position.Indexed.
func (l *Ledger) Recount(now int64, records []Record, plain int64, end ids.Offset) {
	c := &l.recount
	if c.next <= l.pos.Admitted {
		c.found = 0
	}
	for i := range records {
		if r := &records[i]; r.Op == Insert && !r.delayed() && !l.excluded.Has(r.Offset) {
			plain++
		}
	}
	if c.next, c.found = end, c.found+plain; end == l.pos.Indexed {
		l.setUnread(now, c.found)
		*c = recount{}
	}
}

// setUnread lowers Position.Unread to at most a number. The records of the other jobs have been deleted.
func (l *Ledger) setUnread(now, jobs int64) {
	l.NoteDiscarded(now, l.pos.Unread-jobs)
	l.pos.Unread = min(l.pos.Unread, jobs)
}

// NoteDiscarded counts unfinished jobs whose records have been deleted. The driver calls it for those that Index has never seen.
func (l *Ledger) NoteDiscarded(now, jobs int64) {
	if jobs > 0 {
		l.pos.Discarded, l.pos.DiscardedAt = l.pos.Discarded+jobs, now
	}
}
