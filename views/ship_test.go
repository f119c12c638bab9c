package views

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
	"github.com/millrace/millrace/views/shipping"
)

// shardsOf returns the shards of some views in all partitions, those of earlier stages too.
func (c *testCluster) shardsOf(views ...ids.StreamID) []shipping.Key {
	c.t.Helper()
	var out []shipping.Key
	compiled := c.nodes[0].rt.all.Load().views
	for _, id := range views {
		v := compiled[id]
		if v == nil {
			c.t.Fatalf("view %d isn't there", id)
		}
		for _, target := range v.Targets {
			for p := range c.state.Partitions {
				out = append(out, shipping.KeyOf(target, ids.PartitionID(p)))
			}
		}
	}
	return out
}

// headOf returns what the primary has stored of a shard; false while there is something that it hasn't stored.
func (c *testCluster) headOf(k shipping.Key) (shipping.Mark, bool) {
	n := c.primary(k.Partition)
	for _, t := range n.rt.all.Load().targets {
		if shipping.KeyOf(t.plan, t.p) == k {
			t.mu.Lock()
			defer t.mu.Unlock()
			done, quiet := t.quiet()
			return c.markOf(n, k), quiet && done >= c.tick
		}
	}
	return shipping.Mark{}, false
}

// markOf returns a node's stored mark of a shard, or none if the node is down.
func (c *testCluster) markOf(n *testNode, k shipping.Key) shipping.Mark {
	if n.stop == nil {
		return shipping.Mark{}
	}
	m, err := shipping.ReadMark(n.store, k)
	if err != nil {
		c.t.Fatal(err)
	}
	return m
}

// awaitShipped waits until all running nodes have what the primaries of the shards have.
func (c *testCluster) awaitShipped(t *testing.T, shards []shipping.Key) {
	t.Helper()
	for _, k := range shards {
		for _, n := range c.nodes {
			if n.stop == nil || n == c.primary(k.Partition) {
				continue
			}
			var head, there shipping.Mark
			for deadline := time.Now().Add(3 * wait); ; time.Sleep(time.Millisecond) {
				quiet := false
				head, quiet = c.headOf(k)
				there = c.markOf(n, k)
				if quiet && head.Tick > 0 && head.Tick == there.Tick && !there.Copying {
					break
				}
				if time.Now().After(deadline) {
					t.Fatalf("shard %+v: the primary %s has %+v (quiet %v), %s has %+v\n%s", k, c.primary(k.Partition).id, head, quiet, n.id, there,
						c.primary(k.Partition).rt.dump())
				}
			}
		}
	}
}

