package compaction

import (
	"bytes"
	"context"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/storage"
)

// cleaner takes superseded records out of one log, in place: a batch keeps its offsets and its place in the partition's order.
type cleaner struct {
	compactor *Compactor
	hd        replica.Handle
	s         ids.StreamID
	start     ids.Offset
	version   replica.LogVersion
	from      ids.Offset // below, no key has two records
	replica.Cleaning
	deletions int
	committed ids.Offset // the end of the log
	unique    ids.Offset // the value of from after this pass

	last    map[string]ids.Offset // record of each key that has one in [from, to)
	aborted []abortedRange
	buf     []byte
	out     recordbatch.Builder
	muts    []logformat.Mutation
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
	err := c.compactor.reader.EndedTransactions(c.hd.ID(), c.s, c.start, func(marker ids.Offset, t *logformat.EndedTransaction) bool {
		if !t.Commits {
			c.aborted = append(c.aborted, abortedRange{logformat.KafkaID(t.Producer), t.First, marker})
		}
		return t.Stable < c.To
	})
	if err != nil {
		return c.hd.ReportDamage(err)
	}
	if err := c.findLast(ctx); err != nil {
		return err
	}
	c.unique = c.To
	err = c.read(ctx, c.start, func(b *logformat.Batch) (bool, error) {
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
func (c *cleaner) read(ctx context.Context, from ids.Offset, fn func(*logformat.Batch) (bool, error)) error {
	if from >= c.To {
		return nil
	}
	return c.compactor.reader.Read(logformat.NewCursor(c.hd.ID(), c.s, from), func(b *logformat.Batch) (bool, error) {
		if b.BaseOffset+ids.Offset(b.Count) > c.To || ctx.Err() != nil {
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
	return c.read(ctx, max(c.from, c.start), func(b *logformat.Batch) (bool, error) {
		if err := c.keys(b, note); err != nil {
			return false, err
		}
		if used >= c.compactor.cfg.MemoryBytes {
			c.To = b.BaseOffset + ids.Offset(b.Count)
			return false, nil
		}
		return true, nil
	})
}

// keys hands the keys of a batch's records to fn.
func (c *cleaner) keys(b *logformat.Batch, fn func([]byte, ids.Offset)) error {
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
			fn(key, offset+it.Erased())
		}
	}
	return it.Err()
}

func (c *cleaner) isAborted(b *logformat.Batch) bool {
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
func (c *cleaner) clean(b *logformat.Batch) error {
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
		case it.Key != nil && it.Value == nil && offset < c.Tombstones:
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
func (c *cleaner) rewrite(b *logformat.Batch, body []byte) error {
	key := storage.LogKey(c.hd.ID(), c.s, b.BaseOffset)
	v, closer, err := c.compactor.store.Get(key)
	if err != nil {
		return err
	}
	var head logformat.Header
	err = head.Decode(v)
	if cerr := closer.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return c.hd.ReportDamage(logformat.DamageAt(c.s, b.BaseOffset, err))
	}
	c.compactor.counts.compactedBytes.Add(int64(head.PayloadLen) - int64(len(body)))
	head.Flags, head.Form = head.Flags|logformat.FlagCompacted, logformat.Original
	head.PayloadLen, head.PayloadCRC = uint32(len(body)), recordbatch.Checksum(body)
	value := make([]byte, logformat.HeaderLen, logformat.HeaderLen+len(body))
	head.Encode(value)
	index := make([]byte, logformat.IndexLen)
	logformat.EncodeIndex(index, value, head.LSN) // it is committed, at least up to here
	c.muts = append(c.muts, logformat.Mutation{Key: key, Value: append(value, body...)}, logformat.Mutation{Key: logformat.IndexKey(c.hd.ID(), head.LSN), Value: index})
	c.size += len(body) + logformat.HeaderLen + logformat.IndexLen
	c.end = head.End()
	return nil
}

// flush writes what was rewritten, unless the log has changed or a view reads it by now.
func (c *cleaner) flush(ctx context.Context) error {
	if len(c.muts) == 0 {
		return nil
	}
	done, err := make(chan struct{}), error(replica.ErrLogChanged)
	c.hd.Update(func(r *replica.Replica) {
		if low := c.compactor.writer.LowWater(r.ID(), c.s); r.Role() == replica.RolePrimary && low != ^ids.Offset(0) {
			return
		}
		if r.Rewriter().Rewrite(c.s, c.version, c.start, c.end, c.muts) {
			err = nil
			r.OnDurable(func() { close(done) })
		}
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
