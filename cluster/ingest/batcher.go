package ingest

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
)

// batcher groups the single records of plain gRPC clients into batches, with one queue per stream.
type batcher struct {
	appender *Appender

	mu         sync.Mutex
	queues     map[ids.StreamID]*queue
	extractors map[ids.StreamID]extractors
	spread     atomic.Uint32 // round robin for records without a key
}

// extractors is a pool of key extractors for one schema of a stream.
type extractors struct {
	avro   int // how many Avro schemas they know
	schema uint32
	pool   *sync.Pool // of func([]byte) ([]byte, bool)
}

func newBatcher(a *Appender) *batcher {
	return &batcher{appender: a, queues: map[ids.StreamID]*queue{}, extractors: map[ids.StreamID]extractors{}}
}

// call tracks the records of one request across several lanes.
type call struct {
	mu       sync.Mutex
	waiting  int
	appended []*millracev1.Appended
	err      error
	done     func([]*millracev1.Appended, error)
}

func (c *call) finish(a []*millracev1.Appended, err error) {
	c.mu.Lock()
	c.appended = append(c.appended, a...)
	if err != nil && c.err == nil {
		c.err = err
	}
	c.waiting--
	last := c.waiting == 0
	c.mu.Unlock()
	if last {
		c.done(c.appended, c.err)
	}
}

// expect changes the number of parts that the call waits for.
func (c *call) expect(more int) {
	c.mu.Lock()
	c.waiting += more
	c.mu.Unlock()
}

// add appends records, in order for each key. done is called once, when all are acknowledged or rejected.
func (b *batcher) add(ctx context.Context, def *millracev1.Stream, records []*millracev1.Record, seen ids.Tick, done func([]*millracev1.Appended, error)) {
	b.queue(def).add(ctx, part{def: def, records: records, seen: seen, c: &call{waiting: 1, done: done}})
}

// place sets the key of each record and groups the records by partition, out of the given number.
func (b *batcher) place(def *millracev1.Stream, records []*millracev1.Record, partitions int) (map[ids.PartitionID][]*millracev1.Record, error) {
	def, err := b.appender.Avro.Admit(b.appender.open, def, func(yield func([]byte) bool) {
		for _, r := range records {
			if !yield(r.Value) {
				return
			}
		}
	})
	if err != nil {
		return nil, err
	}
	extract, release, err := b.extractor(def)
	if err != nil {
		return nil, err
	}
	defer release()
	parts := map[ids.PartitionID][]*millracev1.Record{}
	sticky := ids.PartitionID(b.spread.Add(1) % uint32(partitions)) // one request's keyless records stay together
	var keys []byte                                                 // the memory of all extracted keys
	last, run := sticky, 0                                          // the records from run on all go to partition last
	for i, r := range records {
		p := sticky
		if key, ok := extract(r.Value); ok {
			start := len(keys)
			keys = append(keys, key...)
			if r.Key = keys[start:len(keys):len(keys)]; len(key) == 0 {
				r.Key = nil
			}
			p = ring.Partition(r.Key, partitions)
		} else if r.Key != nil && (!formats.HasKey(def) || tombstone(def, r.Value)) {
			p = ring.Partition(r.Key, partitions)
		}
		if p != last && run < i {
			parts[last], run = append(parts[last], records[run:i]...), i
		}
		last = p
	}
	if run < len(records) {
		parts[last] = append(parts[last], records[run:]...)
	}
	return parts, nil
}

// tombstone reports whether a record deletes the row with its key.
func tombstone(def *millracev1.Stream, value []byte) bool {
	return len(def.PrimaryKey) > 0 && len(value) == 0
}

// extractor lends a key extractor for a stream. The caller must call release.
func (b *batcher) extractor(def *millracev1.Stream) (extract func([]byte) ([]byte, bool), release func(), err error) {
	if !formats.HasKey(def) {
		return func([]byte) ([]byte, bool) { return nil, false }, func() {}, nil
	}
	id := ids.StreamID(def.Id)
	b.mu.Lock()
	x := b.extractors[id]
	if x.pool == nil || x.schema != def.Schema || x.avro != len(def.Avro.GetSchemas()) {
		x = extractors{schema: def.Schema, avro: len(def.Avro.GetSchemas()), pool: &sync.Pool{}}
		b.extractors[id] = x
	}
	b.mu.Unlock()
	pool := x.pool
	ke, _ := pool.Get().(func([]byte) ([]byte, bool))
	if ke == nil {
		if ke, err = formats.NewKeyExtractor(def); err != nil {
			return nil, nil, err
		}
	}
	return ke, func() { pool.Put(ke) }, nil
}

func (b *batcher) queue(def *millracev1.Stream) *queue {
	b.mu.Lock()
	defer b.mu.Unlock()
	q := b.queues[ids.StreamID(def.Id)]
	if q == nil {
		q = &queue{appender: b.appender, def: def}
		q.resize(b.appender.width(def))
		b.queues[ids.StreamID(def.Id)] = q
	}
	return q
}

// configure forgets the queues of dropped streams.
func (b *batcher) configure(c *catalogcache.Snapshot) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id := range b.queues {
		if c.Streams[id] == nil {
			delete(b.queues, id)
		}
	}
	for id := range b.extractors {
		if c.Streams[id] == nil {
			delete(b.extractors, id)
		}
	}
}