// stored returns what a node has stored of a shard, in hex; of the output deltas, whose blocks depend on the flushes, only
// with deltas.
func (n *testNode) stored(t *testing.T, k shipping.Key, deltas bool) string {
	t.Helper()
	it, err := n.store.Iter(k.Range())
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	for ok := it.First(); ok; ok = it.Next() {
		_, _, space, suffix, _ := storage.ParseStateKey(it.Key())
		if k.Stage > 0 {
			space = suffix[1]
		}
		if space != storage.SpaceDeltas || deltas {
			fmt.Fprintf(&b, "%x=%x\n", it.Key(), it.Value())
		}
	}
	if err := it.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// sameEverywhere compares what all running nodes have stored. A primary may store newer positions meanwhile, which the others get a moment later.
func (c *testCluster) sameEverywhere(t *testing.T, shards []shipping.Key, deltas bool) {
	t.Helper()
	for _, k := range shards {
		for deadline := time.Now().Add(wait); ; time.Sleep(time.Millisecond) {
			want := c.primary(k.Partition).stored(t, k, deltas)
			if want == "" {
				t.Errorf("shard %+v is empty", k)
			}
			at := slices.IndexFunc(c.nodes, func(n *testNode) bool { return n.stop != nil && n.stored(t, k, deltas) != want })
			if at < 0 {
				break
			}
			if time.Now().After(deadline) {
				t.Errorf("shard %+v is another one on %s than on %s", k, c.nodes[at].id, c.primary(k.Partition).id)
				break
			}
		}
	}
}

// coveredBy is the tick up to which what was shipped of the shards goes on without reading anything again: that of the
// stored positions, which may lie before that of the state.
func (c *testCluster) coveredBy(t *testing.T, shards []shipping.Key) ids.Tick {
	t.Helper()
	least := maxTick
	for _, k := range shards {
		for _, n := range c.nodes {
			if n.stop == nil {
				continue
			}
			m, err := storedProgress(n.store, k)
			if err != nil || m == nil {
				t.Fatalf("shard %+v on %s has no progress: %v", k, n.id, err)
			}
			least = min(least, ids.Tick(m.CutTick))
		}
	}
	return least
}

// rawsAt tells how often the batches up to a tick were looked into.
func (c *testCluster) rawsAt(tick ids.Tick) int {
	c.logs.mu.Lock()
	defer c.logs.mu.Unlock()
	n := 0
	for p, batches := range c.logs.parts {
		for _, b := range batches {
			if b.tick <= tick {
				n += c.logs.raws[[2]uint64{uint64(p), uint64(b.base)}]
			}
		}
	}
	return n
}

// loses stops a node and gives its partitions to the others, in turn.
func (c *testCluster) loses(lost int) {
	c.stop(c.nodes[lost])
	c.change(func(st *internalv1.ClusterState) {
		to := lost
		for _, p := range st.Partitions {
			if p.Primary != nodeName(lost) {
				continue
			}
			for to = (to + 1) % len(c.nodes); c.nodes[to].stop == nil; {
				to = (to + 1) % len(c.nodes)
			}
			p.Epoch++
			p.Primary = nodeName(to)
		}
	})
}

func shippedViews(c *testCluster) (map[ids.StreamID]testView, map[ids.StreamID]*model, []shipping.Key) {
	views := map[ids.StreamID]testView{}
	models := map[ids.StreamID]*model{}
	var names []ids.StreamID
	for i, v := range testViews() {
		if testing.Short() && i%3 != 0 {
			continue
		}
		id := ids.StreamID(100 + i)
		views[id], models[id] = v, c.createView(id, v, false)
		names = append(names, id)
	}
	return views, models, c.shardsOf(names...)
}

// TestShipFailover: after a node is lost, views go on from what was shipped: no record that it covers is read again.
func TestShipFailover(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, 6, nil)
	rng := rand.New(rand.NewPCG(1, 1))
	c.fill(rng, 20, 20)
	views, models, shards := shippedViews(c)
	c.fill(rng, roundsOf(40), 20)
	c.awaitShipped(t, shards)
	c.sameEverywhere(t, shards, true)
	retained := c.tick
	poll.Until(t, "positions are stored after the history", func() bool {
		c.fill(rng, 2, 20)
		c.awaitShipped(t, shards)
		return c.coveredBy(t, shards) > models[100].created
	})
	shipped := c.coveredBy(t, shards)
	before := c.rawsAt(shipped)
	followers := []*follower{}
	for p := range c.state.Partitions {
		at := c.primary(ids.PartitionID(p))
		if at == c.nodes[0] {
			at = c.nodes[1+p/3%2]
		}
		followers = append(followers, c.follow(100, ids.PartitionID(p), retained, func() *testNode { return at }))
	}
	c.loses(0)
	c.fill(rng, 10, 20)
	for id, v := range views {
		c.check(id, v, models[id], c.tick)
		c.check(id, v, models[id], retained) // also what was retained came along
	}
	if after := c.rawsAt(shipped); after != before {
		t.Errorf("records that shipped state covers were looked into %d times after the failover", after-before)
	}
	for _, f := range followers {
		f.stop()
		<-f.ended
	}
	c.awaitShipped(t, shards)
	c.sameEverywhere(t, shards, false)
	c.loses(1) // all is on one node
	c.fill(rng, 3, 20)
	for id, v := range views {
		c.check(id, v, models[id], c.tick)
	}
	if after := c.rawsAt(shipped); after != before {
		t.Errorf("records that shipped state covers were looked into %d times after the second failover", after-before)
	}
	for _, n := range c.nodes[:2] { // they come back with what they had then
		c.start(n)
	}
	c.fill(rng, 3, 20)
	c.awaitShipped(t, shards)
	c.sameEverywhere(t, shards, false)
}

