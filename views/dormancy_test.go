package views

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// idle closes ticks without records for a while.
func (c *testCluster) idle(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
		c.closeTick(c.tick+500_000, []int{0, 1})
	}
}

// withDormantView runs a test on two nodes whose view 100 has become dormant.
func withDormantView(t *testing.T, test func(t *testing.T, c *testCluster, rng *rand.Rand, check func())) {
	synctest.Test(t, func(t *testing.T) {
		c, rng, v := newTestCluster(t, 2, 2, func(cfg *Config) { cfg.DurableInterval = time.Second }), rand.New(rand.NewPCG(1, 1)), perKey()
		m := c.createView(100, v, false)
		c.fill(rng, 5, 20)
		c.idle(2 * dormantAfter)
		c.wantDormant(t)
		test(t, c, rng, func() { c.check(100, v, m, c.tick) })
	})
}

func (c *testCluster) wantDormant(t *testing.T) {
	t.Helper()
	for _, n := range c.nodes {
		if active := n.rt.active.list(); len(active) > 0 {
			t.Fatalf("view %d is active on %s", active[0].ID, n.id)
		}
	}
}

func TestDormantViewIsReportedWithoutWaking(t *testing.T) {
	withDormantView(t, func(t *testing.T, c *testCluster, _ *rand.Rand, check func()) {
		for range 2 { // the second round does not visit the groups
			c.idle(time.Second)
			for _, n := range c.nodes {
				s := n.rt.Status()
				troubled, brief, stats := s.Troubled(c.tick), s.Briefs()[0], s.Stats()[0]
				if len(troubled) > 0 || brief.Tick != c.tick || ids.Tick(stats.Tick) != c.tick || brief.Rows != stats.Rows || brief.StateBytes != stats.StateBytes {
					t.Errorf("at tick %d, %s reports %v as troubled, and %+v and %v", c.tick, n.id, troubled, brief, stats)
				}
				if len(s.ActiveUsages()) != 0 || s.Usages()[0].DiskBytes == 0 {
					t.Errorf("%s reports the usages %v, and %v as active", n.id, s.Usages(), s.ActiveUsages())
				}
			}
			c.wantDormant(t)
		}
		check()
	})
}

func TestDormantViewStoresAndReleasesNewInput(t *testing.T) {
	withDormantView(t, func(t *testing.T, c *testCluster, rng *rand.Rand, check func()) {
		def := streamDef()
		def.RetentionBytes = 1
		c.change(func(st *internalv1.ClusterState) {
			st.Streams = []*internalv1.StreamDef{{Stream: def, CreatedTick: uint64(streamCreated)}}
		})
		c.idle(2 * dormantAfter)
		c.wantDormant(t)
		c.append(0, c.tick+1, randomEvents(rng, c.tick+1, 1)) // one of the targets gets no row
		c.closeTick(c.tick+1, []int{0, 1})
		c.idle(2 * dormantAfter)
		c.wantDormant(t)
		for p := range ids.PartitionID(2) {
			low, _ := c.primary(p).rt.Durability().LowWater(testStream, p)
			if _, end, _ := c.logs.End(p, testStream); low != end {
				t.Errorf("the view holds partition %d from offset %d of %d", p, low, end)
			}
		}
		check()
	})
}

func TestDormantViewWithoutItsInputIsTroubled(t *testing.T) {
	withDormantView(t, func(t *testing.T, c *testCluster, _ *rand.Rand, _ func()) {
		rt := c.nodes[0].rt
		if troubled := rt.Status().Troubled(c.tick); len(troubled) > 0 {
			t.Fatalf("before, %v is troubled", troubled)
		}
		// The relay reports records in the other node's partition, but their rows do not arrive.
		next := uint64(c.tick + 1000)
		c.closePartition(0, ids.Tick(next))
		if _, err := rt.closed.ApplyReport(&internalv1.Closed{
			Tick: next, Partitions: []uint32{1}, Data: []*internalv1.LastData{{Partition: 1, Stream: uint64(testStream), Tick: next}},
		}); err != nil {
			t.Fatal(err)
		}
		if troubled, brief := rt.Status().Troubled(ids.Tick(next)), rt.Status().Briefs()[0]; len(troubled) != 1 || uint64(brief.Tick) >= next {
			t.Errorf("at tick %d, the troubled views are %v, and the view is at %d", next, troubled, brief.Tick)
		}
	})
}

func TestDormantViewMovesAndFails(t *testing.T) {
	withDormantView(t, func(t *testing.T, c *testCluster, rng *rand.Rand, check func()) {
		c.move(0, 1)
		c.fill(rng, 2, 20)
		check()
		c.idle(2 * dormantAfter)
		c.wantDormant(t)
		rt := c.nodes[1].rt
		rt.failView(rt.all.Load().views[100], fault.New(fault.Internal, "planted"))
		isFailed := func(st *internalv1.ViewStats) bool { return st.State == StateFailed }
		if s := rt.Status(); len(s.Failures()) != 1 || !slices.ContainsFunc(s.Troubled(0), isFailed) || s.Briefs()[0].State != StateFailed {
			t.Errorf("the failure is reported as %v, %v and %v", s.Failures(), s.Troubled(0), s.Briefs())
		}
	})
}
