// Package ledger is the state machine of one queue in one log: which records are unfinished jobs, which worker has each, and when the others are due.
// It has no I/O, clock or goroutine. Its driver reads the records that it asks for, and stores its Changes before it answers a worker.
//
// All times and durations are in microseconds. ../DESIGN.md has the invariants.
package ledger

import (
	"math"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
)

// Never is later than any time.
const Never int64 = math.MaxInt64

// MaxJobs bounds the window, which has the jobs that a ledger tracks individually.
const MaxJobs = 1 << 16

// Options are the settings of a queue. Only Ordered and Delays must stay the same between calls.
type Options struct {
	LockTimeout         int64
	Backoff, MaxBackoff int64 // the first delay after a failure doubles up to the second
	MaxAttempts         uint32
	MaxInFlight         int  // 0 means no limit
	Ordered             bool // the jobs of a key are delivered one at a time
	Delays              bool // records may be due after their arrival
	DeadLetters         bool // otherwise a job that has failed permanently is dropped
	Paused              bool // no job is delivered
	Folds               bool // the jobs that wait behind their key may leave the window; see Followers
	Follows             bool // the jobs are dead letters of a view, and Track gets the view's changes instead of the ledger's own log
}

// Position is how far a ledger has read its log, and its totals.
type Position struct {
	Generation uint64     // of the last Reset
	Indexed    ids.Offset // the records below have been counted and, if they are delayed, parked
	Admitted   ids.Offset // the undelayed records below have entered the window
	Unread     int64      // the undelayed jobs between Admitted and Indexed
	Changed    ids.Offset // in a change stream, only insertions follow this offset
	Barrier    ids.Tick   // of the newest widening whose earlier jobs have finished in all partitions
	Scattered  bool       // some shard has had a job outside the partition of its key

	Acknowledged int64
	Failures     int64 // deliveries that were released, were rejected or timed out
	Dead         int64
	Discarded    int64 // unfinished jobs whose records were deleted
	DiscardedAt  int64
	Canceled     int64
}

// State is the state of a job. Its values are stored.
type State uint8

// The states of a job.
const (
	removed State = iota
	Waiting
	Leased
	Dead        // it has yet to be moved to the dead-letter stream
	placeholder // it has finished, and its entry remains for its followers
)

// Job is the stored state of a job in the window.
type Job struct {
	Offset   ids.Offset
	Key      uint64 // a hash; 0 if the job needs no ordering
	Since    int64  // when it was first due
	Deadline int64  // when a waiting job is due, or a lease expires
	Lease    uint64 // of the last delivery
	Attempts uint32
	Bytes    uint32
	State    State
	Alone    bool   // it is delivered without other jobs
	Reason   string // why its last attempt has failed; empty if there was no room for it

	Timing    Timing
	Followers Followers
	Source    ids.Offset // see Record
}

// job adds the fields that Start derives, and those that are lost with the primary.
type job struct {
	Job
	heap       *jobHeap // nil while it is blocked by its key, or pinned
	index      int
	prev, next *job // of the same key
	row        *rowLink
	version    ids.Offset // of the record that has its current values
	update     ids.Offset // with Options.Follows, the change that has its current values, or 0
	claim      claim
	withdrawn  bool // its row left the view during the lease
	pinned     bool // a transaction that finishes it is committing
	dirty      bool

	replaced bool // it was withdrawn because the view was replaced
}

// chain is the ends of the list of a key's jobs.
type chain struct{ first, last *job }

// Ledger is the state of one shard. It is not safe for concurrent use.
type Ledger struct {
	Options Options

	pos, stored Position
	jobs        map[ids.Offset]*job
	byKey       map[uint64]chain
	ready, dead jobHeap
	timers      jobHeap // the leased jobs, and those that are not due
	emptied     jobHeap // the placeholders that are the first of their keys
	unfolded    int     // the jobs that were put behind others since the last Fold
	claims      claims
	recount     recount
	leased      int
	reasonBytes int
	lastArrival int64 // no job from Position.Admitted on has arrived earlier
	parked      parking
	rows        rowTracker
	dirty       []*job
	finished    []finish // only until Start

	excluded      offsets.Set // the records that are not jobs unless they have an entry; see operations.go
	excludedDirty bool
}

// New returns an empty ledger. The driver passes the stored entries to Replay, and then calls Start.
func New() *Ledger {
	return &Ledger{jobs: map[ids.Offset]*job{}, byKey: map[uint64]chain{}, timers: jobHeap{order: byDeadline}, claims: claims{blocked: jobHeap{order: byRound}}}
}

// Position returns the current position.
func (l *Ledger) Position() Position { return l.pos }

// Len returns the size of the window.
func (l *Ledger) Len() int { return len(l.jobs) }

