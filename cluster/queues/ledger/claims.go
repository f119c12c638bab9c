package ledger

import "github.com/millrace/millrace/internal/ids"

// While several shards may have jobs of one key, the first job of each key must be claimed before its first delivery. The driver passes the result of
// Claims to Yield of all other shards, and their answers to Decide. A shard that yields gives up its own claim to the key, so the later of two
// requests always sees the effect of the earlier one. Nothing of this is stored, because a new primary claims its undelivered jobs again.

// Verdict is a shard's answer to a claim. The highest one of all shards applies. Its values are sent to other nodes.
type Verdict uint8

// The verdicts.
const (
	Granted   Verdict = 1 + iota
	Undecided         // the shard has earlier jobs whose keys it has not read
	Blocked           // the shard has an earlier or a delivered job of the key
)

// claim is the state of one job.
type claim struct {
	verdict Verdict
	round   int64 // in which it was last claimed
	yielded int64 // the verdicts up to this round are void
}

// claims is the state of a ledger.
type claims struct {
	widening bool
	round    int64
	open     jobHeap // the jobs that have no verdict, or are Undecided
	blocked  jobHeap // they take turns, because a round is bounded
}

// SharesKeys reports whether jobs need claims.
func (l *Ledger) SharesKeys() bool { return l.pos.Scattered || l.claims.widening }

func (l *Ledger) needsClaim(j *job) bool {
	return l.SharesKeys() && j.Key != 0 && j.Attempts == 0 && j.claim.verdict != Granted
}

// Scatter records that some shard has a job outside the partition of its key. Jobs need claims from then on.
func (l *Ledger) Scatter() { l.setSharing(true, l.claims.widening) }

// SetWidening sets whether some shard may have unfinished jobs from before a widening. Jobs need claims meanwhile.
func (l *Ledger) SetWidening(on bool) { l.setSharing(l.pos.Scattered, on) }

func (l *Ledger) setSharing(scattered, widening bool) {
	was := l.SharesKeys()
	if l.pos.Scattered, l.claims.widening = scattered, widening; l.SharesKeys() == was {
		return
	}
	for _, j := range l.jobs {
		l.revoke(j, 0)
	}
}

func (l *Ledger) revoke(j *job, v Verdict) {
	j.claim.verdict, j.claim.yielded = v, l.claims.round
	l.reschedule(j)
}

// reschedule is schedule for a job whose claim has changed.
func (l *Ledger) reschedule(j *job) {
	if j.heap != &l.timers {
		l.schedule(j, j.Deadline)
	}
}

// Unclaimed returns the number of jobs that wait for a verdict, and of those that other shards have blocked.
func (l *Ledger) Unclaimed() (open, blocked int) { return l.claims.open.Len(), l.claims.blocked.Len() }

// Claims begins a round, and returns up to limit jobs of each kind that Unclaimed counts.
func (l *Ledger) Claims(limit int) (round int64, jobs []Job) {
	l.claims.round++
	for _, h := range [...]*jobHeap{&l.claims.open, &l.claims.blocked} {
		taken := make([]*job, min(limit, h.Len()))
		for i := range taken {
			taken[i] = h.first()
			h.remove(taken[i])
		}
		for _, j := range taken {
			j.claim.round, jobs = l.claims.round, append(jobs, j.Job)
			h.push(j)
		}
	}
	return l.claims.round, jobs
}

// Decide applies the verdict of all other shards on a job of a round.
func (l *Ledger) Decide(round int64, offset ids.Offset, v Verdict) {
	if j := l.jobs[offset]; j != nil && j.claim.round >= round && j.claim.yielded < round && j.claim.verdict != Granted {
		j.claim.verdict = v
		l.reschedule(j)
	}
}

// Yield reports whether another shard may deliver its first job of a key. precedes reports whether a job of this ledger is earlier than that one.
// The driver must also rule out the jobs that have not entered the window.
func (l *Ledger) Yield(key uint64, precedes func(*Job) bool) bool {
	j := l.byKey[key].first
	switch {
	case j == nil:
		return true
	case j.Attempts > 0 || precedes(&j.Job):
		return false
	}
	l.revoke(j, Blocked)
	return true
}
