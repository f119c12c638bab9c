package deadletters

import (
	"context"
	"encoding/binary"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/internal/yield"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/storage"
)

// A record is known to be a dead letter only once it is decoded. Every replica therefore decodes its logs in the background, with a small
// share of its CPU time, and stores the counts in the state store. A request has to count only the newest records, even just after a failover.
// Records that a view or a query has already decoded without a failure are skipped; see Valid.
const (
	// CountTimeout is how long a request for statistics may spend counting the newest records.
	CountTimeout = 200 * time.Millisecond
	// countEvery is how often the logs are checked. After reading, the counter sleeps countRest times as long as it read, or countRestBusy
	// times while appends need the CPU.
	countEvery    = time.Second
	countRest     = 9
	countRestBusy = 49
	// storeCounts is how often the counts are stored. Later records are counted again after a crash.
	storeCounts = 10 * time.Second
)

// Counter counts the dead letters of each log on this node.
type Counter struct {
	self  ids.NodeID
	host  *partition.Host
	store *storage.Store
	log   *slog.Logger
	avro  func(context.Context) formats.AvroSource
	valid *Valid

	mu   sync.Mutex
	logs map[logID]*logCount
	gone []logID // logs of dropped streams whose counts are still stored

	arrivals arrivals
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

// New returns a Counter that starts from the stored counts. It skips the ranges that other readers add to valid.
func New(self ids.NodeID, host *partition.Host, store *storage.Store, avro func(context.Context) formats.AvroSource, valid *Valid, log *slog.Logger) (*Counter, error) {
	d := &Counter{self: self, avro: avro, valid: valid, host: host, store: store, log: log, logs: map[logID]*logCount{}, arrivals: newArrivals(self, time.Now())}
	lo := storage.MetaKey(deadCountKey)
	hi := storage.MetaKey(deadCountKey)
	hi[len(hi)-1]++
	it, err := store.Iter(lo, hi)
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

// Configure forgets the logs of dropped streams.
func (d *Counter) Configure(c *catalogcache.Snapshot) {
	if len(c.State.Partitions) == 0 {
		return // the node has no real catalog yet
	}
	d.arrivals.configure(c)
	dropped := func(id ids.StreamID) bool { return c.Streams[id] == nil && uint64(id) < c.State.NextObjectId }
	d.valid.forget(dropped)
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
func (d *Counter) Count(ctx context.Context, p ids.PartitionID, def *millracev1.Stream, end replica.LogEnd) (dead, left uint64, err error) {
	k := d.of(logID{ids.StreamID(def.Id), p})
	k.mu.Lock()
	defer k.mu.Unlock()
	for k.count.next < end.End && ctx.Err() == nil {
		before := k.count.next
		if err := d.read(ctx, k, p, def, end); err != nil {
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
		left = uint64(end.End - k.count.next)
	}
	left += uint64(max(k.count.skipped, end.Start) - end.Start)
	return k.count.total(), left, nil
}

// trim discards the counts below the log's start. The caller holds k.mu.
func (d *Counter) trim(k *logCount, p ids.PartitionID, def *millracev1.Stream, end replica.LogEnd) error {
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

// read counts the next part of a log. The caller holds k.mu.
func (d *Counter) read(ctx context.Context, k *logCount, p ids.PartitionID, def *millracev1.Stream, end replica.LogEnd) error {
	if k.count.next > end.End && end.Established { // an unsafe recovery has replaced the log
		k.count = ranges{}
	}
	k.count.next = max(k.count.next, end.Start)
	k.changed = true
	if valid := min(d.valid.skip(logID{ids.StreamID(def.Id), p}, end.Epoch, k.count.next), end.End); valid > k.count.next {
		k.count.next = valid
		return nil
	}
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
func (d *Counter) scan(ctx context.Context, c *ranges, p ids.PartitionID, def *millracev1.Stream, to ids.Offset, found func(*logformat.Batch, ids.Offset)) error {
	dec, err := dataflow.NewDecoder(def, nil)
	if err != nil {
		return err
	}
	if def.Avro != nil {
		dec.AvroSource = d.avro(ctx)
	}
	rows := record.NewDelta(dec.Schema(), 0)
	var buf reading.RawBuffer
	var turn yield.Turn
	// The records of an open transaction are counted only when it has ended.
	_, err = d.host.ReadStableReady(p, catalogcache.RecordsOf(def), c.next, readBytes, func() {}, func(b *logformat.Batch, counts bool) (bool, error) {
		if !counts {
			c.next = min(b.BaseOffset+ids.Offset(b.Count), to)
			return c.next < to && ctx.Err() == nil, nil
		}
		turn.Check()
		raw, err := buf.Raw(b)
		if err != nil {
			return false, err
		}
		rows.Reset()
		meta := formats.Meta{Partition: p, BaseOffset: b.BaseOffset, Tick: b.Tick, TimeMicros: b.TimeMicros, Schema: b.Schema, Kafka: b.Kafka}
		var dead []ids.Offset
		err = dec.Decode(raw, meta, rows, func(offset ids.Offset, _ []byte, _ bool, _ []byte, _ error) {
			if offset >= c.next && offset < to {
				dead = append(dead, offset)
			}
		})
		if fault.HasReason(err, formats.ReasonNewSchema) {
			return false, nil // the batch is counted next time
		}
		if err != nil {
			return false, err
		}
		for _, at := range dead {
			c.add(at)
			if found != nil {
				found(b, at)
			}
		}
		c.next = min(b.BaseOffset+ids.Offset(b.Count), to)
		return c.next < to && ctx.Err() == nil, nil
	})
	if partition.IsRangeError(err) {
		return nil // the records remain uncounted
	}
	return err
}

// Run counts until ctx ends, and then stores the counts.
func (d *Counter) Run(ctx context.Context, clock *chores.Clock, current func() *catalogcache.Snapshot) error {
	defer d.save()
	stored := time.Now()
	turn := clock.Every(countEvery)
	defer turn.Stop()
	for turn.Await(ctx) == nil {
		c := current()
		for _, p := range c.State.Partitions {
			if !slices.Contains(p.Replicas, string(d.self)) {
				continue
			}
			for id, s := range c.Streams {
				if catalogcache.AlwaysDecodes(s.Stream) {
					continue
				}
				if !d.catchUp(ctx, ids.PartitionID(p.Id), id, s.Stream) {
					return nil
				}
			}
		}
		if time.Since(stored) >= storeCounts {
			d.save()
			stored = time.Now()
		}
	}
	return nil
}

// catchUp counts the new records of a log. It returns false once ctx has ended.
func (d *Counter) catchUp(ctx context.Context, p ids.PartitionID, stream ids.StreamID, def *millracev1.Stream) bool {
	for ctx.Err() == nil {
		end, err := d.host.End(p, catalogcache.RecordsOf(def))
		if err != nil || end.End == end.Start {
			return true // the replica is missing or not yet in sync
		}
		k := d.of(logID{stream, p})
		began := time.Now()
		k.mu.Lock()
		before := k.count.next
		if before < end.End {
			err = d.read(ctx, k, p, def, end)
		}
		if err == nil {
			err = d.trim(k, p, def, end)
		}
		same := k.count.next == before
		k.mu.Unlock()
		if err != nil {
			if fault.KindOf(err) != fault.Canceled {
				d.log.Debug("cannot count dead letters; retrying", "stream", def.Name, "partition", p, "err", err)
			}
			return true
		}
		if same {
			return true
		}
		rest := countRest
		if d.host.PendingBytes() > 0 {
			rest = countRestBusy
		}
		if retry.Pause(ctx, time.Duration(rest)*time.Since(began)) != nil {
			return false
		}
	}
	return false
}

// save stores the counts that have changed.
func (d *Counter) save() {
	b := d.store.NewBatch()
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
	if err := d.store.Commit(b, false); err != nil {
		d.log.Debug("cannot store the counts of dead letters; they will be recomputed after a restart", "err", err)
	}
}

// Arrived returns the number of dead letters that this process has accepted for each stream since it started.
func (d *Counter) Arrived() map[ids.StreamID]uint64 { return d.arrivals.all() }
