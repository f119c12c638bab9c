package views

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
)

// trimmedCluster is three nodes with a view whose oldest records retention has removed, and what the view must have.
func trimmedCluster(t *testing.T, rng *rand.Rand, v testView) (*testCluster, *model) {
	c := newTestCluster(t, 3, 2, func(cfg *Config) {
		cfg.DurableInterval, cfg.FlushInterval, cfg.Ship.Patience = 5*time.Millisecond, time.Millisecond, time.Hour
	})
	def := streamDef()
	def.RetentionBytes = 1
	c.change(func(st *internalv1.ClusterState) {
		st.Streams = []*internalv1.StreamDef{{Stream: def, CreatedTick: uint64(streamCreated)}}
	})
	c.fill(rng, 3, 20)
	m := c.createView(100, v, false)
	c.fill(rng, 10, 20)
	c.rises(t, rng)
	c.check(100, v, m, c.tick)
	return c, m
}

// forgets restarts a node without any state of views.
func (c *testCluster) forgets(n *testNode) {
	c.lose(n, func(b *storage.Batch) { b.DeleteRange(storage.StateViewRange(100)) })
}

// leads makes a node the primary of all partitions.
func (c *testCluster) leads(node int) {
	c.change(func(st *internalv1.ClusterState) {
		for _, p := range st.Partitions {
			p.Epoch++
			p.Primary = nodeName(node)
		}
	})
}

// TestLeadWithoutState: a node leads that has nothing of a view whose oldest records are gone. It takes the state over from another.
func TestLeadWithoutState(t *testing.T) {
	for _, v := range []testView{perKey(), filtered(), windows(true), histogram(), deep()} {
		t.Run(v.name, func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(3, 1))
			c, m := trimmedCluster(t, rng, v)
			c.stop(c.nodes[1])
			c.stop(c.nodes[2])
			n := c.nodes[0]
			c.forgets(n)
			c.leads(0)
			c.fill(rng, 2, 20)
			held := func() bool {
				s := n.rt.Status().Stats()[0]
				return s.State == StateHeld && strings.HasPrefix(s.LastError, "LOG_TRUNCATED: ")
			}
			poll.Until(t, "the view waits for the others", func() bool { // in any partition: those of a total are in one
				return held() && strings.Contains(n.rt.Status().Stats()[0].LastError, "waiting for n")
			})
			c.fill(rng, 2, 20)
			if !held() { // which partition speaks, and whether it is asking again just now, changes
				t.Errorf("the view doesn't wait any more: %v", n.rt.Status().Stats()[0])
			}
			c.start(c.nodes[1])
			c.start(c.nodes[2])
			c.fill(rng, 2, 20)
			c.check(100, v, m, c.tick)
			c.fill(rng, 5, 20)
			c.check(100, v, m, c.tick)
		})
	}
}

// TestStateNowhere: no replica has a view's state, and retention has removed what it was made of: the view says so. Another one that is
// made then counts what is left.
func TestStateNowhere(t *testing.T) {
	rng := rand.New(rand.NewPCG(4, 1))
	v := perKey()
	c, _ := trimmedCluster(t, rng, v)
	for _, n := range c.nodes {
		c.stop(n)
	}
	for _, n := range c.nodes {
		c.forgets(n)
	}
	c.fill(rng, 2, 20)
	poll.Until(t, "the view has failed", func() bool {
		c.fill(rng, 1, 5)
		for _, n := range c.nodes {
			if s := n.rt.Status().Stats()[0]; s.State == StateFailed && strings.Contains(s.LastError, "drop the view and create it again") {
				return true
			}
		}
		return false
	})
	if _, err := c.read(100, c.tick); reasonOf(err) != ReasonLogTruncated {
		t.Errorf("a read: %v", err)
	}
	for p := range c.model.events { // what is left
		c.logs.mu.Lock()
		c.model.events[p] = c.model.events[p][c.logs.start[p]:]
		c.logs.mu.Unlock()
	}
	m := c.createView(101, v, false)
	c.fill(rng, 2, 20)
	m.events = c.model.events
	c.check(101, v, m, c.tick)
}

