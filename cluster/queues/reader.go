package queues

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
)

// reader reads the records of a shard. One goroutine uses it at a time; see shard.withReader.
type reader struct {
	*shard
	queue *queue

	start, limit ids.Offset // the part of the log that may be indexed
	redriveTick  uint64
	redriveEnd   ids.Offset
	stride       int  // the records of the next admission; it grows while admissions give too few available jobs
	followed     bool // this fill has learned the end of the view's changes
	erasures     erasures

	// These are set only for the stream of an ordered queue.
	topic     ring.Topic
	scattered bool // see ledger.Position
	passed    ids.Tick
	barriers  []barrier // those after passed

	cached     *batch // the last one that was read
	cachedUsed bool

	stream    *streamv1.Stream // for which the following fields were made
	times     *Decoder
	keyOf     func(value []byte) ([]byte, bool)
	keySchema uint32
}

// batches passes the batches with jobs in a range to fn, and returns the offset at which to continue.
func (r *reader) batches(from, to ids.Offset, fn func(*logformat.Batch) (bool, error)) (ids.Offset, error) {
	cursor := logformat.NewCursor(r.store.partition, r.log, from)
	cursor.To, cursor.Lazy = to, true
	if !r.queue.settings.GetReadUncommitted() {
		cursor.Isolation = logformat.InOffsetOrder
	}
	more := true
	err := r.store.svc.Logs.Read(cursor, func(b *logformat.Batch) (_ bool, err error) {
		if !b.Control {
			more, err = fn(b)
		}
		return more, err
	})
	if more && err == nil && !cursor.Blocked {
		return to, nil // compaction may have removed the last batches
	}
	return min(cursor.Next, to), err
}

// withBatchAt calls fn with the first batch that ends after an offset, if there is one. It may be a marker, or belong to an open transaction.
func (sh *shard) withBatchAt(offset ids.Offset, fn func(*logformat.Batch)) error {
	cursor := logformat.NewCursor(sh.store.partition, sh.log, offset)
	cursor.Lazy = true
	return sh.store.svc.Logs.Read(cursor, func(b *logformat.Batch) (bool, error) {
		fn(b)
		return false, nil
	})
}

// cache replaces the cached batch, if the node has memory for it.
func (r *reader) cache(b *batch) {
	s := r.store.svc
	if r.cached != nil {
		s.cachedBytes.Add(-r.cached.bytes)
	}
	if r.cached = nil; b != nil && r.ctx.Err() == nil && s.cachedBytes.Load()+b.bytes <= s.MemoryBytes/2 {
		r.cached = b
		s.cachedBytes.Add(b.bytes)
	}
}

// dropIdleBatch drops the cached batch if nothing was read since the last call.
func (r *reader) dropIdleBatch() {
	if !r.cachedUsed {
		r.cache(nil)
	}
	r.cachedUsed = false
}

// visitor receives a record and its offset in the shard's log. It must copy the Record, whose slices stay valid and hold their batch in memory.
type visitor func(ids.Offset, *Record) (more bool, err error)

// each visits the records in a range of offsets, and returns where to continue.
func (r *reader) each(from, to ids.Offset, visit visitor) (next ids.Offset, err error) {
	if from = max(from, r.start); from >= to { // the first batch may still have deleted records
		return to, nil
	}
	if r.cachedUsed = true; r.id.Redriven {
		visit = unwrapping(visit)
	}
	more, index := true, r.store.svc.Applied.State().GetIndex()
	if b := r.cached; b != nil && b.catalog == index && b.base <= from && from < b.end {
		if from, more, err = b.each(from, to, visit); !more || err != nil || from >= to {
			return from, err
		}
	}
	end, err := r.batches(from, to, func(stored *logformat.Batch) (bool, error) {
		b, err := openBatch(r.queue.stream.Stream, r.store.partition, r.id.Partition, stored)
		if err != nil {
			return false, err
		}
		b.catalog = index
		r.cache(b)
		next, more, err = b.each(from, to, visit)
		return more, err
	})
	if more {
		next = end
	}
	return next, err
}

// describe returns up to limit records of a range as the ledger needs them, and where to continue.
func (r *reader) describe(from, to ids.Offset, limit int) (out []ledger.Record, next ids.Offset, err error) {
	out, follows := make([]ledger.Record, 0, min(limit, int(to-from))), r.followsChanges()
	next, err = r.each(from, to, func(offset ids.Offset, rec *Record) (_ bool, err error) {
		d := ledger.Record{Offset: offset, Arrival: cmp.Or(rec.failedAt, rec.Arrival), Bytes: uint32(rec.size()), Op: ledger.Insert}
		if r.readsChanges() {
			d.Op, d.Row, err = parseChange(rec.Value)
		} else if follows {
			d.Source = rec.Offset + 1
		}
		if r.queue.options.Ordered && err == nil {
			var key []byte
			if key, err = r.columnKey(rec); key != nil {
				d.Key, d.Misplaced = logformat.KeyHash(key), r.isMisplaced(key, rec.Tick)
			}
		}
		if r.queue.options.Delays && !r.id.Redriven && err == nil {
			d.Due, err = r.dueTime(rec)
		}
		if r.readsChanges() && err == nil {
			d.Op, err = r.effectOf(d.Op, rec.Value)
		}
		out = append(out, d)
		return len(out) < limit, err
	})
	return out, next, err
}

