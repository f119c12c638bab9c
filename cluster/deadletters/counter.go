package deadletters

import (
	"context"
	"encoding/binary"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/yield"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/logrows"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/storage"
)

// A record is known to be a dead letter only once it is decoded. A primary therefore counts its logs in the background, with a small share of its
// CPU time, and its followers adopt the counts. Both store them in the state store, so a request has to count only the newest records, even just
// after a failover. Records that a view or a query has already decoded without a failure are skipped; see Valid.

// CountTimeout is how long a request for statistics may spend counting the newest records.
const CountTimeout = 200 * time.Millisecond

// Deps is what a Counter needs of its node.
type Deps struct {
	Self    ids.NodeID
	Applied *catalogcache.Applied
	Logs    *partition.Host
	Peers   partition.Peers
	Store   *storage.Store // the state store
	Valid   *Valid         // has the ranges that other readers have decoded
	Viewed  func(log ids.StreamID) bool
	Avro    func(context.Context) formats.AvroSource
	Log     *slog.Logger
}

// Counter counts the dead letters of each log on this node.
type Counter struct {
	Deps

	mu   sync.Mutex
	logs map[logID]*logCount
	gone []logID // logs of dropped streams whose counts are still stored

	arrivals arrivals
	due      dueLogs

	configured []*internalv1.StreamDef // by the last call of Configure
}

// logID names the log of a stream in one partition.
type logID struct {
	stream    ids.StreamID
	partition ids.PartitionID
}

type logCount struct {
	mu       sync.Mutex
	count    ranges
	changed  bool       // since it was stored
	reported ids.Offset // dead letters below this offset were added to Counter.arrivals

	wanted   bool       // the background count must reach the end of the log
	decoding bool       // its last step has decoded records
	sampled  ids.Offset // the end of the log when its last batch was checked
}

// readBytes is about how much of a log is read at a time.
const readBytes = 1 << 20

// maxArchivedRecords bounds the uncounted records of a log that are read from the archive.
const maxArchivedRecords = 250_000

const deadCountKey = "dead letters "

func countKey(id logID) []byte {
	name := binary.BigEndian.AppendUint64([]byte(deadCountKey), uint64(id.stream))
	return storage.MetaKey(string(binary.BigEndian.AppendUint32(name, uint32(id.partition))))
}

// New returns a Counter that starts from the stored counts.
func New(deps Deps) (*Counter, error) {
	d := &Counter{Deps: deps, logs: map[logID]*logCount{}, arrivals: newArrivals(deps.Self, time.Now())}
	lo := storage.MetaKey(deadCountKey)
	hi := storage.MetaKey(deadCountKey)
	hi[len(hi)-1]++
	it, err := d.Store.Iter(lo, hi)
	if err != nil {
		return nil, err
	}
	for ok := it.First(); ok; ok = it.Next() {
		key := it.Key()[len(lo):]
		if len(key) != 12 {
			continue
		}
		k := &logCount{}
		if err := k.count.decode(it.Value()); err != nil {
			k.count = ranges{} // another version, or corrupted: count again
		}
		d.logs[logID{ids.StreamID(binary.BigEndian.Uint64(key)), ids.PartitionID(binary.BigEndian.Uint32(key[8:]))}] = k
	}
	err = it.Error()
	if cerr := it.Close(); err == nil {
		err = cerr
	}
	if storage.IsStateDamage(err) { // the other logs are counted again
		err = nil
	}
	return d, err
}

// Configure forgets the logs of dropped streams, and schedules the count of a new stream over an existing log. Calls must not overlap.
func (d *Counter) Configure(c *catalogcache.Snapshot) {
	if len(c.State.Partitions) == 0 {
		return // the node has no real catalog yet
	}
	d.arrivals.configure(c)
	sweep := d.configured == nil
	for _, s := range catalog.Changes(d.configured, c.State.Streams) {
		sweep = sweep || s.New == nil
		for p := 0; p < c.Partitions() && s.Old == nil && s.New.Stream.Log != 0; p++ {
			d.due.add(ids.PartitionID(p), catalogcache.RecordsOf(s.New.Stream))
		}
	}
	if d.configured = c.State.Streams; !sweep {
		return
	}
	dropped := func(id ids.StreamID) bool { return c.Streams[id] == nil && uint64(id) < c.State.NextObjectId }
	d.Valid.forget(dropped)
	d.mu.Lock()
	defer d.mu.Unlock()
	for id := range d.logs {
		if dropped(id.stream) {
			delete(d.logs, id)
			d.gone = append(d.gone, id)
		}
	}
}

func (d *Counter) of(id logID) *logCount {
	d.mu.Lock()
	defer d.mu.Unlock()
	k := d.logs[id]
	if k == nil {
		k = &logCount{}
		d.logs[id] = k
	}
	return k
}

// Count returns the number of dead letters between a log's start and end. left is the number of records that it could not read before ctx
// ended.
func (d *Counter) Count(ctx context.Context, p ids.PartitionID, def *streamv1.Stream, end replica.LogEnd) (dead, left uint64, err error) {
	k := d.of(logID{ids.StreamID(def.Id), p})
	k.mu.Lock()
	defer k.mu.Unlock()
	for k.count.next < end.End && ctx.Err() == nil {
		before := k.count.next
		if skipped, _ := d.skipValid(k, p, def, end); skipped {
			continue
		}
		if err := d.decode(ctx, k, p, def, end); err != nil {
			return 0, 0, err
		}
		if k.count.next == before {
			break
		}
	}
	if err := d.trim(k, p, def, end); err != nil {
		return 0, 0, err
	}
	if k.count.next < end.End {
		left, k.wanted = uint64(end.End-k.count.next), true
	}
	left += uint64(max(k.count.skipped, end.Start) - end.Start)
	return k.count.total(), left, nil
}

