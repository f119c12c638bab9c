package ledger

import "github.com/millrace/millrace/internal/ids"

// rowTracker matches the deletions and updates of a change stream with the jobs in the window. Among equal rows, a deletion matches the newest
// insertion. The result therefore depends only on the records after a job, so it is computed again instead of being stored.
type rowTracker struct {
	next    ids.Offset          // the records below have been applied to all jobs
	newest  map[uint64]*rowLink // by the hash of a row
	updated *job                // between the two records of an update
	sources map[ids.Offset]*job // with Options.Follows, by Job.Source
}

// rowLink is a job in the stack of equal rows.
type rowLink struct {
	job          *job
	row          uint64
	older, newer *rowLink
	others       int64 // the rows directly above it that are not in the window
}

// push adds a row. j is nil if the row has no job in the window.
func (t *rowTracker) push(row uint64, j *job) {
	top := t.newest[row]
	if j == nil {
		if top != nil {
			top.others++
		}
		return
	}
	if j.row = (&rowLink{job: j, row: row, older: top}); top != nil {
		top.newer = j.row
	}
	if t.newest == nil {
		t.newest = map[uint64]*rowLink{}
	}
	t.newest[row] = j.row
}

// pop removes a row, and returns its job or nil.
func (t *rowTracker) pop(row uint64) *job {
	top := t.newest[row]
	if top == nil {
		return nil
	}
	if top.others > 0 {
		top.others--
		return nil
	}
	t.unlink(top, 0)
	return top.job
}

// forget removes a finished job, whose row stays in the view.
func (t *rowTracker) forget(j *job) {
	if j.row != nil {
		t.unlink(j.row, j.row.others+1)
	}
	if t.updated == j {
		t.updated = nil
	}
	if t.sources[j.Source] == j {
		delete(t.sources, j.Source)
	}
}

// unlink takes a link out of its stack, and leaves a number of rows without jobs in its place.
func (t *rowTracker) unlink(link *rowLink, rows int64) {
	if link.job.row = nil; link.older != nil {
		link.older.newer, link.older.others = link.newer, link.older.others+rows
	}
	switch {
	case link.newer != nil:
		link.newer.older = link.older
	case link.older != nil:
		t.newest[link.row] = link.older
	default:
		delete(t.newest, link.row)
	}
}

// retrack makes the tracker start again at the first job.
func (l *Ledger) retrack() {
	t := rowTracker{next: l.pos.Admitted}
	for _, j := range l.jobs {
		switch j.row = nil; {
		case j.Source == 0 && t.sources == nil:
			t.next = min(t.next, j.Offset)
		case j.Source == 0: // it is from release 0.4.0
		case t.sources == nil:
			t.next, t.sources = j.Source-1, map[ids.Offset]*job{j.Source: j}
		default:
			t.next, t.sources[j.Source] = min(t.next, j.Source-1), j
		}
	}
	l.rows = t
}

// jobFrom returns the job that has begun with a change, or nil.
func (l *Ledger) jobFrom(change ids.Offset) *job {
	if l.Options.Follows {
		return l.rows.sources[change+1]
	}
	return l.jobs[change]
}

// Follow is Track for Options.Follows. changed is the end of the view's changes.
func (l *Ledger) Follow(records []Record, end, changed ids.Offset) {
	l.pos.Changed = changed
	l.Track(records, end)
}

// Tracked returns the offset from which Track needs the records. While it is below Position.Changed, no job is delivered. While it is above
// Position.Admitted, each Admit moves it back to the first job.
func (l *Ledger) Tracked() ids.Offset { return l.rows.next }

// Track applies the records of a change stream from Tracked up to end.
func (l *Ledger) Track(records []Record, end ids.Offset) {
	t := &l.rows
	for i := range records {
		switch r := &records[i]; r.Op {
		case Insert:
			t.push(r.Row, l.jobFrom(r.Offset))
		case UpdateFrom:
			t.updated = t.pop(r.Row)
		case UpdateTo:
			j := t.updated
			switch t.updated = nil; {
			case j == nil:
				j = l.jobFrom(r.Offset)
			case l.Options.Follows:
				j.update, j.Bytes = r.Offset, r.Bytes
			default:
				j.version, j.Bytes = r.Offset, r.Bytes
			}
			t.push(r.Row, j)
		case Delete, Replace:
			if j := t.pop(r.Row); j != nil {
				if j.withdrawn, j.replaced = true, r.Op == Replace; j.State == Waiting {
					l.withdraw(r.Arrival, j)
				}
			}
		}
	}
	t.next = end
}

// withdraw removes a job whose row has left. After a replacement, the row may be missing only because its input has expired, so the job counts as lost.
func (l *Ledger) withdraw(now int64, j *job) {
	if l.remove(j); j.replaced {
		l.NoteDiscarded(now, 1)
	}
}
