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
	Replace // a Delete that the replacement of the view has caused; it is not a value of changelog_op
)

// Record is what the ledger needs of a record. Reading a record again must give the same values.
type Record struct {
	Offset       ids.Offset
	Arrival, Due int64
	Key          uint64     // see Job
	Row          uint64     // in a change stream, a hash of the row
	Source       ids.Offset // with Options.Follows, the offset after the change from which the job got its values
	Bytes        uint32
	Op           Op
	Misplaced    bool // its key belongs to another partition
}

func (r *Record) delayed() bool { return r.Due > r.Arrival }

// Index processes the records from Position.Indexed up to end. plain counts further undelayed insertions, which the driver has not decoded.
// It stops early if no more blocks can be parked. room is the number of jobs that the window may gain.
func (l *Ledger) Index(now int64, records []Record, plain int64, end ids.Offset, room int) {
	l.pos.Unread += plain
	for i := range records {
		r := &records[i]
		if r.Misplaced {
			l.Scatter()
		}
		switch {
		case r.Op != Insert:
			l.pos.Changed = r.Offset + 1
		case l.excluded.Has(r.Offset):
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

// Admit adds the undelayed jobs among the records from Position.Admitted up to end, which must not be above Position.Indexed. In an ordered queue,
// it stops at a job that has arrived after a parked one was due.
func (l *Ledger) Admit(now int64, records []Record, end ids.Offset) {
	missed := false
	for i := range records {
		r := &records[i]
		if r.Op != Insert || r.delayed() || l.excluded.Has(r.Offset) {
			continue
		}
		if l.lastArrival = r.Arrival; l.Options.Ordered && l.parked.nextDue() <= min(r.Arrival, now) {
			end = r.Offset
			break
		}
		l.admit(now, r)
		l.recount.exclude(r.Offset)
		l.pos.Unread, l.pos.Changed = max(l.pos.Unread-1, 0), max(l.pos.Changed, r.Source)
		missed = missed || r.Offset < l.rows.next || r.Source != 0
	}
	if l.pos.Admitted = end; end == l.pos.Indexed {
		l.setUnread(now, 0)
	}
	if missed || len(l.jobs) == 0 {
		l.retrack()
	}
}

func (l *Ledger) admit(now int64, r *Record) {
	if r.Misplaced {
		l.Scatter()
	}
	next := l.jobOf(now, r)
	if last := l.byKey[r.Key].last; last != nil && last.Followers.exist() && last.canLead(&next) {
		l.addFollower(last, &next)
		return
	}
	j := &job{Job: next, version: r.Offset}
	l.jobs[j.Offset] = j
	l.enqueueByKey(j)
	l.setState(j, Waiting, now)
}

func (l *Ledger) jobOf(now int64, r *Record) Job {
	j := Job{Offset: r.Offset, Key: r.Key, Since: max(r.Arrival, r.Due), Bytes: r.Bytes, State: Waiting, Source: r.Source}
	if r.Due > now {
		j.Deadline = r.Due
	}
	if l.Options.Folds {
		j.Timing = r.timing()
	}
	return j
}
