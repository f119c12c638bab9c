package compaction

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

const (
	// copyBatchBytes is about how large the batches of copies are, before compression.
	copyBatchBytes = 256 << 10
	// hushWait is how long appends to the table may be held back for a batch of copies.
	hushWait = 250 * time.Millisecond
	// hushTries is how often it is tried before the pass is broken off.
	hushTries = 20
	// keyCost is what a key costs in memory besides its bytes, about.
	keyCost = 96
)

// compactionPass copies the rows whose last record lies in the front of a table's log.
type compactionPass struct {
	compactor *Compactor
	hd        replica.Handle
	l         *compacted
	front     ids.Offset // where the front ends
	limit     ids.Offset // the front ends here at the latest
	seen      ids.Offset // all records below have been looked at
	tick      ids.Tick   // the highest of what was looked at or copied
	live      map[string]ids.Offset
	keyBytes  int64
	liveBytes int64 // of the copies

	// These describe the whole log, which may be mostly obsolete although its front is not.
	records int64
	sample  rowSample

	forced   bool                  // the pass runs even if most records are live
	verbatim bool                  // each copy equals a record of the same log
	moved    func(key []byte) bool // see catalog.MovedKeys; may be nil

	// uncommitted has the live keys that a transaction has written since. A copy would follow that record, and a Kafka consumer, which
	// reads in the order of offsets, would end with the old row.
	uncommitted map[string]bool
	skipped     bool // a copy was omitted for that reason, so the front must stay

	eraser *columnEraser // nil unless VACUUM FULL has to remove dropped columns

	dec  *formats.Decoder
	rows *record.Delta
	key  []record.Value
	buf  []byte
	keys []byte

	raw      []byte                // the batch that was read last
	pending  []liveRecord          // to be appended next
	pendSize int                   // bytes
	want     map[ids.Offset]string // records of the batch that is being read, to be copied
	bulk     map[uint64]bool       // the committed bulk transactions that the pass has seen
	spans    []span                // transactions that were committed, by their markers
}

// span is where a transaction is in a log.
type span struct{ first, marker ids.Offset }

// spanCost is what a span takes in memory.
const spanCost = 16

// liveRecord is a row's last record.
type liveRecord struct {
	key    string
	offset ids.Offset
	schema uint32
	record struct {
		key, value []byte
		hasKey     bool
	}
}

// run reports whether the front may be removed. It copies nothing if most records of the log are live.
func (p *compactionPass) run(ctx context.Context) (worth bool, err error) {
	if err := p.prepare(); err != nil {
		return false, err
	}
	if p.forced && p.l.vacuum != 0 {
		if p.eraser, err = newColumnEraser(p.l.def); err != nil {
			return false, err
		}
	}
	if err := p.findLive(ctx); err != nil {
		return false, err
	}
	if !p.forced && (p.records == 0 || p.sample.rows() > p.records/2) {
		return false, nil
	}
	return true, p.copyLive(ctx)
}

func (p *compactionPass) prepare() (err error) {
	names := slices.Clone(p.l.def.PrimaryKey)
	if p.dec, err = dataflow.NewDecoder(p.l.def, append(names, "_deleted", "_offset")); err != nil {
		return err
	}
	p.rows = record.NewDelta(p.dec.Schema(), 0)
	p.key = make([]record.Value, len(names))
	p.live, p.uncommitted, p.bulk, p.want = map[string]ids.Offset{}, map[string]bool{}, map[uint64]bool{}, map[ids.Offset]string{}
	return nil
}

// findLive reads the whole log: which keys of the front have their last record there, as far as memory goes.
func (p *compactionPass) findLive(ctx context.Context) error {
	end, full := p.front, false
	err := p.read(ctx, p.l.Local, end, func(b *logformat.Batch, key []byte, gone bool, offset ids.Offset) {
		gone = gone || p.moved != nil && p.moved(key)
		p.records++
		p.sample.add(key, gone)
		if full || gone {
			delete(p.live, string(key))
			return
		}
		if _, ok := p.live[string(key)]; !ok {
			p.keyBytes += int64(len(key)) + keyCost
		}
		p.live[string(key)] = offset
	}, func(b *logformat.Batch) error {
		if !full && p.keyBytes >= p.compactor.cfg.MemoryBytes {
			p.front, full = b.BaseOffset+ids.Offset(b.Count), true
		}
		return nil
	})
	p.seen = end
	p.spareTransactions()
	return err
}

