package replica

import (
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

const (
	// maxMissed bounds the producers that are remembered for a batch that was refused.
	maxMissed = 4096
	// missedFor is how long: clients send again at once, and give up after two minutes.
	missedFor = 3 * time.Minute
)

// missedBatch is a batch of a Kafka producer that was refused for now, though the client will send it again. Others may be on their way behind it.
// While the log doesn't know the producer, which may begin anywhere, the next one would be taken for its first, and the one that was refused would be
// out of order for good.
type missedBatch struct {
	epoch    int16
	renames  uint16
	sequence uint64
	wall     int64
}

// NoteRejected records that a Kafka producer's batch was rejected with a retryable error, so that its later batches do not overtake it. wall is in Unix
// microseconds.
func (r *Replica) NoteRejected(stream ids.StreamID, h *logformat.Header, wall int64) {
	if !h.HasKafkaSequence() {
		return
	}
	key := logformat.ProducerKey{Stream: stream, ID: h.Producer}
	if had, ok := r.missed[key]; ok && had.epoch == h.ProducerEpoch && had.before(h) && wall-had.wall < missedFor.Microseconds() {
		return // that one comes first
	}
	if len(r.missed) >= maxMissed {
		for k, m := range r.missed {
			if wall-m.wall >= missedFor.Microseconds() {
				delete(r.missed, k)
			}
		}
		if len(r.missed) >= maxMissed {
			return
		}
	}
	if r.missed == nil {
		r.missed = map[logformat.ProducerKey]missedBatch{}
	}
	r.missed[key] = missedBatch{h.ProducerEpoch, h.Renames, h.Sequence, wall}
}

// before tells whether a batch of the same epoch comes later.
func (m *missedBatch) before(h *logformat.Header) bool {
	ahead := (h.Sequence - m.sequence) & logformat.MaxSequence
	return h.Renames == m.renames && ahead > 0 && ahead < logformat.MaxRun
}

// behindMissed tells whether a batch of a producer that the log doesn't know has to wait for one that was refused. If not, the producer begins with it.
func (r *Replica) behindMissed(q *Request) bool {
	key := logformat.ProducerKey{Stream: q.Stream, ID: q.Producer}
	m, ok := r.missed[key]
	if ok && m.epoch == q.ProducerEpoch && m.before(&q.Header) && q.ArrivalMicros-m.wall < missedFor.Microseconds() {
		return true
	}
	delete(r.missed, key)
	return false
}

// comesAgain tells whether clients send a batch again after an error.
func comesAgain(err error) bool {
	switch fault.KindOf(err) {
	case fault.Exhausted, fault.Unavailable, fault.NotPrimary, fault.Stale:
		return true
	}
	return false
}
