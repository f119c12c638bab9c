package views

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/poll"
)

// transaction is one that hasn't ended in a partition.
type transaction struct {
	first  ids.Offset
	events []event
}

// Stable implements LogReader.
func (l *memLogs) Stable(p ids.PartitionID, _ ids.StreamID) (ids.Offset, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	stable := l.ends[p]
	for _, t := range l.open[p] {
		stable = min(stable, t.first)
	}
	return stable, nil
}

// send appends a batch of Kafka's clients, to a transaction of producer unless that is 0.
func (c *testCluster) send(p ids.PartitionID, tick ids.Tick, producer uint64, events []event) {
	var b recordbatch.Builder
	b.Reset(recordbatch.Plain(recordbatch.Codec(len(events) % 5)))
	for i := range events {
		events[i].p = p
		b.Add(&recordbatch.Record{OffsetDelta: int32(i), Value: events[i].json()})
	}
	body, err := b.Body()
	if err != nil {
		c.t.Fatal(err)
	}
	l := c.logs
	l.mu.Lock()
	defer l.mu.Unlock()
	at := l.ends[p]
	l.appendAs(p, memBatch{n: uint32(len(events)), tick: tick, raw: slices.Clone(body), as: logformat.Batch{Kafka: true, ProducerID: producer, Transactional: producer != 0}})
	if producer == 0 {
		c.count(p, tick, events)
		return
	}
	if l.open[p] == nil {
		l.open[p] = map[uint64]*transaction{}
	}
	t := l.open[p][producer]
	if t == nil {
		t = &transaction{first: at}
		l.open[p][producer] = t
	}
	t.events = append(t.events, events...)
	c.count(p, tick, []event{{p: p, bad: true}}) // no record yet, but the partition isn't idle
}

// end ends a transaction: its records count from this tick on, or never.
func (c *testCluster) end(p ids.PartitionID, tick ids.Tick, producer uint64, commit bool) {
	l := c.logs
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.open[p][producer]
	delete(l.open[p], producer)
	l.appendAs(p, memBatch{n: 1, tick: tick, raw: recordbatch.Marker(int64(producer), 0, commit, 0, 0), as: logformat.Batch{
		Kafka: true, ProducerID: producer, Transactional: true, Control: true, Committed: commit, First: t.first,
	}})
	if commit {
		c.count(p, tick, t.events)
	}
	c.count(p, tick, []event{{p: p, bad: true}})
}

// count tells the model of records.
func (c *testCluster) count(p ids.PartitionID, tick ids.Tick, events []event) {
	for i := range events {
		events[i].tick = tick
	}
	c.model.events[p] = append(c.model.events[p], events...)
}

// transact goes on with transactions of a few producers at random.
func (c *testCluster) transact(p ids.PartitionID, tick ids.Tick, rng *rand.Rand) {
	for producer := range uint64(3) {
		c.logs.mu.Lock()
		open := producer != 0 && c.logs.open[p][producer] != nil
		c.logs.mu.Unlock()
		switch k := rng.IntN(8); {
		case k < 3:
			c.send(p, tick, producer, randomEvents(rng, tick, 1+rng.IntN(20)))
		case k < 5 && open:
			c.end(p, tick, producer, k == 3)
		}
	}
}

// TestTransactions: the records of a transaction come at its marker, in a view that was there and in those that are made while it is open and
// afterwards; logs are truncated below what is needed for it only, and everything crashes in between.
func TestTransactions(t *testing.T) {
	c := newTestCluster(t, 2, 2, func(cfg *Config) {
		cfg.DurableInterval, cfg.FlushInterval = 5*time.Millisecond, time.Millisecond
	})
	rng := rand.New(rand.NewPCG(1, 1))
	def := streamDef()
	def.RetentionBytes = 1
	c.change(func(st *internalv1.ClusterState) {
		st.Streams = []*internalv1.StreamDef{{Stream: def, CreatedTick: uint64(streamCreated)}}
	})
	views, models := map[ids.StreamID]testView{}, map[ids.StreamID]*model{}
	create := func(id ids.StreamID, v testView, now bool) {
		models[id] = c.createView(id, v, now)
		if now {
			v.naive = sinceCreated(v)
		}
		views[id] = v
	}
	check := func() {
		t.Helper()
		c.fill(rng, 1, 3)
		for id, v := range views {
			c.check(id, v, models[id], c.tick)
		}
	}
	create(100, perKey(), false)
	c.fill(rng, 2, 5)
	gone := c.tick // what came up to here is truncated later
	var first [2]ids.Offset
	for p := range ids.PartitionID(2) {
		first[p] = c.logs.ends[p]
		c.send(p, c.tick+1, 7, randomEvents(rng, c.tick, 30))
		c.send(p, c.tick+1, 8, randomEvents(rng, c.tick, 30))
	}
	c.fill(rng, 2, 5)
	create(101, filtered(), false)
	create(102, perKey(), true)
	check()
	for p := range ids.PartitionID(2) {
		c.send(p, c.tick+1, 7, randomEvents(rng, c.tick, 10))
		poll.Until(t, "the low water rises to the open transaction, and no further", func() bool {
			c.fill(rng, 1, 3)
			low, _ := c.primary(p).rt.Durability().LowWater(testStream, p)
			if low > first[p] {
				t.Fatalf("offset %d may go; the transaction began at %d", low, first[p])
			}
			return low == first[p]
		})
		c.logs.truncate(p, first[p])
	}
	c.crashAll(rng)
	check()
	for p := range ids.PartitionID(2) {
		c.end(p, c.tick+1, 7, true)
		c.end(p, c.tick+1, 8, false)
	}
	check()
	late := perKey()
	late.naive = func(m *model, k ids.Tick) map[string]int64 {
		left := *m
		left.from = gone
		return perKey().naive(&left, k)
	}
	create(103, late, false)
	check()
	for p := range ids.PartitionID(2) {
		poll.Until(t, "the low water rises above what has ended", func() bool {
			c.fill(rng, 1, 3)
			low, _ := c.primary(p).rt.Durability().LowWater(testStream, p)
			return low > first[p]+70
		})
	}
}