// spareTransactions ends the front before transactions whose marker isn't in it: they count when that comes, and are read then.
func (p *compactionPass) spareTransactions() {
	front := min(p.front, p.limit)
	for _, t := range slices.Backward(p.spans) {
		if t.marker >= front {
			front = min(front, t.first)
		}
	}
	p.front = front
	maps.DeleteFunc(p.live, func(_ string, at ids.Offset) bool { return at >= front }) // what stays needs no copy
}

// read hands the records of a range of the log to fn, and each batch to after. Records that don't decode are no rows.
func (p *compactionPass) read(ctx context.Context, from, to ids.Offset, fn func(b *logformat.Batch, key []byte, gone bool, offset ids.Offset), after func(*logformat.Batch) error) error {
	if from >= to {
		return nil
	}
	p.spans = p.spans[:0]
	one := func(b *logformat.Batch) (bool, error) {
		if err := p.decode(b, fn); err != nil {
			return false, err
		}
		p.tick = max(p.tick, b.Tick)
		if err := after(b); err != nil {
			return false, err
		}
		return true, ctx.Err()
	}
	return p.compactor.reader.Read(logformat.NewCursor(p.hd.ID(), p.l.Stream, from), func(b *logformat.Batch) (bool, error) {
		switch {
		case b.BaseOffset >= to:
			return false, nil
		case b.Bulk() && b.Committed && !p.bulk[b.ProducerID]:
			// No other batch is interleaved with a bulk transaction, so the front may end inside it. It has more keys than one pass can hold.
			p.bulk[b.ProducerID], b.First = true, max(b.First, p.l.Local)
			return p.compactor.reader.ReadTransaction(p.hd.ID(), p.l.Stream, b, one)
		case b.Bulk() && !b.Control && p.bulk[b.ProducerID]:
			return one(b)
		case b.Committed && !b.Bulk(): // the marker of a transaction, whose batches count from here on
			p.spans = append(p.spans, span{b.First, b.BaseOffset})
			p.keyBytes += spanCost
			return p.compactor.reader.ReadTransaction(p.hd.ID(), p.l.Stream, b, one)
		case b.Transactional && !b.Control && !b.Bulk() && b.BaseOffset >= p.l.Stable:
			return true, cmp.Or(p.decode(b, p.noteUncommitted), ctx.Err())
		case b.Control, b.Transactional: // counted at the marker, if at all
			return true, ctx.Err()
		}
		return one(b)
	})
}

// decode passes the key of each row of a batch to fn.
func (p *compactionPass) decode(b *logformat.Batch, fn func(b *logformat.Batch, key []byte, gone bool, offset ids.Offset)) error {
	raw, err := b.Decompressed(p.buf)
	if err != nil {
		return err
	}
	if p.raw = raw; b.Compression != millracev1.Compression_COMPRESSION_NONE {
		p.buf = raw
	}
	p.rows.Reset()
	meta := b.Meta(p.hd.ID())
	if err := p.dec.Decode(raw, meta, p.rows, nil); err != nil {
		return err
	}
	n := len(p.key)
	for i := range p.rows.N {
		for k := range p.key {
			p.key[k] = p.rows.Cols[k].Value(i)
		}
		p.keys = record.AppendKey(p.keys[:0], p.key)
		fn(b, p.keys, p.rows.Cols[n].Bools[i], ids.Offset(p.rows.Cols[n+1].Ints[i]))
	}
	return nil
}

// noteUncommitted receives the records of transactions that may still be open.
func (p *compactionPass) noteUncommitted(_ *logformat.Batch, key []byte, _ bool, _ ids.Offset) {
	if _, ok := p.live[string(key)]; ok {
		p.uncommitted[string(key)] = true
	}
}

