package txn

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/storage"
)

// commitBatchBytes is the approximate size of a batch. A larger record gets its own batch.
const commitBatchBytes = 1 << 20

type logPlace struct {
	partition ids.PartitionID // of the cluster
	log       ids.StreamID
}

func (l *logChanges) add(key []byte, hasKey bool, value []byte) {
	if l.b.Count() > 0 && l.b.Bytes()+len(key)+len(value) > commitBatchBytes {
		l.flush()
	}
	l.b.Add(key, hasKey, value)
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	out := make([]K, 0, len(m))
	for k := range m {
		out = append(out, k)
	}
	slices.Sort(out)
	return out
}

// Writes returns the set in the form that package commits accepts.
func (c *CommitSet) Writes() []commits.Write {
	out := slices.Clip(c.finished)
	for _, l := range c.order {
		l.flush()
		w := commits.Write{Partition: l.place.partition, Log: l.place.log, Since: l.since, Batches: l.full}
		if l.shared != nil {
			l.shared.flush()
			for _, b := range l.shared.full {
				w.Batches = append(w.Batches, commits.Batch{Batch: b.Batch, Claims: &replica.Claims{Since: l.shared.since, Relies: b.Keys}})
			}
		}
		out = append(out, w)
	}
	return out
}

// apply commits a set of changes at one tick in all logs, or in none, and returns the tick. The errors are those of commits.Server.Commit.
func (wr *Writer) apply(ctx context.Context, set *CommitSet) (ids.Tick, error) {
	writes, size := set.Writes(), 0
	for _, w := range writes {
		for _, b := range w.Batches {
			size += len(b.Payload)
		}
	}
	wr.engine.quotas.Charge(wr.auth.Login.Role, int64(size))
	switch {
	case len(writes) == 0:
		return 0, nil
	case len(writes) == 1 && len(writes[0].Batches) == 1 && writes[0].Batches[0].Claims == nil && len(set.claims)+len(set.finished) == 0:
		return wr.send(ctx, set.order[0], writes[0]) // a single batch is atomic without a commit protocol
	}
	res, err := wr.engine.committer.Commit(ctx, wr.reader.Seen, writes, set.claims...)
	return res.Tick, err
}

// applyPlaced commits the set that fill produces. If a log has been widened meanwhile, it fills a new set, which places the records again.
func (wr *Writer) applyPlaced(ctx context.Context, fill func(*CommitSet) error) (ids.Tick, error) {
	return retry.Call(ctx, retry.Promptly, func(int) (ids.Tick, bool, error) {
		set := wr.engine.NewCommitSet()
		if err := fill(set); err != nil {
			return 0, false, err
		}
		tick, err := wr.apply(ctx, set)
		return tick, staleWidth(err), err
	})
}

// staleWidth reports whether nothing was written because this node placed the records by an outdated width.
func staleWidth(err error) bool { return fault.HasReason(err, catalog.ReasonStaleWidth) }

// send appends one batch, and resends it until its outcome is known.
func (wr *Writer) send(ctx context.Context, l *logChanges, w commits.Write) (ids.Tick, error) {
	writer := wr.engine.tables.writer(ids.StreamID(l.stream.Id))
	lane, batch := writer.borrow(l.at), w.Batches[0].Batch
	batch.ProducerId, batch.Sequence = lane.id, lane.next
	return retry.Call(ctx, retry.Promptly, func(attempt int) (ids.Tick, bool, error) {
		appended, err := wr.sendOnce(ctx, l, w)
		switch {
		case err == nil:
			lane.next++
			writer.release(l.at, lane)
			return ids.Tick(appended.Tick), false, nil
		case fault.HasReason(err, replica.ReasonChanged), staleWidth(err):
			writer.release(l.at, lane)
			return 0, false, err
		case attempt == 1 && fault.HasReason(err, storage.ReasonDiskFull): // it was rejected, and the disk may stay full for hours
			writer.release(l.at, lane)
			return 0, false, err
		case !fault.Retryable(err):
			return 0, false, err
		}
		return 0, true, fault.Wrap(fault.Unavailable, err, "%q: it is unknown whether partition %d committed the change", l.stream.Name, l.at).WithReason("OUTCOME_UNKNOWN")
	})
}

func (wr *Writer) sendOnce(ctx context.Context, l *logChanges, w commits.Write) (*millracev1.Appended, error) {
	type answer struct {
		appended *millracev1.Appended
		err      error
	}
	got := make(chan answer, 1)
	wr.engine.appender.Send(ctx, l.stream, w, wr.reader.Seen, func(a *millracev1.Appended, err error) { got <- answer{a, err} })
	select {
	case a := <-got:
		return a.appended, a.err
	case <-ctx.Done():
		return nil, fault.Wrap(fault.Unavailable, ctx.Err(), "append to partition %d", l.at)
	}
}

