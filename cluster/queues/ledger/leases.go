package ledger

import (
	"errors"

	"github.com/millrace/millrace/internal/ids"
)

const (
	// maxReasonBytes bounds the reasons that workers have given for the jobs of a ledger, so that its state fits into one batch.
	maxReasonBytes = 1 << 20
	// maxRetryReasonBytes is the part that jobs with further attempts may use. They may wait for long, and must not make Reject wait too.
	maxRetryReasonBytes = maxReasonBytes / 2
)

// The errors of Report and Pin.
var (
	ErrStale = errors.New("the job is not leased to the worker")
	ErrBusy  = errors.New("the job is being acknowledged by another transaction, or too many dead letters are waiting to be written")
)

// Delivery is a job for a worker, or for the dead-letter stream.
type Delivery struct {
	Job
	Version ids.Offset // of the record with its values
	Update  ids.Offset // with Options.Follows, the change that has newer values, or 0
}

func (j *job) delivery() Delivery { return Delivery{j.Job, j.version, j.update} }

// Demand is what a worker still wants. Acquire reduces it, so that it can pass through several ledgers.
type Demand struct {
	Lease       uint64
	Jobs, Bytes int  // the first job may exceed Bytes
	HasJobs     bool // the worker has been given a job
}

// Advance expires leases, and makes the jobs that are due available.
func (l *Ledger) Advance(now int64) {
	for j := l.timers.first(); j != nil && j.Deadline <= now; j = l.timers.first() {
		if j.State == Leased {
			l.fail(j.Deadline, j, Outcome{Action: Vanish, Duration: -1, Reason: "lock timeout"})
		} else {
			l.schedule(j, now)
		}
	}
}

// Deadline returns the next time after now at which a job may become available.
func (l *Ledger) Deadline(now int64) int64 {
	at := Never
	if j := l.timers.first(); j != nil {
		at = j.Deadline
	}
	if due := l.parked.nextDue(); due > now {
		at = min(at, due)
	}
	return at
}

// Ready returns the number of jobs in the window that are due and not blocked by their keys.
func (l *Ledger) Ready() int { return l.ready.Len() }

// Next returns when the job that Acquire would deliver first was due, or Never if there is none.
func (l *Ledger) Next() int64 {
	if l.ready.Len() == 0 || l.Options.Paused || l.rows.next < l.pos.Changed || l.Options.MaxInFlight > 0 && l.leased >= l.Options.MaxInFlight {
		return Never
	}
	return l.ready.first().Since
}

// Acquire leases the available jobs that were first due at until or before, oldest first, and appends them to out.
func (l *Ledger) Acquire(now int64, d *Demand, until int64, out []Delivery) []Delivery {
	for d.Jobs > 0 && l.Next() != Never && l.Next() <= until {
		out = l.lease(now, d, l.ready.first(), out)
	}
	return out
}

// lease appends an available job to out, or ends the demand if the job does not fit.
func (l *Ledger) lease(now int64, d *Demand, j *job, out []Delivery) []Delivery {
	if d.HasJobs && (j.Alone || int(j.Bytes) > d.Bytes) {
		d.Jobs = 0
		return out
	}
	j.Lease, j.Deadline, j.Attempts = d.Lease, now+l.Options.LockTimeout, j.Attempts+1
	l.setState(j, Leased, now)
	if d.Jobs, d.Bytes, d.HasJobs = d.Jobs-1, d.Bytes-int(j.Bytes), true; j.Alone {
		d.Jobs = 0
	}
	return append(out, j.delivery())
}

// Action is what happens to a leased job. The values up to Return are those of the RPC.
type Action uint8

// The actions.
const (
	Check Action = iota // changes nothing
	Acknowledge
	Release
	Reject
	Extend
	Return // the worker has not received or not tried the job, so the attempt does not count
	Leave  // the worker has stopped in an orderly way; the attempt counts unless it is the last
	Vanish // the worker has not reported anything
)

// Outcome is a worker's report about one job.
type Outcome struct {
	Offset   ids.Offset
	Lease    uint64
	Action   Action
	Duration int64  // of Release, Return and Extend; negative for the queue's default
	Reason   string // of Release and Reject
}

// Report applies all outcomes or, after an error, none. It then returns the index of the outcome that caused the error.
func (l *Ledger) Report(now int64, outcomes []Outcome) (int, error) {
	for i := range outcomes {
		o := &outcomes[i]
		if err := l.check(o.Offset, o.Lease, Leased); err != nil {
			return i, err
		}
		if o.Action == Reject && l.reasonBytes > maxReasonBytes {
			return i, ErrBusy
		}
	}
	for _, o := range outcomes {
		if j := l.jobs[o.Offset]; j != nil && j.State == Leased { // an offset may be repeated
			l.apply(now, j, o)
		}
	}
	return 0, nil
}