// TestShipHistory: when a node is lost while a view reads its history, no record is read again that the others had been shipped
// the state of. One of them gets a copy, the other what is flushed.
func TestShipHistory(t *testing.T) {
	c := newTestCluster(t, 3, 4, func(cfg *Config) { cfg.FlushInterval = time.Millisecond })
	rng := rand.New(rand.NewPCG(9, 1))
	c.fill(rng, 50, 20)
	c.ahead = 1_000_000
	views, models, shards := shippedViews(c)
	same := func() {
		t.Helper()
		for _, n := range c.nodes {
			if n.stop != nil {
				c.awaitReadHistory(t, n)
			}
		}
		poll.Until(t, "the others have the state", func() bool {
			for _, k := range shards {
				head := c.markOf(c.primary(k.Partition), k)
				for _, n := range c.nodes {
					if there := c.markOf(n, k); n.stop != nil && n != c.primary(k.Partition) && (there.Copying || there.Tick != head.Tick || there.Origin != head.Origin) {
						return false
					}
				}
			}
			return true
		})
	}
	same()
	for id := range views {
		if tick, err := c.nodes[2].rt.Reader().LocalTick(id, true); reasonOf(err) != ReasonNotHeld {
			t.Fatalf("a view whose history isn't complete can be read at %d: %v", tick, err)
		}
	}
	at := c.tick
	before := c.rawsAt(at)
	c.loses(0)
	same()
	c.loses(1)
	c.closeTick(c.tick+2_000_000, []int{0, 1, 2, 3})
	c.fill(rng, 3, 20)
	for id, v := range views {
		c.check(id, v, models[id], c.tick)
	}
	if after := c.rawsAt(at); after != before {
		t.Errorf("records that shipped state covers were looked into %d times after the failovers", after-before)
	}
	c.start(c.nodes[0]) // with a part of the history, while the others are beyond it
	c.awaitShipped(t, shards)
	c.sameEverywhere(t, shards, false)
}

// TestShipCopy: a replica that missed more than the backlog gets a copy, while the views go on.
func TestShipCopy(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, 4, func(cfg *Config) {
		cfg.Ship.BacklogBytes, cfg.Ship.ChunkBytes, cfg.Ship.CopyPause = 200_000, 300, time.Millisecond
		cfg.Ship.WindowBytes = 1000
	})
	rng := rand.New(rand.NewPCG(2, 1))
	views, models, shards := shippedViews(c)
	c.fill(rng, 10, 20)
	c.awaitShipped(t, shards)
	c.loses(2)
	c.fill(rng, 60, 30)
	for id, v := range views {
		c.check(id, v, models[id], c.tick)
	}
	kept := func() (n int64) {
		for _, o := range c.nodes[:2] {
			n = max(n, o.rt.Status().ShipMetrics().BacklogBytes)
		}
		return n
	}
	if n := kept(); n > 200_000 {
		t.Errorf("%d bytes are kept for a dead replica", n)
	}
	c.start(c.nodes[2])
	for range roundsOf(30) {
		c.fill(rng, 1, 20)
	}
	c.awaitShipped(t, shards)
	c.sameEverywhere(t, shards, false)
	copies := int64(0)
	for _, n := range c.nodes[:2] {
		copies += n.rt.Status().ShipMetrics().Copies
	}
	if copies == 0 {
		t.Error("no shard was copied")
	}
	shipped := c.coveredBy(t, shards)
	before := c.rawsAt(shipped)
	c.loses(0)
	c.loses(1)
	c.fill(rng, 3, 20)
	for id, v := range views {
		c.check(id, v, models[id], c.tick)
	}
	if after := c.rawsAt(shipped); after != before {
		t.Errorf("records that the copies cover were looked into %d times", after-before)
	}
}

// TestShipRandom moves and crashes at random while little is kept for the replicas.
func TestShipRandom(t *testing.T) {
	t.Parallel()
	for _, seed := range seedsOf(11, 12, 13) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			t.Logf("again: go test ./views -run TestShipRandom -views.seed=%d", seed)
			shipAtRandom(t, rand.New(rand.NewPCG(seed, 3)))
		})
	}
}

func shipAtRandom(t *testing.T, rng *rand.Rand) {
	c := newTestCluster(t, 3, 1+rng.IntN(4), func(cfg *Config) {
		cfg.Ship.BacklogBytes = int64(rng.IntN(60_000))
		cfg.Ship.ChunkBytes, cfg.Ship.WindowBytes = 50+rng.IntN(2000), int64(1+rng.IntN(5000))
		cfg.Ship.CopyPause, cfg.Ship.NoticeInterval = time.Millisecond, 3*time.Millisecond
		cfg.RetainTicks = 200_000
		cfg.FlushInterval = time.Duration(1+rng.IntN(20)) * time.Millisecond
	})
	c.fill(rng, 5, 20)
	views, models, shards := shippedViews(c)
	down := -1
	for range roundsOf(*roundsFlag) {
		c.fill(rng, 1+rng.IntN(3), 1+rng.IntN(40))
		switch k := rng.IntN(12); {
		case k < 3:
			to := rng.IntN(3)
			if to != down {
				c.move(ids.PartitionID(rng.IntN(len(c.state.Partitions))), to)
			}
		case k == 3 && down < 0:
			down = rng.IntN(3)
			c.loses(down)
		case k == 4 && down < 0:
			c.crash(c.nodes[rng.IntN(3)], rng)
		case k == 5 && down >= 0:
			n := c.nodes[down]
			n.fs = n.fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
			c.start(n)
			down = -1
		case k > 8:
			for id, v := range views {
				if n := c.nodes[rng.IntN(3)]; n.stop != nil {
					c.checkAlone(t, n, id, v, models[id])
				}
			}
		case k == 6:
			for id, v := range views {
				c.check(id, v, models[id], c.tick)
			}
		}
	}
	if down >= 0 {
		c.start(c.nodes[down])
	}
	c.fill(rng, 2, 10)
	for id, v := range views {
		c.check(id, v, models[id], c.tick)
	}
	c.awaitShipped(t, shards)
	c.sameRows(t, shards, views, models)
	lost := rng.IntN(3)
	shipped := c.coveredBy(t, shards)
	before := c.rawsAt(shipped)
	c.loses(lost)
	c.fill(rng, 2, 10)
	for id, v := range views {
		c.check(id, v, models[id], c.tick)
	}
	if after := c.rawsAt(shipped); after != before {
		t.Errorf("records that shipped state covers were looked into %d times after the failover", after-before)
	}
}

