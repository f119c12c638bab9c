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
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// lanesOf returns the lanes of some views in all partitions, those of earlier stages too.
func (c *testCluster) lanesOf(views ...ids.StreamID) []laneKey {
	c.t.Helper()
	var out []laneKey
	compiled := c.nodes[0].rt.all.Load().views
	for _, id := range views {
		v := compiled[id]
		if v == nil {
			c.t.Fatalf("view %d isn't there", id)
		}
		for _, target := range v.Targets {
			for p := range c.state.Partitions {
				out = append(out, KeyOf(target, ids.PartitionID(p)))
			}
		}
	}
	return out
}

// headOf returns what the primary has stored of a lane; false while there is something that it hasn't stored.
func (c *testCluster) headOf(k laneKey) (mark, bool) {
	s := c.primary(k.p).rt.ship
	s.mu.Lock()
	l := s.lanes[k]
	s.mu.Unlock()
	if l == nil || l.target.group == nil {
		return mark{}, false
	}
	l.target.mu.Lock()
	done, quiet := l.target.quiet()
	l.target.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.head, quiet && done >= c.tick
}

// markOf tells what a node has of a lane as a replica.
func (n *testNode) markOf(k laneKey) mark {
	in := &n.rt.ship.in
	in.mu.RLock()
	defer in.mu.RUnlock()
	part := in.parts[k.p]
	if part == nil {
		return mark{}
	}
	part.mu.Lock()
	defer part.mu.Unlock()
	if l := part.lanes[k]; l != nil {
		return l.mark
	}
	return mark{}
}

// awaitShipped waits until all running nodes have what the primaries of the lanes have.
func (c *testCluster) awaitShipped(t *testing.T, lanes []laneKey) {
	t.Helper()
	for _, k := range lanes {
		for _, n := range c.nodes {
			if n.stop == nil || n == c.primary(k.p) {
				continue
			}
			var head, there mark
			for deadline := time.Now().Add(3 * wait); ; time.Sleep(time.Millisecond) {
				quiet := false
				head, quiet = c.headOf(k)
				there = n.markOf(k)
				if quiet && head.tick > 0 && head.tick == there.tick && !there.copying {
					break
				}
				if time.Now().After(deadline) {
					t.Fatalf("lane %+v: the primary %s has %+v (quiet %v), %s has %+v\n%s", k, c.primary(k.p).id, head, quiet, n.id, there,
						c.primary(k.p).rt.dump())
				}
			}
		}
	}
}

