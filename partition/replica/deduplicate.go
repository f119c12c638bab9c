package replica

import (
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/partition/logformat"
)

// admitSequence checks an idempotent producer's sequence number, and copies its record into e. It reports whether the batch is to be
// appended. Otherwise the batch has been answered, or is waiting for its answer.
func (sq *Sequencer) admitSequence(now time.Duration, q *Request, e *entry) bool {
	rec, err := sq.log.producers.get(logformat.ProducerKey{Stream: q.Stream, ID: q.Producer})
	if err != nil {
		sq.refuse(q, err)
		return false
	}
	switch {
	case q.Kafka:
		return sq.admitKafka(now, q, e, rec)
	case rec == nil && q.Sequence != 1:
		sq.rejectConfirmed(now, q, fault.New(fault.Conflict, "partition %d: new producer %d started with sequence %d; start with sequence 1",
			sq.log.id, q.Producer, q.Sequence).WithReason("UNKNOWN_PRODUCER"))
		return false
	case rec == nil:
		return true
	case q.Sequence > rec.Last+1 || q.Sequence == 0:
		sq.rejectConfirmed(now, q, fault.New(fault.Conflict, "partition %d expects sequence %d from producer %d, not %d; send the missing batches first",
			sq.log.id, rec.Last+1, q.Producer, q.Sequence).WithReason("OUT_OF_SEQUENCE"))
		return false
	case q.Sequence <= rec.Last:
		sq.answerDuplicate(now, q, rec)
		return false
	case rec.Full(sq.log.commit):
		sq.refuse(q, fault.New(fault.Exhausted, "partition %d: %d batches of producer %d are waiting to be committed; retry",
			sq.log.id, rec.Len, q.Producer).WithRetryAfter(10*time.Millisecond))
		return false
	}
	e.ProducerRecord = *rec
	return true
}

// answerDuplicate answers a batch that the log has already.
func (sq *Sequencer) answerDuplicate(now time.Duration, q *Request, rec *logformat.ProducerRecord) {
	res, ok := rec.Find(q.Sequence)
	if !ok {
		sq.rejectConfirmed(now, q, fault.New(fault.Conflict, "partition %d already appended sequence %d of producer %d, but keeps the results of only the last %d batches",
			sq.log.id, q.Sequence, q.Producer, rec.Len).WithReason("DUPLICATE_SEQUENCE"))
		return
	}
	sq.answerLike(q, res)
}

// answerLike gives a duplicate the result of its original, once that is committed.
func (sq *Sequencer) answerLike(q *Request, res logformat.ProducerResult) {
	sq.fx.Freed += int64(len(q.Payload))
	if e := sq.log.tail.at(res.LSN); res.LSN > sq.log.commit && e != nil {
		e.wait(waiter{q.Done, true})
		return
	}
	sq.fx.Done = append(sq.fx.Done, Completion{Done: q.Done, Result: AppendResult{
		BaseOffset: res.Base, Count: res.Count, Tick: res.Tick, Duplicate: true,
	}})
}

// unconfirmedRejection is an append whose rejection waits until the in-sync replicas have answered a probe.
type unconfirmedRejection struct {
	q        *Request
	barrier  uint64
	deadline time.Duration
}

// rejectConfirmed rejects a batch because of its producer's record, once all in-sync replicas have confirmed that they still follow this primary.
// A deposed primary may lack batches that its successor has acknowledged. Its rejection would make the producer start over and append duplicates.
func (sq *Sequencer) rejectConfirmed(now time.Duration, q *Request, err error) {
	if q.sure {
		sq.refuse(q, err)
		return
	}
	if len(sq.unconfirmed) >= maxHeld {
		sq.refuse(q, fault.New(fault.Exhausted, "partition %d: %d rejected appends are waiting for a response; retry", sq.log.id, len(sq.unconfirmed)).
			WithRetryAfter(20*time.Millisecond))
		return
	}
	sq.unconfirmed = append(sq.unconfirmed, unconfirmedRejection{q, sq.peers.requestConfirmation(), now + sq.opt.HoldWait})
	sq.retryConfirmed(now) // there may be no other in-sync replica
}

// retryConfirmed submits the appends again whose rejection has been confirmed. The batches that they lacked may have arrived meanwhile.
func (sq *Sequencer) retryConfirmed(now time.Duration) {
	if len(sq.unconfirmed) == 0 || !sq.peers.established {
		return
	}
	sure := sq.peers.confirmedProbe()
	n := 0
	for n < len(sq.unconfirmed) && sq.unconfirmed[n].barrier <= sure {
		n++
	}
	ready := sq.unconfirmed[:n]
	if sq.unconfirmed = sq.unconfirmed[n:]; len(sq.unconfirmed) == 0 {
		sq.unconfirmed = nil
	}
	for _, v := range ready {
		v.q.sure = true
		sq.Append(now, v.q)
	}
}