// copyLive reads the front again and appends what is live.
func (p *compactionPass) copyLive(ctx context.Context) error {
	err := p.read(ctx, p.l.Local, p.front, func(_ *logformat.Batch, key []byte, _ bool, offset ids.Offset) {
		if at, ok := p.live[string(key)]; ok && at == offset {
			p.want[offset] = string(key)
		}
	}, func(b *logformat.Batch) error {
		if err := p.take(b); err != nil || p.pendSize < copyBatchBytes {
			return err
		}
		return p.flush(ctx)
	})
	if err != nil || len(p.pending) == 0 {
		return err
	}
	return p.flush(ctx)
}

// take keeps the wanted records of the batch that was read last.
func (p *compactionPass) take(b *logformat.Batch) error {
	if len(p.want) == 0 {
		return nil
	}
	defer clear(p.want)
	if b.Kafka {
		it, err := recordbatch.Open(p.raw, nil)
		if err != nil {
			return err
		}
		// The copies are not Kafka batches, so no reader would remove a serializer's envelope from them.
		envelope := formats.NewEnvelope(formats.SchemaAt(p.l.def, b.Schema))
		for it.Next() {
			if value, err := envelope.Open(it.Value); err == nil { // else it is a dead letter, and not wanted
				p.keep(b, b.BaseOffset+ids.Offset(it.OffsetDelta), it.Key, it.Key != nil, value)
			}
		}
		return it.Err()
	}
	raw, err := formats.RestoreJSON(p.raw) // a copy leaves the layout of its batch behind
	if err != nil {
		return err
	}
	it := formats.NewIter(raw)
	for offset := b.BaseOffset; it.Next(); offset++ {
		k, has := it.Key()
		p.keep(b, offset+it.Erased(), k, has, it.Value())
	}
	return it.Err()
}

// keep copies a record if it is wanted.
func (p *compactionPass) keep(b *logformat.Batch, offset ids.Offset, k []byte, has bool, value []byte) {
	key, ok := p.want[offset]
	if !ok {
		return
	}
	l := liveRecord{key: key, offset: offset, schema: b.Schema}
	if p.eraser != nil {
		value, l.schema = p.eraser.rewrite(b, k, has, value)
	}
	l.record.key, l.record.hasKey, l.record.value = bytes.Clone(k), has, bytes.Clone(value)
	p.pending = append(p.pending, l)
	p.pendSize += len(k) + len(l.record.value)
}

// flush appends the copies that are pending, those that are read by one schema at a time.
func (p *compactionPass) flush(ctx context.Context) error {
	all := p.pending
	defer func() { p.pending, p.pendSize = all[:0], 0 }()
	for rest := all; len(rest) > 0; rest = rest[len(p.pending):] {
		n := slices.IndexFunc(rest, func(l liveRecord) bool { return l.schema != rest[0].schema })
		if p.pending = rest; n > 0 {
			p.pending = rest[:n]
		}
		if err := p.flushAlike(ctx); err != nil {
			return err
		}
	}
	return nil
}

// flushAlike appends the pending copies that weren't superseded meanwhile.
func (p *compactionPass) flushAlike(ctx context.Context) error {
	size := int64(p.pendSize + 64*len(p.pending)) // at most
	for range hushTries {
		if err := p.catchUp(ctx); err != nil {
			return err
		}
		err := p.compactor.writer.Reserve(ctx, p.hd, size)
		if fault.KindOf(err) == fault.Exhausted {
			continue // it has waited
		}
		if err != nil {
			return err
		}
		done, err := p.append(ctx, size)
		if done || err != nil {
			return err
		}
	}
	return fault.New(fault.Unavailable, "partition %d: the table's appends did not pause long enough for compaction", p.hd.ID())
}

// committed returns the end of the log, and whether nothing is there that isn't committed.
func (p *compactionPass) committed() (end ids.Offset, all bool, err error) {
	l, err := p.hd.Log(p.l.Stream)
	if err != nil || !l.Primary || l.Term.Epoch != p.l.Term.Epoch || l.Catalog.Streams[l.Stream] == nil {
		return 0, false, fault.New(fault.NotPrimary, "partition %d has moved", l.Partition)
	}
	if l.Version.Erasures != p.l.Version.Erasures { // the pass could miss the tombstone of a row that it has read
		return 0, false, replica.ErrLogChanged
	}
	return l.Committed, l.Next == l.Committed, nil
}