// TestAlias: a stream that gives another one's records columns of its own is read from that one's log, whichever schema a batch was sent by.
func TestAlias(t *testing.T) {
	c := newTestCluster(t, 2, 2, nil)
	rng := rand.New(rand.NewPCG(1, 1))
	topic, alias := streamDef(), streamDef()
	topic.Format, topic.Columns, topic.WatermarkColumn = "raw", []*millracev1.Column{{Name: "value", Type: "bytea"}}, ""
	alias.Id, alias.Name, alias.Log = testStream+1, "alias", testStream
	c.change(func(st *internalv1.ClusterState) {
		st.Streams = []*internalv1.StreamDef{
			{Stream: topic, CreatedTick: uint64(streamCreated)}, {Stream: alias, CreatedTick: uint64(streamCreated)},
		}
	})
	views, models := []testView{perKey(), windows(true)}, []*model{}
	create := func(first ids.StreamID) {
		for i, v := range views[:2] {
			for s := range v.plan.Stages {
				for _, op := range v.plan.Stages[s].Ops {
					if op.Scan != nil {
						op.Scan.Object = alias.Id
					}
				}
			}
			models = append(models, c.createView(first+ids.StreamID(i), v, false))
		}
	}
	c.fill(rng, 3, 10)
	create(100)
	for p := range ids.PartitionID(2) {
		c.send(p, c.tick+1, 0, randomEvents(rng, c.tick, 10))
		c.logs.mu.Lock()
		last := &c.logs.parts[p][len(c.logs.parts[p])-1]
		last.as.Schema = 3
		c.logs.mu.Unlock()
	}
	c.fill(rng, 3, 10)
	create(102)
	c.fill(rng, 3, 10)
	for i, m := range models {
		c.check(ids.StreamID(100+i), views[i%2], m, c.tick)
	}
	if low, _ := c.primary(0).rt.Durability().LowWater(testStream, 0); low == math.MaxUint64 {
		t.Error("nobody seems to read the topic's log")
	}
}

// TestCompressedBatches: a chunk ends by what Kafka's batches unpack to, which may be a thousand times their size.
func TestCompressedBatches(t *testing.T) {
	const batches, wide = 50, 5000
	c := newTestCluster(t, 1, 1, func(cfg *Config) { cfg.ChunkBytes = 4 * wide })
	rng := rand.New(rand.NewPCG(1, 1))
	c.change(func(st *internalv1.ClusterState) {
		st.Streams = []*internalv1.StreamDef{{Stream: streamDef(), CreatedTick: uint64(streamCreated)}}
	})
	for range batches {
		events := randomEvents(rng, c.tick, int(recordbatch.Zstd)) // send takes the codec from their number
		for i := range events {
			events[i].k, events[i].bad = strings.Repeat("x", wide), false
		}
		c.send(0, c.tick+1, 0, events)
	}
	c.fill(rng, 1, 3)
	v := perKey()
	model := c.createView(100, v, false)
	c.fill(rng, 1, 3)
	c.check(100, v, model, c.tick)
	c.logs.mu.Lock()
	defer c.logs.mu.Unlock()
	if c.logs.reads < batches {
		t.Errorf("%d batches, each as large as a chunk, were read in %d", batches, c.logs.reads)
	}
}