// stored returns what a node has stored of a lane, in hex; of the output deltas, whose blocks depend on the flushes, only
// with deltas.
func (n *testNode) stored(t *testing.T, k laneKey, deltas bool) string {
	t.Helper()
	it, err := n.store.Iter(laneRange(k))
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	for ok := it.First(); ok; ok = it.Next() {
		_, _, space, suffix, _ := storage.ParseStateKey(it.Key())
		if k.stage > 0 {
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
func (c *testCluster) sameEverywhere(t *testing.T, lanes []laneKey, deltas bool) {
	t.Helper()
	for _, k := range lanes {
		for deadline := time.Now().Add(wait); ; time.Sleep(time.Millisecond) {
			want := c.primary(k.p).stored(t, k, deltas)
			if want == "" {
				t.Errorf("lane %+v is empty", k)
			}
			at := slices.IndexFunc(c.nodes, func(n *testNode) bool { return n.stop != nil && n.stored(t, k, deltas) != want })
			if at < 0 {
				break
			}
			if time.Now().After(deadline) {
				t.Errorf("lane %+v is another one on %s than on %s", k, c.nodes[at].id, c.primary(k.p).id)
				break
			}
		}
	}
}

// coveredBy is the tick up to which what was shipped of the lanes goes on without reading anything again: that of the
// stored positions, which may lie before that of the state.
func (c *testCluster) coveredBy(t *testing.T, lanes []laneKey) ids.Tick {
	t.Helper()
	least := maxTick
	for _, k := range lanes {
		for _, n := range c.nodes {
			if n.stop == nil {
				continue
			}
			m, err := storedProgress(n.store, k)
			if err != nil || m == nil {
				t.Fatalf("lane %+v on %s has no progress: %v", k, n.id, err)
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

func shippedViews(c *testCluster) (map[ids.StreamID]testView, map[ids.StreamID]*model, []laneKey) {
	views := map[ids.StreamID]testView{}
	models := map[ids.StreamID]*model{}
	var names []ids.StreamID
	for i, v := range testViews() {
		id := ids.StreamID(100 + i)
		views[id], models[id] = v, c.createView(id, v, false)
		names = append(names, id)
	}
	return views, models, c.lanesOf(names...)
}

// TestShipFailover: after a node is lost, views go on from what was shipped: no record that it covers is read again.
func TestShipFailover(t *testing.T) {
	c := newTestCluster(t, 3, 6, nil)
	rng := rand.New(rand.NewPCG(1, 1))
	c.fill(rng, 20, 20)
	views, models, lanes := shippedViews(c)
	c.fill(rng, 40, 20)
	c.awaitShipped(t, lanes)
	c.sameEverywhere(t, lanes, true)
	retained := c.tick
	eventually(t, "positions are stored after the history", func() bool {
		c.fill(rng, 2, 20)
		c.awaitShipped(t, lanes)
		return c.coveredBy(t, lanes) > models[100].created
	})
	shipped := c.coveredBy(t, lanes)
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
	c.awaitShipped(t, lanes)
	c.sameEverywhere(t, lanes, false)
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
	c.awaitShipped(t, lanes)
	c.sameEverywhere(t, lanes, false)
}

// TestShipHistory: when a node is lost while a view reads its history, no record is read again that the others had been shipped
// the state of. One of them gets a copy, the other what is flushed.
func TestShipHistory(t *testing.T) {
	c := newTestCluster(t, 3, 4, func(cfg *Config) { cfg.FlushInterval = time.Millisecond })
	rng := rand.New(rand.NewPCG(9, 1))
	c.fill(rng, 50, 20)
	c.ahead = 1_000_000
	views, models, lanes := shippedViews(c)
	same := func() {
		t.Helper()
		for _, n := range c.nodes {
			if n.stop != nil {
				c.awaitReadHistory(t, n)
			}
		}
		eventually(t, "the others have the state", func() bool {
			for _, k := range lanes {
				s := c.primary(k.p).rt.ship
				s.mu.Lock()
				l := s.lanes[k]
				s.mu.Unlock()
				l.mu.Lock()
				head := l.head
				l.mu.Unlock()
				for _, n := range c.nodes {
					if there := n.markOf(k); n.stop != nil && n != c.primary(k.p) && (there.copying || there.tick != head.tick || there.origin != head.origin) {
						return false
					}
				}
			}
			return true
		})
	}
	same()
	for id := range views {
		if tick, err := c.nodes[2].rt.LocalTick(id, true); reasonOf(err) != ReasonNotHeld {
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
	c.awaitShipped(t, lanes)
	c.sameEverywhere(t, lanes, false)
}

// TestShipCopy: a replica that missed more than the backlog gets a copy, while the views go on.
func TestShipCopy(t *testing.T) {
	c := newTestCluster(t, 3, 4, func(cfg *Config) {
		cfg.Ship.BacklogBytes, cfg.Ship.ChunkBytes, cfg.Ship.CopyPause = 200_000, 300, time.Millisecond
		cfg.Ship.WindowBytes = 1000
	})
	rng := rand.New(rand.NewPCG(2, 1))
	views, models, lanes := shippedViews(c)
	c.fill(rng, 10, 20)
	c.awaitShipped(t, lanes)
	c.loses(2)
	c.fill(rng, 60, 30)
	for id, v := range views {
		c.check(id, v, models[id], c.tick)
	}
	kept := func() (n int64) {
		for _, o := range c.nodes[:2] {
			o.rt.ship.backlogMu.Lock()
			n = max(n, o.rt.ship.live.bytes+o.rt.ship.past.bytes)
			o.rt.ship.backlogMu.Unlock()
		}
		return n
	}
	if n := kept(); n > 200_000 {
		t.Errorf("%d bytes are kept for a dead replica", n)
	}
	c.start(c.nodes[2])
	for range 30 {
		c.fill(rng, 1, 20)
	}
	c.awaitShipped(t, lanes)
	c.sameEverywhere(t, lanes, false)
	copies := int64(0)
	for _, n := range c.nodes[:2] {
		copies += n.rt.ship.counts.copies.Load()
	}
	if copies == 0 {
		t.Error("no lane was copied")
	}
	shipped := c.coveredBy(t, lanes)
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
	views, models, lanes := shippedViews(c)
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
	c.awaitShipped(t, lanes)
	c.sameRows(t, lanes, views, models)
	lost := rng.IntN(3)
	shipped := c.coveredBy(t, lanes)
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
	tick, err := n.rt.LocalTick(id, true)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	for _, at := range []ids.Tick{tick, tick - 7000} {
		got := map[string]int64{}
		for p := range ids.PartitionID(len(c.state.Partitions)) {
			if err == nil {
				err = n.rt.Read(ctx, id, p, at, nil, func(d *record.Delta) error { addRows(got, d); return nil })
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
	c := newTestCluster(t, 3, 4, func(cfg *Config) { cfg.Ship.NoticeInterval = 2 * time.Millisecond })
	rng := rand.New(rand.NewPCG(6, 1))
	c.fill(rng, 5, 20)
	views, models, lanes := shippedViews(c)
	for range roundsOf(20) {
		c.fill(rng, 3, 20)
		for id, v := range views {
			c.checkAlone(t, c.nodes[rng.IntN(3)], id, v, models[id])
		}
	}
	c.awaitShipped(t, lanes)
	for range 3 {
		c.closeTick(c.tick+10_000, []int{0, 1, 2, 3}) // nothing comes
		for id, v := range views {
			for _, n := range c.nodes {
				eventually(t, "the newest tick can be read everywhere", func() bool {
					tick, err := n.rt.LocalTick(id, true)
					return err == nil && tick >= c.tick && c.checkAlone(t, n, id, v, models[id])
				})
			}
		}
	}
	_, err := c.nodes[0].rt.LocalTick(999, true)
	if reasonOf(err) != ReasonNotHeld {
		t.Errorf("a view that isn't known: %v", err)
	}
	c.change(func(st *internalv1.ClusterState) {
		st.Partitions[1].Epoch++
		st.Partitions[1].Replicas = []string{"n1", "n2"}
	})
	if _, err := c.nodes[0].rt.LocalTick(100, true); reasonOf(err) != ReasonNotHeld {
		t.Errorf("a node without a replica of each partition: %v", err)
	}
	tick := c.tick
	eventually(t, "another node goes on", func() bool {
		at, err := c.nodes[2].rt.LocalTick(100, true)
		return err == nil && at >= tick
	})
}

// TestShipRefused: a replica that hears of a new epoch before the primary does refuses what that one ships, and must not
// take its word for having it.
func TestShipRefused(t *testing.T) {
	c := newTestCluster(t, 2, 2, nil)
	rng := rand.New(rand.NewPCG(7, 1))
	c.createView(100, perKey(), false)
	c.fill(rng, 10, 20)
	lanes := c.lanesOf(100)
	c.awaitShipped(t, lanes)
	k, rt := lanes[0], c.nodes[1].rt // its primary is n0
	have := c.nodes[1].markOf(k)
	later := uint64(have.tick) + 1000
	s := &inStream{in: &rt.ship.in, from: "n0", lanes: map[uint64]openLane{}}
	notice := &internalv1.ShipNotice{
		Closed:  []*internalv1.ShipClosed{{Partition: uint32(k.p), Tick: later}},
		Covered: []*internalv1.ShipCovered{{View: uint64(k.view), Tick: later}},
	}
	read := func() ids.Tick {
		inv := rt.all.Load()
		tick, _ := rt.localView(inv, inv.views[k.view], k.p)
		return tick
	}
	s.open(&internalv1.ShipOpen{Lane: 1, View: uint64(k.view), Partition: uint32(k.p), Epoch: 1}, &internalv1.ShipResponse{})
	ahead := proto.CloneOf(c.state)
	ahead.Index++
	ahead.Partitions[k.p].Epoch++
	rt.Configure(ahead)
	resp := &internalv1.ShipResponse{}
	if err := s.piece(&internalv1.ShipPiece{Lane: 1, From: uint64(have.tick), To: later, Born: uint64(have.born)}, resp); err != nil || len(resp.Refused) != 1 {
		t.Fatalf("a batch of an older epoch: %v, %v", resp, err)
	}
	s.notice(notice)
	if at := read(); at >= ids.Tick(later) {
		t.Errorf("the view can be read at %d here, with what came up to %d", at, have.tick)
	}
	s.open(&internalv1.ShipOpen{Lane: 2, View: uint64(k.view), Partition: uint32(k.p), Epoch: 2}, &internalv1.ShipResponse{})
	s.notice(notice)
	if at := read(); at != ids.Tick(later) {
		t.Errorf("the view can be read at %d here, although nothing has changed up to %d", at, later)
	}
}

// TestShipClosedLane: a primary that gives a partition up stores what it has, and that isn't shipped. It must not tell replicas that they
// have it, not even one whose lane it was just about to open.
func TestShipClosedLane(t *testing.T) {
	c := newTestCluster(t, 2, 1, nil)
	rng := rand.New(rand.NewPCG(8, 1))
	c.createView(100, perKey(), false)
	c.fill(rng, 10, 20)
	lanes := c.lanesOf(100)
	c.awaitShipped(t, lanes)
	there, s := c.nodes[1].markOf(lanes[0]), c.nodes[0].rt.ship
	s.mu.Lock()
	l, link := s.lanes[lanes[0]], s.links["n1"]
	s.mu.Unlock()
	s.release(l.target)
	c.fill(rng, 1, 20)
	eventually(t, "the primary has stored more", func() bool {
		l.target.mu.Lock()
		defer l.target.mu.Unlock()
		done, quiet := l.target.quiet()
		return quiet && done > there.tick
	})
	out := &outLane{key: lanes[0], lane: l, phase: outOpen}
	(&shipSession{link: link, s: s}).begin(out, there, time.Now())
	if tick, ok := out.covered(); ok && tick > there.tick {
		t.Errorf("the replica has the state at %d, and is told that it is the one at %d", there.tick, tick)
	}
}

// sameRows compares the replicas' rows and state with the primaries'.
func (c *testCluster) sameRows(t *testing.T, lanes []laneKey, views map[ids.StreamID]testView, models map[ids.StreamID]*model) {
	t.Helper()
	c.sameEverywhere(t, lanes, false)
	for id, v := range views {
		got, err := c.read(id, c.tick)
		if want := v.naive(models[id], c.tick); err != nil || !maps.Equal(got, want) {
			t.Errorf("%s: %v", v.name, err)
		}
	}
}

// TestShipAfterFlush: while a node gives a partition up, it takes nothing from the new primary before its own target has
// stored what it had: that would lie on what is newer.
func TestShipAfterFlush(t *testing.T) {
	c := newTestCluster(t, 2, 2, nil)
	v := perKey()
	m := c.createView(100, v, false)
	c.fill(rand.New(rand.NewPCG(4, 2)), 10, 20)
	k := c.lanesOf(100)[0] // its primary is n0
	n := c.nodes[0]
	c.move(k.p, 1)
	c.move(k.p, 0)
	st := proto.Clone(c.state).(*internalv1.ClusterState)
	st.Index++
	st.Partitions[k.p].Epoch++
	st.Partitions[k.p].Primary = "n1"
	epoch := ids.Epoch(st.Partitions[k.p].Epoch)
	n.rt.mu.Lock()
	n.rt.ship.prepare(st)
	_, err := n.rt.ship.in.open("n1", k, epoch)
	n.rt.mu.Unlock()
	if fault.KindOf(err) != fault.NotFound {
		t.Fatalf("before the target has stored what it had: %v", err)
	}
	c.move(k.p, 1)
	if _, err := n.rt.ship.in.open("n1", k, epoch); err != nil {
		t.Fatal(err)
	}
	c.closeTick(c.tick+1000, []int{0, 1})
	c.check(100, v, m, c.tick)
}