// followStream discards what was made for an earlier definition of the stream.
func (r *reader) followStream() {
	if now := r.queue.stream.Stream; r.stream != now {
		r.stream, r.times, r.keyOf = now, nil, nil
	}
}

// columnKey returns the value of a record's key column or, if it has none, the key with which it was sent. It is valid until the next call.
func (r *reader) columnKey(rec *Record) (key []byte, err error) {
	if r.followStream(); !formats.HasKey(r.stream) || rec.Key != nil && r.queue.stream.ForQueue {
		return rec.Key, nil
	}
	if rec.Schema > r.stream.Schema && r.stream.Log == 0 {
		return nil, fault.New(fault.Unavailable, "stream %q has just been altered; retry", r.stream.Name)
	}
	if schema := min(rec.Schema, r.stream.Schema); r.keyOf == nil || r.keySchema != schema {
		if r.keyOf, err = formats.NewKeyExtractor(formats.SchemaAt(r.stream, schema)); err != nil {
			return nil, err
		}
		r.keySchema = schema
	}
	switch key, ok := r.keyOf(rec.Value); {
	case !ok:
		return rec.Key, nil
	case key == nil:
		return []byte{}, nil
	default:
		return key, nil
	}
}

// dueTime returns when a record is due. An invalid record is due at once, so that it reaches the dead-letter stream.
func (r *reader) dueTime(rec *Record) (due int64, err error) {
	due, column := rec.Arrival+r.queue.settings.DelayUs, r.queue.settings.DeliverAt
	if column == "" {
		return due, nil
	}
	if r.followStream(); r.times == nil {
		if r.times, err = NewDecoder(r.stream, []string{column}); err != nil {
			return 0, err
		}
		r.times.Avro = r.store.svc.Avro(r.ctx)
	}
	r.times.Rows.Reset()
	if invalid, err := r.times.Add(rec); invalid != "" || err != nil {
		return 0, err
	}
	if at := r.times.Rows.Cols[0].Value(0); !at.Null {
		due = min(at.Int, ledger.Never-1)
	}
	return due, nil
}

// load returns the jobs for some deliveries, which it sorts by the offsets of their records. It drops the jobs whose records have been deleted.
func (r *reader) load(ctx context.Context, deliveries []ledger.Delivery) ([]Job, error) {
	jobs, size := make([]Job, 0, len(deliveries)), 0
	for i := range deliveries {
		size += int(deliveries[i].Bytes)
	}
	memory := make([]byte, 0, size)
	err := r.eachJob(deliveries, func(d *ledger.Delivery, rec *Record) (err error) {
		if rec.Key == nil {
			rec.Key, err = r.columnKey(rec)
		}
		rec.updates += d.Version - d.Offset
		jobs = append(jobs, Job{
			Receipt: Receipt{r.id, d.Offset, d.Lease}, Attempt: d.Attempts, Record: rec.detached(&memory), Reason: d.Reason, update: d.Update,
			State: d.State, Since: d.Since, Deadline: d.Deadline, revision: d.Revision(),
		})
		return err
	})
	if err != nil || !r.id.Redriven {
		return jobs, err
	}
	return r.withUpdates(ctx, jobs)
}

// eachJob visits the records of some jobs, which it sorts by their offsets. It drops the jobs whose records have been deleted.
func (r *reader) eachJob(deliveries []ledger.Delivery, visit func(*ledger.Delivery, *Record) error) error {
	const maxGap = 64 // offsets that are cheaper to read than to skip
	slices.SortFunc(deliveries, func(a, b ledger.Delivery) int { return cmp.Compare(a.Version, b.Version) })
	for len(deliveries) > 0 {
		n := 1
		for n < len(deliveries) && deliveries[n].Version <= deliveries[n-1].Version+maxGap {
			n++
		}
		run := deliveries[:n]
		dropBelow := func(offset ids.Offset) {
			for ; len(run) > 0 && run[0].Version < offset; run = run[1:] {
				r.update(func(l *ledger.Ledger, now int64) { l.Drop(now, run[0].Offset) })
			}
		}
		_, err := r.each(run[0].Version, run[n-1].Version+1, func(offset ids.Offset, rec *Record) (_ bool, err error) {
			if dropBelow(offset); run[0].Version == offset {
				err, run = visit(&run[0], rec), run[1:]
			}
			return true, err
		})
		if err != nil {
			return err
		}
		dropBelow(noOffset)
		deliveries = deliveries[n:]
	}
	return nil
}
