package partition

import (
	"bytes"
	"context"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/record/formats"
)

// cleaner takes superseded records out of one log, in place: a batch keeps its offsets and its place in the partition's order.
type cleaner struct {
	h     *Host
	hd    *hosted
	s     ids.StreamID
	start ids.Offset
	load  uint64     // see replica.loadOp
	from  ids.Offset // below, no key has two records
	cleaning
	deletions int
	committed ids.Offset // the end of the log
	unique    ids.Offset // the value of from after this pass

	last    map[string]ids.Offset // record of each key that has one in [from, to)
	aborted []abortedRange
	buf     []byte
	out     recordbatch.Builder
	muts    []mutation
	size    int
	end     ids.Offset // of the last batch in muts
}

type abortedRange struct {
	producer      int64
	first, marker ids.Offset
}

// cleanWriteBytes is about how much is rewritten at once, in bytes.
const cleanWriteBytes = 1 << 20

func (c *cleaner) run(ctx context.Context) error {
	err := c.h.endedFrom(c.hd.r.id, c.s, c.start, func(marker ids.Offset, t *endedTransaction) bool {
		if !t.commits {
			c.aborted = append(c.aborted, abortedRange{kafkaID(t.producer), t.first, marker})
		}
		return t.stable < c.to
	})
	if err != nil {
		return c.h.damaged(c.hd, err)
	}
	if err := c.findLast(ctx); err != nil {
		return err
	}
	c.unique = c.to
	err = c.read(ctx, c.start, func(b *Batch) (bool, error) {
		if b.BaseOffset+ids.Offset(b.Count) >= c.committed { // the last batch supersedes earlier records, but is not rewritten itself
			c.unique = b.BaseOffset
			return false, nil
		}
		if err := c.clean(b); err != nil || c.size < cleanWriteBytes {
			return true, err
		}
		return true, c.flush(ctx)
	})
	if err != nil {
		return err
	}
	return c.flush(ctx)
}

// read hands out the batches from an offset on that end below c.to.
func (c *cleaner) read(ctx context.Context, from ids.Offset, fn func(*Batch) (bool, error)) error {
	if from >= c.to {
		return nil
	}
	return c.h.Read(c.hd.r.id, c.s, from, 0, func(b *Batch) (bool, error) {
		if b.BaseOffset+ids.Offset(b.Count) > c.to || ctx.Err() != nil {
			return false, ctx.Err()
		}
		return fn(b)
	})
}

// findLast finds the last record of each key in what is new since the last pass, as far as there is memory: the rest is for the next pass.
func (c *cleaner) findLast(ctx context.Context) error {
	c.last = map[string]ids.Offset{}
	used := int64(0)
	note := func(key []byte, offset ids.Offset) {
		if _, ok := c.last[string(key)]; !ok {
			used += int64(len(key)) + keyCost
		}
		c.last[string(key)] = offset
	}
	return c.read(ctx, max(c.from, c.start), func(b *Batch) (bool, error) {
		if err := c.keys(b, note); err != nil {
			return false, err
		}
		if used >= c.h.cfg.CompactMemory {
			c.to = b.BaseOffset + ids.Offset(b.Count)
			return false, nil
		}
		return true, nil
	})
}

// keys hands the keys of a batch's records to fn.
func (c *cleaner) keys(b *Batch, fn func([]byte, ids.Offset)) error {
	if b.Control || c.isAborted(b) {
		return nil
	}
	if b.Kafka {
		it, err := recordbatch.Open(b.Payload, &c.buf)
		for err == nil && it.Next() {
			if it.Key != nil {
				fn(it.Key, b.BaseOffset+ids.Offset(it.OffsetDelta))
			}
		}
		if err != nil {
			return err
		}
		return it.Err()
	}
	raw, err := b.Raw(nil)
	if err != nil {
		return err
	}
	it := formats.NewIter(raw)
	for offset := b.BaseOffset; it.Next(); offset++ {
		if key, ok := it.Key(); ok {
			fn(key, offset)
		}
	}
	return it.Err()
}

