package replica

import (
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

const (
	// maxMissed bounds the producers in rejectedBatches.
	maxMissed = 4096
	// missedFor is how long a batch is remembered. Clients resend it at once, and give up after two minutes.
	missedFor = 3 * time.Minute
)

// rejectedBatches remembers the first batch of each Kafka producer that was rejected with a retryable error. A producer that the log does not know may
// begin at any sequence number. Its next pipelined batch would therefore be accepted as its first, and the rejected one would be out of order forever.
type rejectedBatches struct {
	byProducer map[logformat.ProducerKey]missedBatch
}

// missedBatch identifies a batch that its client will send again.
type missedBatch struct {
	epoch    int16
	renames  uint16
	sequence uint64
	wall     int64
}

// add is Sequencer.NoteRejected.
func (rb *rejectedBatches) add(stream ids.StreamID, h *logformat.Header, wall int64) {
	if !h.HasKafkaSequence() {
		return
	}
	key := logformat.ProducerKey{Stream: stream, ID: h.Producer}
	if had, ok := rb.byProducer[key]; ok && had.epoch == h.ProducerEpoch && had.before(h) && wall-had.wall < missedFor.Microseconds() {
		return // that one comes first
	}
	if len(rb.byProducer) >= maxMissed {
		for k, m := range rb.byProducer {
			if wall-m.wall >= missedFor.Microseconds() {
				delete(rb.byProducer, k)
			}
		}
		if len(rb.byProducer) >= maxMissed {
			return
		}
	}
	if rb.byProducer == nil {
		rb.byProducer = map[logformat.ProducerKey]missedBatch{}
	}
	rb.byProducer[key] = missedBatch{h.ProducerEpoch, h.Renames, h.Sequence, wall}
}

// before reports whether m precedes a batch of the same epoch.
func (m *missedBatch) before(h *logformat.Header) bool {
	ahead := (h.Sequence - m.sequence) & logformat.MaxSequence
	return h.Renames == m.renames && ahead > 0 && ahead < logformat.MaxRun
}

// precedes reports whether a rejected batch must be appended before q, whose producer is unknown to the log. Otherwise it forgets the producer.
func (rb *rejectedBatches) precedes(q *Request) bool {
	key := logformat.ProducerKey{Stream: q.Stream, ID: q.Producer}
	m, ok := rb.byProducer[key]
	if ok && m.epoch == q.ProducerEpoch && m.before(&q.Header) && q.ArrivalMicros-m.wall < missedFor.Microseconds() {
		return true
	}
	delete(rb.byProducer, key)
	return false
}

// comesAgain reports whether clients resend a batch after an error.
func comesAgain(err error) bool {
	switch fault.KindOf(err) {
	case fault.Exhausted, fault.Unavailable, fault.NotPrimary, fault.Stale:
		return true
	}
	return false
}