// TestOldStateLeads: the node that leads has state from before what retention has removed, as after a crash or a long absence.
func TestOldStateLeads(t *testing.T) {
	for _, seed := range seedsOf(0, 1, 2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 2))
			v := perKey()
			c, m := trimmedCluster(t, rng, v)
			c.leads(0)
			c.stop(c.nodes[1])
			old := c.nodes[1].fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng})
			c.start(c.nodes[1])
			c.fill(rng, 10, 20)
			c.rises(t, rng)
			c.rises(t, rng)
			c.check(100, v, m, c.tick)
			c.stop(c.nodes[1])
			c.nodes[1].fs = old
			c.start(c.nodes[1])
			c.leads(1)
			c.fill(rng, 3, 20)
			c.check(100, v, m, c.tick)
			c.leads(int(rng.UintN(3)))
			c.fill(rng, 3, 20)
			c.check(100, v, m, c.tick)
		})
	}
}

// TestFetchRefused asks for what a node can't or mustn't give.
func TestFetchRefused(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 1))
	c, _ := trimmedCluster(t, rng, perKey())
	created := uint64(c.nodes[0].rt.all.Load().views[100].Created)
	ask := func(change func(*internalv1.FetchRequest)) (*internalv1.FetchResponse, error) {
		p := ids.PartitionID(0)
		other := c.nodes[1]
		if c.primary(p) == other {
			other = c.nodes[2]
		}
		conn, err := c.nodes[0].conn(c, other.id)
		if err != nil {
			t.Fatal(err)
		}
		req := &internalv1.FetchRequest{ClusterId: "test", To: string(other.id), View: 100, Partition: uint32(p), Born: created}
		change(req)
		stream, err := internalv1.NewShippingClient(conn).Fetch(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		return stream.Recv()
	}
	if resp, err := ask(func(*internalv1.FetchRequest) {}); err != nil || resp.Mark.GetTick() < created || len(resp.Progress) == 0 {
		t.Errorf("what a replica has: %v, %v", resp, err)
	}
	if resp, err := ask(func(r *internalv1.FetchRequest) { r.Born-- }); err != nil || resp.Mark.GetTick() != 0 {
		t.Errorf("of an earlier beginning of the view: %v, %v", resp, err)
	}
	for name, change := range map[string]func(*internalv1.FetchRequest){
		"another cluster":    func(r *internalv1.FetchRequest) { r.ClusterId = "other" },
		"another node":       func(r *internalv1.FetchRequest) { r.To = "n9" },
		"a view of tomorrow": func(r *internalv1.FetchRequest) { r.Born++ },
		"no view":            func(r *internalv1.FetchRequest) { r.View = 7 },
		"its own partition":  func(r *internalv1.FetchRequest) { r.Partition = 1 },
	} {
		if resp, err := ask(change); err == nil {
			t.Errorf("%s: %v", name, resp)
		}
	}
}

// TestRowTooLarge: a view with a row that can't go to the other replicas says so, and doesn't just stand still.
func TestRowTooLarge(t *testing.T) {
	c := newTestCluster(t, 2, 2, func(cfg *Config) {
		cfg.DurableInterval, cfg.FlushInterval, cfg.Ship.BatchBytes = 5*time.Millisecond, time.Millisecond, 30 // one key with its value has more
	})
	rng := rand.New(rand.NewPCG(7, 1))
	c.createView(100, perKey(), false)
	poll.Until(t, "the view has failed", func() bool {
		c.fill(rng, 1, 5)
		for _, n := range c.nodes {
			if s := n.rt.Status().Stats()[0]; s.State == StateFailed && strings.Contains(s.LastError, "has a row of about ") {
				return true
			}
		}
		return false
	})
}
