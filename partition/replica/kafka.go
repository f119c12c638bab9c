package replica

import (
	"bytes"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/logformat"
)

// UseRecordBatch gives q the header for its payload, which is the body of a record batch without a producer. The body of a transaction's batch must name
// the transaction as its producer, so that Kafka consumers can skip it if it is aborted.
func (q *Request) UseRecordBatch(transaction uint64) error {
	head, err := logformat.KafkaHeader(q.Payload)
	if err != nil {
		return err
	}
	if head.Producer != 0 {
		return fault.New(fault.Invalid, "a record batch written by the cluster must not have a producer ID")
	}
	head.Stream, head.PayloadLen, head.PayloadCRC = q.Stream, q.PayloadLen, q.PayloadCRC
	if transaction != 0 {
		q.Payload = bytes.Clone(q.Payload) // the caller may send the same batch in another transaction
		recordbatch.SetTransactional(q.Payload, int64(transaction&^logformat.KafkaProducerBit))
		head.PayloadCRC = recordbatch.Checksum(q.Payload)
	}
	q.Header = head
	return nil
}

// admitKafka is admitSequence for a Kafka producer. It also checks the producer's epoch, and marks in e whether the batch begins or ends a transaction.
func (sq *Sequencer) admitKafka(now time.Duration, q *Request, e *entry, rec *logformat.ProducerRecord) bool {
	s, id := rec.Session(), logformat.KafkaID(q.Producer)
	refuse := func(reason, format string, args ...any) bool {
		sq.rejectConfirmed(now, q, fault.New(fault.Conflict, "partition %d, producer %d: "+format, append([]any{sq.log.id, id}, args...)...).WithReason(reason))
		return false
	}
	control := q.Flags.Has(logformat.FlagControl)
	// The first batch of a sequence may have any number.
	first := !control && (s.Epoch == logformat.UnknownEpoch || q.Renames != s.Renames)
	// Duplicates are detected first. They get the original result, even if the producer has a newer epoch or an open transaction since.
	if s.Epoch != logformat.UnknownEpoch && !control {
		if res, ok := rec.FindKafka(&q.Header); ok {
			sq.answerLike(q, res)
			return false
		}
	}
	switch {
	case q.ProducerEpoch < s.Epoch:
		return refuse(ReasonProducerEpoch, "epoch %d has been fenced by epoch %d", q.ProducerEpoch, s.Epoch)
	case control && int32(e.Schema) < s.Coordinator:
		return refuse(ReasonOldCoordinator, "a marker of coordinator epoch %d came after one of epoch %d", int32(e.Schema), s.Coordinator)
	case control || first || s.Follows(&q.Header):
	case q.ProducerEpoch > s.Epoch && q.Sequence == 0:
	case q.ProducerEpoch > s.Epoch:
		return refuse(ReasonOutOfOrder, "epoch %d begins with sequence %d, not 0", q.ProducerEpoch, q.Sequence)
	case s.Appended(&q.Header):
		return refuse(ReasonDuplicate, "sequence %d was already appended; results are kept for only the last %d batches", q.Sequence, logformat.RememberedResults)
	default:
		return refuse(ReasonOutOfOrder, "received sequence %d after %d; send the missing batches first", q.Sequence, s.Last)
	}
	if s.Open && !q.Flags.Has(logformat.FlagTransactional) {
		return refuse(ReasonNotInTxn, "received a non-transactional batch while a transaction is open at offset %d", s.First)
	}
	// Retryable rejections follow the permanent ones, so that a client does not resend a batch that can never succeed.
	if first && q.Renames != uint16(sq.log.cat.Streams[q.Stream].Renames) { // a late batch for a former name would end the sequence of the current one
		sq.refuse(q, fault.New(fault.Unavailable, "partition %d: stream %d has just been renamed; retry", sq.log.id, q.Stream).WithRetryAfter(10*time.Millisecond))
		return false
	}
	if first && sq.rejected.precedes(q) {
		sq.refuse(q, fault.New(fault.Exhausted, "partition %d: a batch of producer %d before sequence %d was rejected; resend that batch first", sq.log.id, id, q.Sequence).
			WithRetryAfter(10*time.Millisecond))
		return false
	}
	if rec.Full(sq.log.commit) {
		sq.refuse(q, fault.New(fault.Exhausted, "partition %d: %d batches of producer %d are waiting to be committed; retry", sq.log.id, rec.Len, id).
			WithRetryAfter(10*time.Millisecond))
		return false
	}
	begins := q.Flags.Has(logformat.FlagTransactional) && !control && !s.Open
	if st := sq.log.streams[q.Stream]; begins && st != nil && len(st.open) >= maxOpenTransactions {
		sq.refuse(q, fault.New(fault.Exhausted, "partition %d: %d transactions are open in stream %d; retry when some have ended", sq.log.id, len(st.open), q.Stream).
			WithRetryAfter(100*time.Millisecond))
		return false
	}
	switch {
	case begins:
		e.Flags |= logformat.FlagBegins
	case control && s.Open:
		e.Sequence = uint64(e.Base - s.First)
	}
	if rec != nil {
		e.ProducerRecord = *rec
	}
	return true
}
