package replica

import (
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
)

// simKafka makes a simProducer one of Kafka's: idempotent, and often in a transaction, which ends when all of it was acknowledged. The last
// batch of some transactions comes with a new epoch, as when a coordinator fences a producer.
type simKafka struct {
	epoch    int16
	sequence int32 // of its next record
	open     bool
	ending   uint64 // the marker that is under way
	bodies   map[uint64][]byte
}

// prepare makes the producer's next batch, unless it has to wait for an answer.
func (k *simKafka) prepare(s *sim, p *simProducer) bool {
	if k.ending != 0 && slices.Contains(p.pending, k.ending) || p.next == 2 && len(p.pending) > 0 {
		return false // where it isn't known it may begin anywhere: its first batch goes alone
	}
	value := fmt.Sprintf("%d/%d", p.id, p.next)
	if k.open && len(p.pending) == 0 && s.chance(40) {
		commit := s.chance(50)
		if !commit && s.chance(50) {
			k.epoch, k.sequence = k.epoch+1, 0
		}
		k.open, k.ending = false, p.next
		k.bodies[p.next] = recordbatch.Marker(int64(p.id), k.epoch, commit, 1, int64(p.next))
		return true
	}
	attributes := int16(0)
	if k.open = k.open || len(p.pending) == 0 && s.chance(50); k.open {
		attributes = batchtest.Transactional
	}
	values := slices.Repeat([]string{value}, 1+s.rng.IntN(3))
	k.bodies[p.next] = batchtest.Kafka(int64(p.id), k.epoch, k.sequence, attributes, values...)
	k.sequence += int32(len(values))
	return true
}

// request returns the append of the producer's n-th batch.
func (p *simProducer) request(seq uint64) *Request {
	if p.kafka == nil {
		b := batchtest.Native(p.id, seq, fmt.Sprintf("%d/%d", p.id, seq))
		return &Request{Header: logformat.Header{
			Stream: p.stream, Count: 1, Producer: p.id, Sequence: seq, Uncompressed: b.UncompressedBytes, PayloadLen: uint32(len(b.Payload)), PayloadCRC: b.Crc32C,
		}, Payload: b.Payload}
	}
	body := p.kafka.bodies[seq]
	h, err := logformat.KafkaHeader(body)
	if err != nil {
		panic(err)
	}
	h.Stream, h.PayloadLen, h.PayloadCRC = p.stream, uint32(len(body)), recordbatch.Checksum(body)
	return &Request{Header: h, Payload: body}
}

// simLedger is what the committed batches say of transactions.
type simLedger struct {
	open   map[[2]uint64]ids.Offset // by stream and producer: where it began
	stable map[logformat.LSN]map[ids.StreamID]ids.Offset
	ended  map[string]logformat.EndedTransaction // by key
}

func newLedger() *simLedger {
	return &simLedger{map[[2]uint64]ids.Offset{}, map[logformat.LSN]map[ids.StreamID]ids.Offset{0: {}}, map[string]logformat.EndedTransaction{}}
}

// note adds the batch that was committed after all others.
func (l *simLedger) note(s *sim, h *logformat.Header) {
	l.stable[h.LSN] = l.stable[h.LSN-1]
	key := [2]uint64{uint64(h.Stream), h.Producer}
	first, open := l.open[key]
	switch {
	case h.Flags.Has(logformat.FlagControl):
		if !open {
			first = h.Base
		}
		if h.TransactionStart() != first {
			s.violated("stable", "the marker at %d of stream %d ends a transaction from %d, which began at %d", h.Base, h.Stream, h.TransactionStart(), first)
		}
		if delete(l.open, key); open {
			l.ended[string(logformat.EndedKey(0, h.Stream, h.Base))] = logformat.EndedTransaction{Producer: h.Producer, First: first, Commits: h.Flags.Has(logformat.FlagCommits)}
		}
	case h.Flags.Has(logformat.FlagTransactional) && !open:
		l.open[key] = h.Base
	default:
		return
	}
	stable := map[ids.StreamID]ids.Offset{}
	for k, first := range l.open {
		stream := ids.StreamID(k[0])
		if old, ok := stable[stream]; !ok || first < old {
			stable[stream] = first
		}
	}
	l.stable[h.LSN] = stable
}

// checkStable: no member in sync takes for stable what an open transaction has, nor less than is.
func (s *sim) checkStable(n *simNode) {
	r := n.r
	if r.member.role != RolePrimary && r.member.role != RoleFollower || r.log.commit > s.top {
		return
	}
	for stream, st := range r.log.streams {
		want, open := s.ledger.stable[r.log.commit][stream]
		if !open || want > st.committed {
			want = st.committed
		}
		if got := st.stable(); got != want && want >= st.start {
			s.violated("stable", "%s, stream %d: the last stable offset is %d, not %d, at commit %d", n.id, stream, got, want, r.log.commit)
		}
	}
}

// checkEnded: all members have the same to say of the transactions that ended.
func (s *sim) checkEnded(n *simNode) {
	want := maps.Clone(s.ledger.ended)
	for key := range want {
		stream, marker, _ := logformat.ParsePairKey([]byte(key), logformat.KeyEnded)
		if st := n.r.log.streams[stream]; st != nil && ids.Offset(marker) < st.start {
			delete(want, key)
		}
	}
	for key, v := range n.disk {
		if _, _, ok := logformat.ParsePairKey([]byte(key), logformat.KeyEnded); !ok {
			continue
		}
		var t logformat.EndedTransaction
		if err := t.Decode(v); err != nil {
			s.violated("aborted", "%s: %v", n.id, err)
		}
		t.Stable = 0
		if want[key] != t {
			s.violated("aborted", "%s says %+v of the transaction that ended with %x, committed is %+v", n.id, t, key, want[key])
		}
		delete(want, key)
	}
	if len(want) > 0 {
		s.violated("aborted", "%s knows nothing of %d transactions", n.id, len(want))
	}
}
