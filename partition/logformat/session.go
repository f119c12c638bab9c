package logformat

import (
	"encoding/binary"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
)

// KafkaSession is the state of a Kafka producer after one of its batches. Sequence numbers count records from 0 in each producer epoch.
// Clients count them for each topic name, so a rename of the log begins another sequence.
type KafkaSession struct {
	Epoch       int16      // UnknownEpoch: the producer isn't known here
	Renames     uint16     // Header.Renames of its last batch
	Last        int32      // sequence of its last record; -1: none in this epoch
	run         uint32     // records in a row up to last, at most MaxRun: these were appended for sure
	Coordinator int32      // the epoch of the coordinator that wrote its last marker; -1: none has
	Open        bool       // it has a transaction that hasn't ended
	First       ids.Offset // of the open transaction
}

const (
	MaxSequence  = 1<<31 - 1 // Kafka sequence numbers wrap to 0 after it
	MaxRun       = 1 << 30   // half of the sequence numbers; a number that is further back appears to be ahead
	UnknownEpoch = -1        // the epoch of a producer that the log has not seen
	sessionLen   = 2 + 4 + 4 + 4 + 1 + 8
)

var noSession = KafkaSession{Epoch: UnknownEpoch, Last: -1, Coordinator: -1}

// LastSequence returns the sequence number of a Kafka batch's last record.
func (h *Header) LastSequence() int32 { return int32((h.Sequence + uint64(h.Count) - 1) & MaxSequence) }

// numbers reports whether a batch belongs to the session's sequence.
func (s *KafkaSession) numbers(h *Header) bool {
	return h.ProducerEpoch == s.Epoch && h.Renames == s.Renames
}

// Follows reports whether a batch has the next sequence number.
func (s *KafkaSession) Follows(h *Header) bool {
	return s.numbers(h) && h.Sequence == uint64(s.Last+1)&MaxSequence
}

// after returns the session after a batch of the producer.
func (s KafkaSession) after(h *Header) KafkaSession {
	if h.Flags.Has(FlagControl) {
		if s.Epoch != h.ProducerEpoch {
			s.Last, s.run = -1, 0
		}
		s.Epoch, s.Coordinator, s.Open, s.First = h.ProducerEpoch, int32(h.Schema), false, 0
		return s
	}
	if !s.Follows(h) {
		s.run = 0
	}
	s.Epoch, s.Renames, s.Last, s.run = h.ProducerEpoch, h.Renames, h.LastSequence(), min(s.run+min(h.Count, MaxRun), MaxRun)
	switch {
	case h.Flags.Has(FlagBegins):
		s.Open, s.First = true, h.Base
	case !h.Flags.Has(FlagTransactional): // a learner may have missed the marker in a gap
		s.Open, s.First = false, 0
	}
	return s
}

// Appended reports whether an earlier batch is certain to be in the log.
func (s *KafkaSession) Appended(h *Header) bool {
	back := uint64(s.Last) - uint64(h.LastSequence())
	return s.numbers(h) && s.Last >= 0 && back&MaxSequence+uint64(h.Count) <= uint64(s.run)
}

func (s *KafkaSession) append(dst []byte) []byte {
	le := binary.LittleEndian
	dst = le.AppendUint16(dst, uint16(s.Epoch))
	dst = le.AppendUint32(dst, uint32(s.Last))
	dst = le.AppendUint32(dst, s.run)
	dst = le.AppendUint32(dst, uint32(s.Coordinator))
	if s.Open {
		return le.AppendUint64(append(dst, 1), uint64(s.First))
	}
	return le.AppendUint64(append(dst, 0), 0)
}

func (s *KafkaSession) decode(src []byte) error {
	le := binary.LittleEndian
	*s = KafkaSession{
		Epoch: int16(le.Uint16(src)), Renames: s.Renames, Last: int32(le.Uint32(src[2:])), run: le.Uint32(src[6:]), Coordinator: int32(le.Uint32(src[10:])),
		Open: src[14] == 1, First: ids.Offset(le.Uint64(src[15:])),
	}
	if src[14] > 1 || !s.Open && s.First != 0 {
		return fault.New(fault.Corrupted, "a producer's stored transaction state is invalid")
	}
	return nil
}

// KafkaSessions holds the session before the results of a ProducerRecord, and the session after each.
type KafkaSessions [1 + RememberedResults]KafkaSession
