package replica

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
)

// simEnding is the transaction of a Kafka producer that ends with one of this cluster's own. Its coordinator has decided that it commits: if what prepares the partition comes to nothing,
// another one does.
type simEnding struct {
	producer int64
	streams  []ids.StreamID
	written  map[ids.StreamID]bool
	tick     ids.Tick // with which its markers must be stamped
	marked   map[ids.StreamID]bool
	told     map[ids.StreamID]bool // its marker there was acknowledged
}

func (e *simEnding) key() uint64 { return uint64(e.producer) | logformat.KafkaProducerBit }

// newEnding makes a transaction end one of a producer, in one or both streams.
func (c *simCommits) newEnding(x *simCommit) {
	x.ending = &simEnding{producer: int64(5000 + c.quota), written: map[ids.StreamID]bool{}, marked: map[ids.StreamID]bool{}, told: map[ids.StreamID]bool{}}
	x.ending.streams = [][]ids.StreamID{{1}, {2}, {1, 2}}[c.rng.IntN(3)]
	x.batches = []ids.StreamID{simClaimsLog}
}

// again prepares the partition anew for a producer's transaction.
func (c *simCommits) again(e *simEnding) {
	c.tries++
	c.all = append(c.all, &simCommit{id: uint64(100_000 + c.tries), marked: map[ids.StreamID]bool{}, batches: []ids.StreamID{simClaimsLog}, ending: e})
}

func kafkaRequest(stream ids.StreamID, body []byte, done func(AppendResult, error)) *Request {
	h, err := logformat.KafkaHeader(body)
	if err != nil {
		panic(err)
	}
	h.Stream, h.PayloadLen, h.PayloadCRC = stream, uint32(len(body)), recordbatch.Checksum(body)
	return &Request{Header: h, Payload: body, Done: done}
}

// write sends the producer's next record, until it is acknowledged.
func (e *simEnding) write(c *simCommits, n *simNode) {
	if !n.up || n.r == nil {
		return
	}
	s := e.streams[slices.IndexFunc(e.streams, func(s ids.StreamID) bool { return !e.written[s] })]
	n.r.Sequencer().Append(c.s.now, kafkaRequest(s, batchtest.Kafka(e.producer, 0, 0, batchtest.Transactional, fmt.Sprintf("producer %d/%d", e.producer, s)), func(_ AppendResult, err error) {
		if err == nil {
			e.written[s] = true
		}
	}))
	n.drain()
}

// markers returns what ends the producer's transaction.
func (e *simEnding) markers() (out []*Request) {
	for _, s := range e.streams {
		out = append(out, kafkaRequest(s, recordbatch.Marker(e.producer, 0, true, 1, 1000), func(_ AppendResult, err error) {
			if err == nil {
				e.told[s] = true
			}
		}))
	}
	return out
}

// noteEnding: the marker that ends a producer's transaction is stamped with the tick that was decided.
func (c *simCommits) noteEnding(h *logformat.Header) {
	if !h.Kafka || !h.Flags.Has(logformat.FlagControl) || h.TransactionStart() == h.Base {
		return
	}
	for _, x := range c.all {
		if e := x.ending; e != nil && e.key() == h.Producer {
			if e.marked[h.Stream] = true; e.tick != h.Tick {
				c.s.violated("one-tick", "the transaction of producer %d ends at tick %d in stream %d, decided was %d", e.producer, h.Tick, h.Stream, e.tick)
			}
			return
		}
	}
}

// checkClosing: when a tick closes, what counts from there on is there as a whole.
func (e *simEnding) checkClosing(c *simCommits, n *simNode, t ids.Tick) {
	if e == nil || e.tick == 0 || e.tick > t {
		return
	}
	for _, s := range e.streams {
		if !e.marked[s] {
			c.s.violated("one-tick", "%s closes tick %d without the transaction of producer %d in stream %d, which counts from %d on", n.id, t, e.producer, s, e.tick)
		}
	}
}