// Reset forgets all jobs, and continues at an offset.
func (l *Ledger) Reset(generation uint64, at ids.Offset) {
	for _, j := range l.jobs {
		j.Followers = Followers{}
		l.remove(j)
	}
	l.parked.removeBelow(math.MaxUint64)
	l.recount, l.lastArrival = recount{}, 0
	l.excluded, l.excludedDirty = nil, l.excludedDirty || len(l.excluded) > 0
	l.pos.Generation, l.pos.Indexed, l.pos.Admitted, l.pos.Unread, l.pos.Changed = generation, at, at, 0, at
	l.retrack()
}

// PassBarrier records that all partitions have finished the jobs from before a widening.
func (l *Ledger) PassBarrier(tick ids.Tick) { l.pos.Barrier = max(l.pos.Barrier, tick) }

// schedule puts a job into the heap that its state requires.
func (l *Ledger) schedule(j *job, now int64) {
	if j.heap != nil {
		j.heap.remove(j)
	}
	switch {
	case j.pinned || j.State == removed:
	case j.State == Dead:
		l.dead.push(j)
	case j.State != Leased && j.prev != nil:
	case j.State == placeholder:
		l.emptied.push(j)
	case j.State == Leased || j.Deadline > now:
		l.timers.push(j)
	case !l.needsClaim(j):
		l.ready.push(j)
	case j.claim.verdict == Blocked:
		l.claims.blocked.push(j)
	default:
		l.claims.open.push(j)
	}
}

// setState changes a job's state after its other fields have been set.
func (l *Ledger) setState(j *job, s State, now int64) {
	if j.State == Leased {
		l.leased--
	}
	if j.State = s; s == Leased {
		l.leased++
	}
	l.touch(j)
	l.schedule(j, now)
}

func (l *Ledger) touch(j *job) {
	if !j.dirty {
		j.dirty, l.dirty = true, append(l.dirty, j)
	}
}

// enqueueByKey puts a job behind the others of its key.
func (l *Ledger) enqueueByKey(j *job) {
	if j.Key == 0 {
		return
	}
	if last := l.byKey[j.Key].last; last != nil {
		l.insertAfter(last, j)
	} else {
		l.byKey[j.Key] = chain{j, j}
	}
}

func (l *Ledger) insertAfter(prev, j *job) {
	j.prev, j.next = prev, prev.next
	if prev.next = j; j.next != nil {
		j.next.prev = j
	} else {
		l.byKey[j.Key] = chain{l.byKey[j.Key].first, j}
	}
	l.unfolded++
}

// dequeueByKey takes a job out of the list of its key.
func (l *Ledger) dequeueByKey(j *job) {
	if j.Key == 0 {
		return
	}
	c := l.byKey[j.Key]
	if j.prev != nil {
		j.prev.next = j.next
	} else {
		c.first = j.next
	}
	if j.next != nil {
		j.next.prev = j.prev
		l.schedule(j.next, 0)
	} else {
		c.last = j.prev
	}
	if c.first != nil {
		l.byKey[j.Key] = c
	} else {
		delete(l.byKey, j.Key)
	}
}

// remove deletes a job, and unblocks the next job of its key. A job with followers leaves a placeholder.
func (l *Ledger) remove(j *job) {
	if l.reasonBytes -= len(j.Reason); j.Followers.exist() {
		j.Job = Job{Offset: j.Offset, Key: j.Key, Since: j.Since, State: j.State, Timing: j.Timing, Followers: j.Followers}
		l.setState(j, placeholder, 0)
		return
	}
	l.setState(j, removed, 0)
	l.rows.forget(j)
	l.dequeueByKey(j)
	delete(l.jobs, j.Offset)
	j.Job, j.prev, j.next = Job{Offset: j.Offset}, nil, nil
}

// Stats describes the unfinished jobs below Position.Indexed.
type Stats struct {
	Backlog  int64 // all of them
	InFlight int64
	Delayed  int64      // not counting the blocks that are partly due
	Oldest   int64      // the earliest time at which one was due, or now
	First    ids.Offset // no job has a lower offset
}

// Stats visits the window and all blocks.
func (l *Ledger) Stats(now int64) Stats {
	s := Stats{Backlog: l.pos.Unread, InFlight: int64(l.leased), Oldest: now, First: l.pos.Admitted}
	for _, j := range l.jobs {
		s.Backlog, s.Oldest = s.Backlog+j.Followers.Count, min(s.Oldest, j.Since)
		if j.State == placeholder {
			s.First = min(s.First, j.Followers.From)
			continue
		}
		s.Backlog, s.First = s.Backlog+1, min(s.First, j.Offset)
		if j.State == Waiting && j.Deadline > now {
			s.Delayed++
		}
	}
	for _, b := range l.parked.blocks {
		s.Backlog, s.Oldest, s.First = s.Backlog+b.Count, min(s.Oldest, b.Next), min(s.First, b.From)
		if b.Next > now {
			s.Delayed += b.Count
		}
	}
	return s
}