// trim discards the counts below the log's start. The caller holds k.mu.
func (d *Counter) trim(k *logCount, p ids.PartitionID, def *streamv1.Stream, end replica.LogEnd) error {
	if k.count.next > end.End && end.Established && k.count.next > d.endOf(p, def) { // an unsafe recovery has replaced the log
		k.count, k.changed = ranges{}, true
	}
	again, ok := k.count.trim(end.Start)
	if !ok {
		return nil
	}
	k.changed = true
	if again.from < end.Local {
		k.count.skipped = max(k.count.skipped, again.to)
		return nil
	}
	part := ranges{next: again.from}
	for part.next < again.to {
		before := part.next
		if err := d.scan(context.Background(), &part, p, def, again.to, nil); err != nil {
			return err
		}
		if part.next == before {
			break
		}
	}
	if n := part.total(); n > 0 {
		k.count.list = append([]deadRange{{again.from, again.to, n}}, k.count.list...)
	}
	return nil
}

// endOf returns the current end of a log, which a concurrent request may have counted up to.
func (d *Counter) endOf(p ids.PartitionID, def *streamv1.Stream) ids.Offset {
	end, err := d.Logs.End(p, catalogcache.RecordsOf(def))
	if err != nil {
		return math.MaxInt64
	}
	return end.End
}

// skipValid counts the next records of a log if other readers have decoded them. passed reports that such records also follow after a gap. The
// caller holds k.mu.
func (d *Counter) skipValid(k *logCount, p ids.PartitionID, def *streamv1.Stream, end replica.LogEnd) (skipped, passed bool) {
	k.count.next = max(k.count.next, end.Start)
	valid, passed := d.Valid.skip(logID{ids.StreamID(def.Id), p}, end.Epoch, k.count.next)
	if skipped = min(valid, end.End) > k.count.next; skipped {
		k.count.next, k.changed = min(valid, end.End), true
	}
	return skipped, passed
}

// decode counts the next part of a log. The caller holds k.mu.
func (d *Counter) decode(ctx context.Context, k *logCount, p ids.PartitionID, def *streamv1.Stream, end replica.LogEnd) error {
	k.changed = true
	// A new replica must not download the history to count it. Only the primary reads archived records, and only if it has just fallen behind.
	if k.count.next < end.Local && (k.count.next == end.Start || k.count.next+maxArchivedRecords < end.Local) {
		k.count.next, k.count.skipped = end.Local, end.Local
	} else if k.count.next < end.Local && end.LeaderSince == 0 {
		return nil
	}
	return d.scan(ctx, &k.count, p, def, end.End, func(b *logformat.Batch, at ids.Offset) {
		if at >= k.reported { // a replaced log is read twice
			k.reported = at + 1
			d.arrivals.add(p, ids.StreamID(def.Id), b)
		}
	})
}

// scan reads about readBytes of a log from c.next, and stops at offset to or when ctx ends. It calls found, if not nil, for each dead letter.
func (d *Counter) scan(ctx context.Context, c *ranges, p ids.PartitionID, def *streamv1.Stream, to ids.Offset, found func(*logformat.Batch, ids.Offset)) error {
	dec, err := dataflow.NewDecoder(def, nil)
	if err != nil {
		return err
	}
	if def.Avro != nil {
		dec.AvroSource = d.Avro(ctx)
	}
	rows := record.NewDelta(dec.Schema(), 0)
	var buf logrows.Buffer
	var turn yield.Turn
	// The records of an open transaction are counted only when it has ended.
	cursor := logformat.NewCursor(p, catalogcache.RecordsOf(def), c.next)
	cursor.To, cursor.MaxBytes, cursor.Isolation, cursor.Wake = to, readBytes, logformat.InOffsetOrder, func() {}
	err = d.Logs.Read(cursor, func(b *logformat.Batch) (bool, error) {
		turn.Check()
		raw, err := buf.Decompressed(b)
		if err != nil {
			return false, err
		}
		rows.Reset()
		meta := b.Meta(p)
		var dead []ids.Offset
		err = dec.Decode(raw, meta, rows, func(offset ids.Offset, _ []byte, _ bool, _ []byte, _ error) {
			if offset >= c.next && offset < to {
				dead = append(dead, offset)
			}
		})
		if err != nil {
			return false, err
		}
		for _, at := range dead {
			c.add(at)
			if found != nil {
				found(b, at)
			}
		}
		return ctx.Err() == nil, nil
	})
	c.next = max(c.next, min(cursor.Next, to))
	if partition.IsRangeError(err) || fault.HasReason(err, formats.ReasonNewSchema) {
		return nil // the records remain uncounted until the next call
	}
	return err
}

// save stores the counts that have changed.
func (d *Counter) save() {
	b := d.Store.NewBatch()
	defer b.Close()
	d.mu.Lock()
	for _, id := range d.gone {
		b.Delete(countKey(id))
	}
	d.gone = nil
	logs := make(map[logID]*logCount, len(d.logs))
	for id, k := range d.logs {
		logs[id] = k
	}
	d.mu.Unlock()
	for id, k := range logs {
		k.mu.Lock()
		if k.changed {
			b.Set(countKey(id), k.count.append(nil))
			k.changed = false
		}
		k.mu.Unlock()
	}
	if b.Count() == 0 {
		return
	}
	if err := d.Store.Commit(b, false); err != nil {
		d.Log.Debug("cannot store the counts of dead letters; they will be recomputed after a restart", "err", err)
	}
}

// Arrived returns the number of dead letters that this process has accepted for each stream since it started.
func (d *Counter) Arrived() map[ids.StreamID]uint64 { return d.arrivals.all() }