// CommitSet collects, by log, the writes that must commit together.
type CommitSet struct {
	en    *Engine
	order []*logChanges
	by    map[logPlace]*logChanges
	// catalog places all rows, so that the batches of a log have one width.
	catalog *catalogcache.Snapshot
	// claims are the facts that the changes rely on or break; see claims.go.
	claims []commits.Claim
	// finished acknowledges jobs. Only the commit protocol validates their receipts.
	finished []commits.Write
}

type logChanges struct {
	en     *Engine
	place  logPlace
	stream *millracev1.Stream
	at     ids.PartitionID // in the stream
	width  uint32
	since  ids.Tick
	schema *uint32
	b      formats.BatchBuilder
	keys   []uint64
	full   []commits.Batch
	shared *logChanges // unchanged rows that are locked FOR SHARE; may be nil
}

// NewCommitSet returns an empty set.
func (en *Engine) NewCommitSet() *CommitSet {
	return &CommitSet{en: en, by: map[logPlace]*logChanges{}, catalog: en.catalog.Snapshot()}
}

func (c *CommitSet) at(stream *millracev1.Stream, p ids.PartitionID) (*logChanges, error) {
	at, log, ok := c.en.catalog.Snapshot().Place(stream, int(p))
	if !ok {
		return nil, fault.New(fault.Unavailable, "partition %d of %q is not known on this node yet; retry", p, stream.Name)
	}
	place := logPlace{at, log}
	l := c.by[place]
	if l == nil {
		l = &logChanges{en: c.en, place: place, stream: stream, at: p, width: uint32(c.catalog.PartitionsOf(stream)), schema: &stream.Schema}
		c.by[place] = l
		c.order = append(c.order, l)
	}
	return l, nil
}

// flush completes the current batch, if there is one.
func (l *logChanges) flush() {
	if l.b.Count() == 0 {
		return
	}
	payload := l.b.Payload()
	batch := &millracev1.Batch{
		Partition: uint32(l.at), Count: uint32(l.b.Count()), UncompressedBytes: uint32(len(payload)), Crc32C: formats.Checksum(payload), Payload: payload, Schema: l.schema,
		Width: l.width,
	}
	l.en.appender.Compress(batch)
	l.full = append(l.full, commits.Batch{Batch: batch, Keys: l.keys})
	l.b, l.keys = formats.BatchBuilder{}, nil
}

// addRow adds the new version of a row that was read at tick since. A nil value deletes the row.
func (c *CommitSet) addRow(table *millracev1.Stream, since ids.Tick, key string, value []byte) error {
	return c.addRows(table, since, []keyValue{{[]byte(key), value}})
}

// addRows is addRow for many rows. It is fastest if those of a partition are adjacent.
func (c *CommitSet) addRows(table *millracev1.Stream, since ids.Tick, rows []keyValue) (err error) {
	width := c.catalog.PartitionsOf(table)
	var l *logChanges
	for _, r := range rows {
		if p := ring.Partition(r.key, width); l == nil || l.at != p {
			if l, err = c.at(table, p); err != nil {
				return err
			}
		}
		if l.since = since; r.value == nil {
			l.add(r.key, true, nil)
		} else {
			l.add(nil, false, r.value)
		}
		l.keys = append(l.keys, logformat.KeyHash(r.key))
	}
	return nil
}

// shareRow adds a row that must be unchanged since a tick. Several transactions may do so concurrently, because all write the same value.
func (c *CommitSet) shareRow(table *millracev1.Stream, since ids.Tick, key string, value []byte) error {
	l, err := c.at(table, ring.Partition([]byte(key), c.catalog.PartitionsOf(table)))
	if err != nil {
		return err
	}
	if l.shared == nil {
		l.shared = &logChanges{en: c.en, place: l.place, stream: l.stream, at: l.at, width: l.width, schema: l.schema}
	}
	l.shared.since = since
	l.shared.add(nil, false, value)
	l.shared.keys = append(l.shared.keys, logformat.KeyHash([]byte(key)))
	return nil
}

// AddRecords adds records to the partitions that a plain append would choose. If the stream is wider than the set knows, the batches state the old width,
// and are refused.
func (c *CommitSet) AddRecords(stream *millracev1.Stream, records []*millracev1.Record) error {
	parts, err := c.en.appender.Place(stream, records)
	if err != nil {
		return err
	}
	for _, p := range sortedKeys(parts) {
		l, err := c.at(stream, p)
		if err != nil {
			return err
		}
		for _, r := range parts[p] {
			if l.add(r.Key, r.Key != nil, r.Value); len(stream.PrimaryKey) > 0 {
				l.keys = append(l.keys, logformat.KeyHash(r.Key))
			}
		}
	}
	return nil
}
