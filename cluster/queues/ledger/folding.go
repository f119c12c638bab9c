package ledger

import "github.com/millrace/millrace/internal/ids"

const (
	// maxLeaders bounds the jobs that have followers, so that the state of a ledger fits into one batch.
	maxLeaders = 1 << 14
	// foldEvery is the number of blocked jobs that justifies a pass over a large window.
	foldEvery = 128
)

// Timing is how a job has entered the window. Its values are stored.
type Timing uint8

// The timings. A job that was admitted without Options.Folds has none, and is never folded.
const (
	Immediate Timing = 1 + iota
	Delayed
)

func (r *Record) timing() Timing {
	if r.delayed() {
		return Delayed
	}
	return Immediate
}

// Followers are the jobs that directly follow a job, their leader, in the order of its key, and have no entries in the window. They are all records
// in a range of offsets that have the leader's key and timing, and are due between the leader and Until. Their offsets are in the order of delivery.
type Followers struct {
	From, To ids.Offset
	Count    int64
	Until    int64
}

func (f *Followers) exist() bool { return f.From < f.To }

// leads reports whether a record with the job's key is one of its followers.
func (j *Job) leads(r *Record) bool {
	f, since := &j.Followers, max(r.Arrival, r.Due)
	return f.From <= r.Offset && r.Offset < f.To && r.timing() == j.Timing && j.Since <= since && since <= f.Until
}

// canLead reports whether the next job of a key, with its own followers, can join the followers of j.
func (j *Job) canLead(next *Job) bool {
	return j.Timing != 0 && next.Timing == j.Timing && next.State == Waiting && next.Attempts == 0 &&
		next.Offset >= max(j.Offset, j.Followers.To) && next.Since >= max(j.Since, j.Followers.Until)
}

func (l *Ledger) addFollower(j *job, next *Job) {
	f := &j.Followers
	if !f.exist() {
		f.From = next.Offset
	}
	f.To, f.Count, f.Until = max(next.Offset+1, next.Followers.To), f.Count+1+next.Followers.Count, max(next.Since, next.Followers.Until)
	l.touch(j)
}

// Fold frees the entries of the jobs that wait behind their keys, unless too few have been added since the last time.
func (l *Ledger) Fold() {
	if !l.Options.Folds || l.unfolded <= min(foldEvery, len(l.jobs)/8) {
		return
	}
	leaders := 0
	for _, j := range l.jobs {
		if j.Followers.exist() {
			leaders++
		}
	}
	for _, c := range l.byKey {
		for j, prev := c.last, c.last.prev; prev != nil; j, prev = prev, prev.prev {
			isNew := !prev.Followers.exist() && !j.Followers.exist()
			if !prev.canLead(&j.Job) || isNew && leaders >= maxLeaders {
				continue
			}
			if isNew {
				leaders++
			}
			l.addFollower(prev, &j.Job)
			j.Followers = Followers{}
			l.remove(j)
		}
	}
	l.unfolded = 0
}

// NextFollowers returns the followers of a finished job. Their key cannot proceed until the driver has read them for Unfold.
func (l *Ledger) NextFollowers() (Followers, bool) {
	if j := l.emptied.first(); j != nil {
		return j.Followers, true
	}
	return Followers{}, false
}

// Unfold returns followers to the window, from the records between from and end. It serves all keys that have followers there, because they would
// otherwise read the range one after the other. The window gains at most room jobs; a follower that replaces a placeholder needs no room.
func (l *Ledger) Unfold(now int64, from ids.Offset, records []Record, end ids.Offset, room int) {
	leaders := map[uint64]*job{} // nil for a key that does not take part
	for _, j := range l.emptied.jobs {
		if from <= j.Followers.From && j.Followers.From < end {
			leaders[j.Key] = j
		}
	}
	for i := range records {
		r := &records[i]
		j, known := leaders[r.Key]
		if last := l.byKey[r.Key].last; !known && last != nil && from <= last.Followers.From {
			j, leaders[r.Key] = last, last
		}
		switch {
		case j == nil || !j.leads(r) || l.excluded.Has(r.Offset):
		case j.State == placeholder:
			leaders[r.Key] = l.promote(now, j, r)
		case room > 0:
			leaders[r.Key], room = l.promote(now, j, r), room-1
		default:
			leaders[r.Key] = nil
		}
	}
	for _, j := range leaders {
		if j != nil {
			l.skipFollowers(now, j, end)
		}
	}
}

// promote gives the first follower of a job an entry, and makes it the leader of the others.
func (l *Ledger) promote(now int64, leader *job, r *Record) *job {
	j := &job{Job: l.jobOf(now, r), version: r.Offset}
	j.Timing, j.Followers, leader.Followers = leader.Timing, leader.Followers, Followers{}
	j.Followers.Count = max(j.Followers.Count-1, 0)
	l.jobs[j.Offset] = j
	l.insertAfter(leader, j)
	l.setState(j, Waiting, now)
	l.skipFollowers(now, j, j.Offset+1)
	if l.touch(leader); leader.State == placeholder {
		l.remove(leader)
	}
	return j
}

// skipFollowers notes that a job has no followers below an offset. If that ends their range, the records of the missing ones have been deleted.
func (l *Ledger) skipFollowers(now int64, j *job, below ids.Offset) {
	f := &j.Followers
	if !f.exist() || below <= f.From {
		return
	}
	l.touch(j)
	if f.From = below; f.exist() {
		return
	}
	l.NoteDiscarded(now, f.Count)
	if *f = (Followers{}); j.State == placeholder {
		l.remove(j)
	}
}
