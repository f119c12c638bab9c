package ingest

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
)

// batcher groups the single records of plain gRPC clients into batches, with one queue per stream.
type batcher struct {
	appender *Appender

	mu      sync.Mutex
	queues  map[ids.StreamID]*queue
	parsers map[ids.StreamID]*parsers
	streams []*internalv1.StreamDef // of the last call of configure
	spread  atomic.Uint32           // round robin for records without a key
}

// parsers pools what reads the records of one schema of a stream.
type parsers struct {
	avro       int // how many Avro schemas they know
	schema     uint32
	extractors sync.Pool // of func([]byte) ([]byte, bool)
	validators sync.Pool // of *formats.Decoder, without columns
}

func newBatcher(a *Appender) *batcher {
	return &batcher{appender: a, queues: map[ids.StreamID]*queue{}, parsers: map[ids.StreamID]*parsers{}}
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
func (b *batcher) add(ctx context.Context, def *streamv1.Stream, records formats.BatchBuilder, seen ids.Tick, done func([]*millracev1.Appended, error)) {
	b.queue(def).add(ctx, part{def: def, records: records, seen: seen, c: &call{waiting: 1, done: done}})
}

// place sets the key of each record and groups the records by partition, out of the given number. The result may share the memory of records.
func (b *batcher) place(def *streamv1.Stream, records formats.BatchBuilder, partitions int) (map[ids.PartitionID]*formats.BatchBuilder, error) {
	sticky := ids.PartitionID(b.spread.Add(1) % uint32(partitions)) // one request's keyless records stay together
	keyColumn := formats.HasKey(def)
	if !keyColumn && records.Count() > 0 && !records.MayHaveKeys() {
		return map[ids.PartitionID]*formats.BatchBuilder{sticky: &records}, nil
	}
	def, err := b.appender.Avro.Admit(b.appender.open, def, records.Values)
	if err != nil {
		return nil, err
	}
	extract, release, err := b.extractor(def)
	if err != nil {
		return nil, err
	}
	defer release()
	shares := map[ids.PartitionID]*formats.BatchBuilder{}
	for it := formats.NewIter(records.Payload()); it.Next(); {
		p := sticky
		key, hasKey := it.Key()
		if extracted, ok := extract(it.Value()); ok {
			key, hasKey, p = extracted, len(extracted) > 0, ring.Partition(extracted, partitions)
		} else if hasKey && (!keyColumn || tombstone(def, it.Value())) {
			p = ring.Partition(key, partitions)
		}
		share := shares[p]
		if share == nil {
			share = &formats.BatchBuilder{}
			share.Grow(0, records.Bytes()/partitions*3/2) // with room for the keys, and for skew
			shares[p] = share
		}
		share.AddWithHeaders(key, hasKey, it.Value(), it.EncodedHeaders())
	}
	return shares, nil
}

// tombstone reports whether a record deletes the row with its key.
func tombstone(def *streamv1.Stream, value []byte) bool {
	return len(def.PrimaryKey) > 0 && len(value) == 0
}

// extractor lends a key extractor for a stream. The caller must call release.
func (b *batcher) extractor(def *streamv1.Stream) (extract func([]byte) ([]byte, bool), release func(), err error) {
	if !formats.HasKey(def) {
		return func([]byte) ([]byte, bool) { return nil, false }, func() {}, nil
	}
	pool := &b.parsersOf(def).extractors
	ke, _ := pool.Get().(func([]byte) ([]byte, bool))
	if ke == nil {
		if ke, err = formats.NewKeyExtractor(def); err != nil {
			return nil, nil, err
		}
	}
	return ke, func() { pool.Put(ke) }, nil
}

// parsersOf returns the parsers for a definition of a stream.
func (b *batcher) parsersOf(def *streamv1.Stream) *parsers {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.parsers[ids.StreamID(def.Id)]
	if p == nil || p.schema != def.Schema || p.avro != len(def.Avro.GetSchemas()) {
		p = &parsers{schema: def.Schema, avro: len(def.Avro.GetSchemas())}
		b.parsers[ids.StreamID(def.Id)] = p
	}
	return p
}

func (b *batcher) queue(def *streamv1.Stream) *queue {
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
	was := b.streams
	if b.streams = c.State.Streams; !catalog.HasDropped(was, b.streams) {
		return
	}
	for id := range b.queues {
		if c.Streams[id] == nil {
			delete(b.queues, id)
		}
	}
	for id := range b.parsers {
		if c.Streams[id] == nil {
			delete(b.parsers, id)
		}
	}
}