// checkAlone reads a view on one node, without the others: it gives what the view was at the tick, or nothing at all.
func (c *testCluster) checkAlone(t *testing.T, n *testNode, id ids.StreamID, v testView, m *model) (answered bool) {
	t.Helper()
	tick, err := n.rt.Reader().LocalTick(id, true)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	for _, at := range []ids.Tick{tick, tick - 7000} {
		got := map[string]int64{}
		for p := range ids.PartitionID(len(c.state.Partitions)) {
			if err == nil {
				err = n.rt.Reader().Read(ctx, id, p, at, nil, func(d *record.Delta) error { addRows(got, d); return nil })
			}
		}
		if err != nil && (fault.Retryable(err) || reasonOf(err) == ReasonTickNotRetained) {
			return false // another copy has begun meanwhile, or it is too long ago
		}
		if want := v.naive(m, at); err != nil || !maps.Equal(got, want) {
			t.Fatalf("%s alone has of %s at %d (of %d): %v\n  %s\nwant\n  %s", n.id, v.name, at, tick, err, show(got), show(want))
		}
	}
	return true
}

// TestShipReads: what was shipped can be read, and while nothing changes at the newest tick.
func TestShipReads(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, 4, func(cfg *Config) { cfg.Ship.NoticeInterval = 2 * time.Millisecond })
	rng := rand.New(rand.NewPCG(6, 1))
	c.fill(rng, 5, 20)
	views, models, shards := shippedViews(c)
	for range roundsOf(20) {
		c.fill(rng, 3, 20)
		for id, v := range views {
			c.checkAlone(t, c.nodes[rng.IntN(3)], id, v, models[id])
		}
	}
	c.awaitShipped(t, shards)
	for range 3 {
		c.closeTick(c.tick+10_000, []int{0, 1, 2, 3}) // nothing comes
		for id, v := range views {
			for _, n := range c.nodes {
				poll.Until(t, "the newest tick can be read everywhere", func() bool {
					tick, err := n.rt.Reader().LocalTick(id, true)
					return err == nil && tick >= c.tick && c.checkAlone(t, n, id, v, models[id])
				})
			}
		}
	}
	_, err := c.nodes[0].rt.Reader().LocalTick(999, true)
	if reasonOf(err) != ReasonNotHeld {
		t.Errorf("a view that isn't known: %v", err)
	}
	c.change(func(st *internalv1.ClusterState) {
		st.Partitions[1].Epoch++
		st.Partitions[1].Replicas = []string{"n1", "n2"}
	})
	if _, err := c.nodes[0].rt.Reader().LocalTick(100, true); reasonOf(err) != ReasonNotHeld {
		t.Errorf("a node without a replica of each partition: %v", err)
	}
	tick := c.tick
	poll.Until(t, "another node goes on", func() bool {
		at, err := c.nodes[2].rt.Reader().LocalTick(100, true)
		return err == nil && at >= tick
	})
}

// sameRows compares the replicas' rows and state with the primaries'.
func (c *testCluster) sameRows(t *testing.T, shards []shipping.Key, views map[ids.StreamID]testView, models map[ids.StreamID]*model) {
	t.Helper()
	c.sameEverywhere(t, shards, false)
	for id, v := range views {
		got, err := c.read(id, c.tick)
		if want := v.naive(models[id], c.tick); err != nil || !maps.Equal(got, want) {
			t.Errorf("%s: %v", v.name, err)
		}
	}
}