// catchUp looks at the records that have come: the rows of their keys needn't be copied any more.
func (p *compactionPass) catchUp(ctx context.Context) error {
	end, _, err := p.committed()
	if err != nil {
		return err
	}
	err = p.read(ctx, p.seen, end, func(_ *logformat.Batch, key []byte, _ bool, _ ids.Offset) { delete(p.live, string(key)) },
		func(*logformat.Batch) error { return nil })
	p.seen = max(p.seen, end)
	return err
}

// append appends what is pending, for which size bytes were taken from what may be in flight. Appends to the table wait
// meanwhile, so that none can come between the last look at the log and the copies. It tells whether it is done.
func (p *compactionPass) append(ctx context.Context, size int64) (done bool, err error) {
	c := p.compactor
	// The hold makes it likely to succeed, not right: an append that is held too long gets through, and AppendCopies refuses the copies then.
	p.hd.Update(func(r *replica.Replica) { r.Sequencer().PauseAppends(p.l.Stream, c.driver.Now()+hushWait) })
	unhush := func() { p.hd.Update(func(r *replica.Replica) { r.Sequencer().ResumeAppends(c.driver.Now()) }) }
	settled, err := p.awaitCommitted(ctx)
	if err == nil && settled {
		err = p.catchUp(ctx)
	}
	if err == nil {
		_, _, err = p.committed() // an erasure may have begun during that read
	}
	var payload []byte
	var q *replica.Request
	if err == nil && settled {
		q, payload, err = p.request()
	}
	c.writer.Release(p.hd, size-int64(len(payload)))
	if q == nil || err != nil {
		unhush()
		return settled, err
	}
	type answer struct {
		res replica.AppendResult
		err error
	}
	answers := make(chan answer, 1)
	if p.verbatim {
		q.OriginalsFrom = new(p.l.Local)
	}
	q.Done = func(res replica.AppendResult, err error) { answers <- answer{res, err} }
	c.writer.AppendCopies(p.hd, q)
	unhush()
	var a answer
	select {
	case a = <-answers:
	case <-ctx.Done():
		return false, ctx.Err()
	}
	var f *fault.Error
	if errors.As(a.err, &f) && f.GetReason() == replica.ReasonChanged {
		return false, nil
	}
	if a.err == nil {
		p.tick = max(p.tick, a.res.Tick)
		p.liveBytes += int64(len(payload))
		c.counts.copiedRecords.Add(int64(q.Count))
	}
	return true, a.err
}

// awaitCommitted waits until all that came is committed, as long as appends are held back.
func (p *compactionPass) awaitCommitted(ctx context.Context) (bool, error) {
	until := time.Now().Add(hushWait)
	for {
		_, all, err := p.committed()
		if all || err != nil || time.Now().After(until) {
			return all, err
		}
		if err := retry.Pause(ctx, time.Millisecond); err != nil {
			return false, err
		}
	}
}

// request makes the batch of the copies; nil: nothing is left to copy.
func (p *compactionPass) request() (*replica.Request, []byte, error) {
	var b formats.BatchBuilder
	for _, l := range p.pending {
		switch at, ok := p.live[l.key]; {
		case !ok || at != l.offset:
		case p.uncommitted[l.key]:
			p.skipped = true
		default:
			b.Add(l.record.key, l.record.hasKey, l.record.value)
		}
	}
	if b.Count() == 0 {
		return nil, nil, nil
	}
	payload, compression := b.Payload(), millracev1.Compression_COMPRESSION_NONE
	small, err := formats.Compress(nil, payload, millracev1.Compression_COMPRESSION_S2)
	if err != nil {
		return nil, nil, err
	}
	if len(small) < len(payload)-len(payload)/8 {
		payload, compression = small, millracev1.Compression_COMPRESSION_S2
	}
	return &replica.Request{
		Header: logformat.Header{
			Stream: p.l.Stream, Count: uint32(b.Count()), Compression: compression, Uncompressed: uint32(b.Bytes()),
			PayloadLen: uint32(len(payload)), PayloadCRC: formats.Checksum(payload), Schema: p.pending[0].schema,
		},
		Payload: payload, IsCopy: true, ExpectedEnd: p.seen, Width: p.l.width,
	}, payload, nil
}
