package partition

import (
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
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
	sequence uint64
	wall     int64
}

// miss notes a batch that was refused.
func (r *replica) miss(stream ids.StreamID, h *header, wall int64) {
	if !h.kafka || !h.idempotent() || h.flags.has(flagControl) {
		return
	}
	key := producerKey{stream, h.producer}
	if had, ok := r.missed[key]; ok && had.epoch == h.epoch && had.before(h) && wall-had.wall < missedFor.Microseconds() {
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
		r.missed = map[producerKey]missedBatch{}
	}
	r.missed[key] = missedBatch{h.epoch, h.sequence, wall}
}

// before tells whether a batch of the same epoch comes later.
func (m *missedBatch) before(h *header) bool {
	ahead := (h.sequence - m.sequence) & maxSequence
	return ahead > 0 && ahead < maxRun
}

// behindMissed tells whether a batch of a producer that the log doesn't know has to wait for one that was refused. If not, the producer begins with it.
func (r *replica) behindMissed(q *appendReq) bool {
	key := producerKey{q.stream, q.producer}
	m, ok := r.missed[key]
	if ok && m.epoch == q.epoch && m.before(&q.header) && q.wall-m.wall < missedFor.Microseconds() {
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
