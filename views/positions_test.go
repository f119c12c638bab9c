package views

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
)

// flushAll flushes every target as if one FlushInterval had passed, and returns how many left their positions out.
func (c *testCluster) flushAll() (interim int) {
	c.t.Helper()
	for _, n := range c.nodes {
		if n.stop == nil {
			continue
		}
		for _, t := range n.rt.all.Load().targets {
			t.mu.Lock()
			if !t.positions.last.at.IsZero() {
				t.positions.last.at = t.positions.last.at.Add(-n.rt.cfg.FlushInterval)
			}
			err := t.flush()
			if t.positions.last.outdated {
				interim++
			}
			t.mu.Unlock()
			if err != nil {
				c.t.Fatal(err)
			}
		}
	}
	return interim
}

type countingStore struct {
	Store
	bytes *atomic.Int64
}

func (s countingStore) Commit(b *storage.Batch, sync bool) error {
	s.bytes.Add(int64(b.Len()))
	return s.Store.Commit(b, sync)
}

// TestBytesPerFlush measures the batches of one stage, which are also what is shipped.
func TestBytesPerFlush(t *testing.T) {
	if testing.Short() {
		t.Skip("256 partitions")
	}
	t.Parallel()
	perTarget := map[int]int64{}
	for _, partitions := range []int{8, 64, 256} {
		var written atomic.Int64
		c := newWrappedCluster(t, 1, partitions, func(cfg *Config) { cfg.FlushInterval = time.Hour },
			func(s *storage.Store) Store { return countingStore{s, &written} })
		rng, v := rand.New(rand.NewPCG(1, 1)), perKey()
		m := c.createView(100, v, false)
		defer c.nodes[0].rt.priority.watch(c.nodes[0].rt.all.Load().views[100])() // or each tick would be deferred
		measure := func(flushes int) int64 {
			written.Store(0)
			for range flushes {
				c.fill(rng, 1, 1)
				if _, err := awaitAll(t.Context(), c.nodes[0].rt.all.Load().targets, c.tick); err != nil {
					t.Fatal(err)
				}
				c.flushAll()
			}
			return written.Load() / int64(flushes)
		}
		measure(4)
		perFlush := measure(32)
		t.Logf("%3d partitions: %6d bytes per flush of the stage", partitions, perFlush)
		perTarget[partitions] = perFlush / int64(partitions)
		c.crash(c.nodes[0], rng)
		c.fill(rng, 1, 1)
		c.check(100, v, m, c.tick)
		c.stop(c.nodes[0])
	}
	if perTarget[256] > perTarget[64]*5/4 || perTarget[64] > perTarget[8] {
		t.Errorf("the bytes per target and flush grow with the partitions: %v", perTarget)
	}
}

// TestWideRandom is TestRandom with enough partitions for interim progress records, and enough nodes for a relay.
func TestWideRandom(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	for _, seed := range seedsOf(1, 2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Logf("again: go test ./views -run TestWideRandom -views.seed=%d", seed)
			rng := rand.New(rand.NewPCG(seed, seed))
			c := newTestCluster(t, 6, fewSources+2, func(cfg *Config) { cfg.FlushInterval = time.Hour })
			r := &randomRun{t: t, c: c, rng: rng}
			for i, v := range []testView{perKey(), windows(true), sizes()} {
				id := ids.StreamID(100 + i)
				r.views = append(r.views, &runView{testView: v, id: id, model: c.createView(id, v, false)})
			}
			interim := 0
			for range max(roundsOf(*roundsFlag)/2, 12) {
				r.tick()
				for _, v := range r.views {
					c.check(v.id, v.testView, v.model, c.tick)
				}
				interim += c.flushAll()
				switch n := c.nodes[rng.IntN(len(c.nodes))]; rng.IntN(6) {
				case 0:
					c.crash(n, rng)
				case 1:
					c.stop(n)
					c.start(n)
				case 2, 3:
					c.move(ids.PartitionID(rng.IntN(len(c.state.Partitions))), rng.IntN(len(c.nodes)))
				}
			}
			if interim == 0 {
				t.Error("every flush had the positions")
			}
		})
	}
}

// TestInterimLowWater: logs are released only up to the stored positions, and ReleaseLogs brings those up to date.
func TestInterimLowWater(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	const partitions = 8 * fewSources
	c := newTestCluster(t, 2, partitions, func(cfg *Config) {
		cfg.DurableInterval, cfg.FlushInterval = 20*time.Millisecond, 500*time.Millisecond
	})
	def := streamDef()
	def.RetentionBytes = 1
	c.change(func(st *internalv1.ClusterState) {
		st.Streams = []*internalv1.StreamDef{{Stream: def, CreatedTick: uint64(streamCreated)}}
	})
	rng, v := rand.New(rand.NewPCG(2, 1)), perKey()
	m := c.createView(100, v, false)
	step := func() {
		c.fill(rng, 1, 1)
		c.check(100, v, m, c.tick)
		c.flushAll()
	}
	step()
	end, low := c.logs.ends[0], ids.Offset(0)
	poll.Until(t, "the log is released", func() bool {
		for _, n := range c.nodes {
			n.rt.Durability().ReleaseLogs()
		}
		step()
		low, _ = c.primary(0).rt.Durability().LowWater(testStream, 0)
		return low >= end
	})
	for range 4 {
		step()
		c.awaitShipped(t, c.shardsOf(100))
		for p := range ids.PartitionID(partitions) {
			low, _ = c.primary(p).rt.Durability().LowWater(testStream, p)
			c.logs.truncate(p, low)
		}
	}
	c.loses(0)
	step()
}