func (c *cleaner) isAborted(b *Batch) bool {
	if !b.Transactional {
		return false
	}
	for _, a := range c.aborted {
		if a.producer == int64(b.ProducerID) && a.first <= b.BaseOffset && b.BaseOffset < a.marker {
			return true
		}
	}
	return false
}

// clean rewrites a batch if some of its records needn't stay. Batches that our own clients sent can't have gaps, and stay as they are; so do
// records without a key.
func (c *cleaner) clean(b *Batch) error {
	if !b.Kafka || b.Control {
		return nil
	}
	it, err := recordbatch.Open(b.Payload, &c.buf)
	if err != nil {
		return err
	}
	head, aborted := it.Head(), c.isAborted(b)
	if head.Count == 0 {
		return nil
	}
	c.out.Reset(head)
	for it.Next() {
		offset := b.BaseOffset + ids.Offset(it.OffsetDelta)
		last, found := c.last[string(it.Key)]
		switch {
		case aborted, it.Key != nil && found && last > offset:
		case it.Key != nil && it.Value == nil && offset < c.tombstones:
		default:
			if it.Key != nil && it.Value == nil {
				c.deletions++
			}
			c.out.Add(&it.Record)
		}
	}
	if it.Err() != nil || c.out.Count() == int(head.Count) {
		return it.Err()
	}
	if c.out.Count() == 0 {
		head.Attributes -= int16(head.Codec()) // there is nothing to unpack
		c.out.Reset(head)
	}
	body, err := c.out.Body()
	if err != nil {
		return err
	}
	return c.rewrite(b, bytes.Clone(body))
}

// rewrite puts a batch's new body under its header into what is written next.
func (c *cleaner) rewrite(b *Batch, body []byte) error {
	key := logKey(c.hd.r.id, c.s, b.BaseOffset)
	v, closer, err := c.h.store.Get(key)
	if err != nil {
		return err
	}
	var head header
	err = head.decode(v)
	if cerr := closer.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return c.h.damaged(c.hd, err)
	}
	c.h.counts.compactedBytes.Add(int64(head.payloadLen) - int64(len(body)))
	head.flags |= flagCompacted
	head.payloadLen, head.payloadCRC = uint32(len(body)), recordbatch.Checksum(body)
	value := make([]byte, headerLen, headerLen+len(body))
	head.encode(value)
	index := make([]byte, indexLen)
	encodeIndex(index, value, head.lsn) // it is committed, at least up to here
	c.muts = append(c.muts, mutation{key: key, value: append(value, body...)}, mutation{key: indexKey(c.hd.r.id, head.lsn), value: index})
	c.size += len(body) + headerLen + indexLen
	c.end = head.end()
	return nil
}

// flush writes what was rewritten, unless the log has changed or a view reads it by now.
func (c *cleaner) flush(ctx context.Context) error {
	if len(c.muts) == 0 {
		return nil
	}
	done, err := make(chan struct{}), error(errMoved)
	c.h.do(c.hd, func(r *replica) {
		st := r.streams[c.s]
		if r.role != RolePrimary && r.role != RoleFollower || st == nil || st.start != c.start || r.loadOp != c.load || st.committed <= c.end {
			return
		}
		if low, _ := c.h.lowWater(r, c.s); r.role == RolePrimary && low != ^ids.Offset(0) {
			return
		}
		err = nil
		st.rewriteOp = r.write(slices.Concat(c.muts, r.deleteSummaries(c.s), []mutation{r.stateMut()})...) // a restart knows that all this is committed
		r.onDisk(func() { close(done) })
		n := 0
		for n < len(st.recent) && st.recent[n].base < c.end {
			st.recentBytes -= st.recent[n].inMemory()
			n++
		}
		st.recent = slices.Delete(st.recent, 0, n)
	})
	c.muts, c.size = nil, 0
	if err != nil {
		return err
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
