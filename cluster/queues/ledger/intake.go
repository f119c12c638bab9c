package ledger

import "github.com/millrace/millrace/internal/ids"

// Op is what a record does. The values are those of a change stream's column changelog_op. Every record of another stream is an Insert.
type Op uint8

// The operations. An update is an UpdateFrom that is directly followed by an UpdateTo.
const (
	Insert Op = 1 + iota
	Delete
	UpdateTo
	UpdateFrom
)

// Record is what the ledger needs of a record. Reading a record again must give the same values.
type Record struct {
	Offset       ids.Offset
	Arrival, Due int64
	Key          uint64 // see Job
	Row          uint64 // in a change stream, a hash of the row
	Bytes        uint32
	Op           Op
}

func (r *Record) delayed() bool { return r.Due > r.Arrival }

// Index processes the records from Position.Indexed up to end. plain counts further undelayed insertions, which the driver has not decoded.
// It stops early if no more blocks can be parked. room is the number of jobs that the window may gain.
func (l *Ledger) Index(now int64, records []Record, plain int64, end ids.Offset, room int) {
	l.pos.Unread += plain
	for i := range records {
		r := &records[i]
		switch {
		case r.Op != Insert:
			l.pos.Changed = r.Offset + 1
		case !r.delayed():
			l.pos.Unread++
		case room > 0 && !l.Options.Ordered && l.parked.hasPassed(r): // parking it would start a new block
			l.admit(now, r)
			room--
		case !l.parked.add(r):
			l.pos.Indexed = r.Offset
			return
		}
	}
	if l.pos.Indexed = end; l.pos.Unread == 0 && l.Options.Delays { // saves decoding the delayed records again
		l.pos.Admitted = end
	}
}

// Admit adds the undelayed jobs among the records from Position.Admitted up to end, which must not be above Position.Indexed.
func (l *Ledger) Admit(now int64, records []Record, end ids.Offset) {
	missed := false
	for i := range records {
		if r := &records[i]; r.Op == Insert && !r.delayed() {
			l.admit(now, r)
			l.pos.Unread, l.lastArrival = max(l.pos.Unread-1, 0), r.Arrival
			missed = missed || r.Offset < l.rows.next
		}
	}
	if l.pos.Admitted = end; end == l.pos.Indexed { // compaction may have removed records that were counted
		l.pos.Unread = 0
	}
	if missed || len(l.jobs) == 0 {
		l.retrack()
	}
}

func (l *Ledger) admit(now int64, r *Record) {
	j := &job{Job: Job{Offset: r.Offset, Key: r.Key, Since: max(r.Arrival, r.Due), Bytes: r.Bytes}, version: r.Offset}
	if r.Due > now {
		j.Deadline = r.Due
	}
	l.jobs[j.Offset] = j
	l.enqueueByKey(j)
	l.setState(j, Waiting, now)
}

// Discard forgets the jobs below an offset, whose records have been deleted. unindexed is the number of those at or above Position.Indexed.
func (l *Ledger) Discard(now int64, below ids.Offset, unindexed int64) {
	lost := unindexed + l.parked.removeBelow(below)
	for _, j := range l.jobs {
		if j.Offset < below && !j.pinned {
			l.remove(j)
			lost++
		}
	}
	l.pos.Indexed, l.pos.Admitted = max(l.pos.Indexed, below), max(l.pos.Admitted, below)
	left := min(l.pos.Unread, int64(l.pos.Indexed-l.pos.Admitted))
	l.noteDiscarded(now, lost+l.pos.Unread-left)
	l.pos.Unread = left
}

// Drop forgets one job whose record has been deleted.
func (l *Ledger) Drop(now int64, offset ids.Offset) {
	if j := l.jobs[offset]; j != nil && !j.pinned {
		l.remove(j)
		l.noteDiscarded(now, 1)
	}
}

func (l *Ledger) noteDiscarded(now, jobs int64) {
	if jobs > 0 {
		l.pos.Discarded, l.pos.DiscardedAt = l.pos.Discarded+jobs, now
	}
}