func (l *Ledger) check(offset ids.Offset, lease uint64, state State) error {
	switch j := l.jobs[offset]; {
	case j == nil || j.State != state || j.Lease != lease:
		return ErrStale
	case j.pinned:
		return ErrBusy
	}
	return nil
}

func (l *Ledger) apply(now int64, j *job, o Outcome) {
	switch o.Action {
	case Check:
	case Acknowledge:
		l.finish(j, false)
	case Extend:
		if j.Deadline = now + o.Duration; o.Duration < 0 {
			j.Deadline = now + l.Options.LockTimeout
		}
		l.setState(j, Leased, now)
	case Return, Leave:
		if j.Deadline = 0; o.Action == Return || j.Attempts >= l.Options.MaxAttempts {
			j.Attempts--
		}
		if o.Duration > 0 {
			j.Deadline = now + o.Duration
		}
		j.Alone = j.Alone || j.Attempts > 0 && j.Attempts == l.Options.MaxAttempts-1
		if l.setState(j, Waiting, now); j.withdrawn {
			l.withdraw(now, j)
		}
	default:
		l.fail(now, j, o)
	}
}

// fail ends a delivery without success.
func (l *Ledger) fail(now int64, j *job, o Outcome) {
	l.pos.Failures++
	switch {
	case j.withdrawn && o.Action != Reject:
		l.withdraw(now, j)
	case o.Action != Reject && j.Attempts < l.Options.MaxAttempts:
		// A job may have failed only because another job of its batch crashed the worker.
		j.Alone = j.Alone || j.Attempts == l.Options.MaxAttempts-1 || o.Action == Vanish && j.Attempts >= 2
		if j.Deadline = now + o.Duration; o.Duration < 0 {
			j.Deadline = now + l.backoff(j.Attempts)
		}
		l.setReason(j, o.Reason, maxRetryReasonBytes)
		l.setState(j, Waiting, now)
	case l.Options.DeadLetters:
		l.setReason(j, o.Reason, 2*maxReasonBytes)
		l.setState(j, Dead, now)
	default:
		l.finish(j, true)
	}
}

// setReason replaces a job's reason, or only removes it if the ledger's other reasons exceed a number of bytes.
func (l *Ledger) setReason(j *job, reason string, limit int) {
	if l.reasonBytes -= len(j.Reason); l.reasonBytes > limit {
		reason = ""
	}
	j.Reason, l.reasonBytes = reason, l.reasonBytes+len(reason)
}

func (l *Ledger) backoff(attempts uint32) int64 {
	delay := l.Options.Backoff
	for ; attempts > 1 && delay > 0 && delay < l.Options.MaxBackoff; attempts-- {
		delay = min(2*delay, l.Options.MaxBackoff)
	}
	return delay
}

func (l *Ledger) finish(j *job, dead bool) {
	if l.remove(j); dead {
		l.pos.Dead++
	} else {
		l.pos.Acknowledged++
	}
}

// EndLeases applies Return, Leave or Vanish to the jobs of workers that are gone.
func (l *Ledger) EndLeases(now int64, gone func(lease uint64) bool, how Action) {
	o := Outcome{Action: how, Duration: -1, Reason: "the worker disconnected"}
	for _, j := range l.jobs {
		if j.State == Leased && !j.pinned && gone(j.Lease) {
			l.apply(now, j, o)
		}
	}
}

// DeadJobs returns some of the jobs that have yet to be moved to the dead-letter stream. Only the first may exceed maxBytes.
func (l *Ledger) DeadJobs(maxBytes int) (out []Delivery) {
	const overhead = 256 // of a dead letter, in bytes
	if l.rows.next < l.pos.Changed {
		return nil
	}
	for _, j := range l.dead.jobs {
		if maxBytes -= int(j.Bytes) + len(j.Reason) + overhead; maxBytes < 0 && len(out) > 0 {
			break
		}
		out = append(out, j.delivery())
	}
	return out
}

// Pin reserves a leased or dead job for a transaction that finishes it. Nothing else changes the job until Unpin.
func (l *Ledger) Pin(offset ids.Offset, lease uint64, state State) error {
	if err := l.check(offset, lease, state); err != nil {
		return err
	}
	j := l.jobs[offset]
	j.pinned = true
	l.schedule(j, 0)
	return nil
}

// Unpin applies the outcome of that transaction.
func (l *Ledger) Unpin(offset ids.Offset, committed bool) {
	j := l.jobs[offset]
	if j.pinned = false; committed {
		l.finish(j, j.State == Dead)
	} else {
		l.schedule(j, 0)
	}
}
