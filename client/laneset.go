package client

import (
	"math/rand/v2"
	"sync/atomic"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

// ReasonStaleWidth is the reason with which a batch is refused if its stream or table no longer has the number of partitions in Batch.Width. Such a
// batch is not in the stream. A Producer places its records again by itself.
const ReasonStaleWidth = "STALE_WIDTH"

// laneSet has one lane for each partition. It is replaced when the stream is widened.
type laneSet struct {
	stream  uint64 // ID
	lanes   []*lane
	epochs  []atomic.Uint64 // of each partition, as the routes report
	sticky  atomic.Uint32   // the lane for records without a key
	quantum int             // bytes of the budget that a lane takes at once
}

func (p *Producer) lanes() []*lane { return p.set.Load().lanes }

// newLanes returns empty lanes for a stream, and stores their routes.
func (p *Producer) newLanes(d *millracev1.DescribeStreamResponse) *laneSet {
	n := len(d.Routes)
	// The lanes hold at most an eighth of the budget unused.
	set := &laneSet{stream: d.Stream.GetId(), epochs: make([]atomic.Uint64, n), quantum: min(max(p.opts.bufferBytes/(8*n), 512), 16<<10)}
	set.sticky.Store(rand.Uint32N(uint32(n)))
	p.mu.Lock()
	defer p.mu.Unlock()
	p.routes = append(p.routes, make([]string, max(0, n-len(p.routes)))...)
	for i, r := range d.Routes {
		set.epochs[i].Store(r.Epoch)
		p.routes[i] = p.c.route(r)
		set.lanes = append(set.lanes, &lane{p: p, set: set, id: uint32(i), producer: newProducerID(), next: 1})
	}
	return set
}

// adoptWidth moves the buffered records to new lanes if the stream has another width. It does nothing while a batch may still be appended, because
// moving that one would duplicate it. Every such batch is soon acknowledged or refused, and a refusal leads to another call.
func (p *Producer) adoptWidth(d *millracev1.DescribeStreamResponse) {
	p.replacing.Lock()
	defer p.replacing.Unlock()
	old := p.set.Load()
	// A node that lags may report fewer partitions for the same stream.
	if n := len(d.Routes); n == len(old.lanes) || n == 0 || n < len(old.lanes) && d.Stream.GetId() <= old.stream || p.ctx.Err() != nil {
		return
	}
	settled := true
	for _, l := range old.lanes {
		l.mu.Lock()
		defer l.mu.Unlock()
		settled = settled && l.settled()
	}
	if !settled {
		return
	}
	payloads, ok := p.unsent(old)
	if !ok {
		return // the batches time out
	}
	set := p.newLanes(d)
	for _, l := range old.lanes {
		for _, b := range l.retire() {
			p.replace(set, b, payloads[b])
			p.finished(nil)
		}
	}
	for _, l := range set.lanes {
		l.mu.Lock()
		l.closed = old.lanes[0].closed
		l.mu.Unlock()
	}
	// Only now may Send add to the new lanes, behind the records that have moved.
	p.set.Store(set)
}

// settled reports whether none of the lane's batches is in the stream or ever will be, and all earlier ones have been reported. The partition
// accepts no batch before the first one.
func (l *lane) settled() bool {
	return !l.delivering && len(l.finished) == 0 && (len(l.queue) == 0 || l.queue[0].stale)
}

// unsent seals the open batches of locked lanes, and returns the uncompressed records of all their batches.
func (p *Producer) unsent(set *laneSet) (payloads map[*batch][]byte, ok bool) {
	payloads = map[*batch][]byte{}
	var scratch []byte
	for _, l := range set.lanes {
		l.seal()
		for _, b := range l.queue {
			err := b.prepare(p.opts.compression, &p.recordMemory, &scratch) // a compressor may be working on it
			if err == nil {
				payloads[b], err = formats.Decompress(nil, b.payload, b.compression, b.rawBytes)
			}
			if err != nil {
				return nil, false
			}
		}
	}
	return payloads, true
}

// retire empties a settled lane, and returns its batches.
func (l *lane) retire() []*batch {
	batches := l.queue
	for _, b := range batches {
		b.done = true // late answers are ignored
	}
	l.retired, l.queue, l.done = true, nil, l.done+uint64(len(batches))
	l.restart()
	l.resume()
	l.returnCredit()
	return batches
}

// replace adds the records of a batch to the lanes of set, together with their share of the budget.
func (p *Producer) replace(set *laneSet, b *batch, payload []byte) {
	tags, late := b.tags, b.lateTags
	for i, it := 0, formats.NewIter(payload); it.Next(); i++ {
		key, hasKey := it.Key()
		if hasKey && key == nil {
			key = []byte{}
		}
		var done func(Ack, error)
		if i < len(b.callbacks) {
			done = b.callbacks[i]
		}
		tag, tagged := uint64(0), len(tags) > len(late) || len(late) > 0 && late[0] == i
		if tagged {
			if len(tags) == len(late) {
				late = late[1:]
			}
			tag, tags = tags[0], tags[1:]
		}
		l, _ := p.laneOf(set, key, it.Value())
		size := len(key) + len(it.Value()) + recordOverhead
		l.mu.Lock()
		l.credit += size
		l.add(key, hasKey, it.Value(), size, done, tag, tagged)
		l.mu.Unlock()
	}
}
