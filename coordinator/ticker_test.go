package coordinator

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestRaftRestsWithTicks: while nothing happens Raft's heartbeats go out with the ticks, and its own timers wait longer than that; both are as before as soon as
// anything is appended.
func TestRaftRestsWithTicks(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	own := func() time.Duration { // a loaded machine may change the leader
		leader, _ := leaderOf(t, nodes)
		return leader.raft.ReloadableConfig().HeartbeatTimeout
	}
	usual := nodes[0].cfg.Raft.Heartbeat
	for range 2 {
		poll.Until(t, "the cluster rests", func() bool { return own()/10 > nodes[0].cfg.Raft.Rest })
		for range 3 {
			at := time.Now()
			_, others := leaderOf(t, nodes)
			for _, n := range others {
				poll.Until(t, n.name+" hears of its leader", func() bool { return n.IsLeader() || n.raft.LastContact().After(at) })
			}
		}
		poll.Until(t, "heartbeats are as often as usual", func() bool {
			nodes[0].appends.Add(1)
			nodes[0].RequestTick()
			return own() == usual
		})
	}
}

// TestTicksFollowReaders: that somebody reads on any node lets ticks hurry while there are appends, for as long as it goes on.
func TestTicksFollowReaders(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	hurries := func(lively bool) func() bool {
		return func() bool {
			for _, n := range nodes {
				n.appends.Add(1)
				n.RequestTick()
				if l := n.lead.Load(); l != nil {
					l.mu.Lock()
					defer l.mu.Unlock()
					return l.oracle.work.lively == lively
				}
			}
			return false
		}
	}
	for _, n := range nodes {
		poll.Until(t, "nobody reads", hurries(false))
		poll.Until(t, "ticks hurry", func() bool {
			n.AwaitTicks()
			return hurries(true)()
		})
	}
	poll.Until(t, "nobody reads any more", hurries(false))
}

func TestTicksFollowAppends(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	leader, others := leaderOf(t, nodes)
	n := others[0]
	// A busy machine can delay the ticks of any one attempt, but only the append can bring three of them within one quiet interval.
	poll.Until(t, "three ticks follow an append at once", func() bool {
		poll.Until(t, "ticks are at their quiet pace", func() bool {
			l := leader.lead.Load()
			l.mu.Lock()
			defer l.mu.Unlock()
			return l.oracle.pace(time.Now()) >= leader.cfg.Ticks.Quiet
		})
		_, before := n.ticks.seen()
		began := time.Now()
		n.appends.Add(1)
		n.RequestTick()
		poll.Until(t, "ticks come", func() bool { _, c := n.ticks.seen(); return c >= before+3 })
		return time.Since(began) < leader.cfg.Ticks.Quiet
	})
}

// TestTicksOnDemand: while somebody subscribes, the leader hears of each tick that a node wants, however fast they come; a reader ends that for a while.
func TestTicksOnDemand(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	nodes[0].SetLoad(func() Load { return Load{Subscribed: true} })
	lastAnswer := func() (at time.Time) {
		for _, n := range nodes {
			if l := n.lead.Load(); l != nil {
				l.mu.Lock()
				at = l.oracle.answered
				l.mu.Unlock()
			}
		}
		return at
	}
	answered := func(n *testNode) bool {
		asked := time.Now()
		n.RequestTick()
		for !lastAnswer().After(asked) {
			if time.Since(asked) > time.Second {
				return false
			}
			time.Sleep(time.Millisecond) // between two looks
		}
		return true
	}
	for _, n := range nodes {
		// A change of the cluster's state lets ticks hurry for a moment, and then nobody has to ask.
		poll.Until(t, "ten requests in a row are answered on demand", func() bool {
			for range 10 {
				if !n.Coordinator.ticks.onDemand() || !answered(n) {
					return false
				}
			}
			return true
		})
		poll.Until(t, "ticks come without being asked for", func() bool {
			n.AwaitTicks()
			return !n.Coordinator.ticks.onDemand()
		})
	}
}

// TestUnseenTicks: while nobody reads ticks come slowly though there are appends. Whoever begins to read is told which one to wait for, on any node.
func TestUnseenTicks(t *testing.T) {
	t.Parallel()
	for _, n := range startThree(t, nil) {
		poll.Until(t, "nothing is appended, and no tick to be waited for", func() bool { return n.AwaitTicks() == 0 })
		var unseen ids.Tick
		poll.Until(t, "ticks take their time", func() bool {
			n.appends.Add(1)
			n.RequestTick()
			if n.Coordinator.ticks.lazily(time.Now(), time.Minute) { // not sooner: they hurry once somebody has asked
				unseen = n.AwaitTicks()
			}
			return unseen != 0
		})
		poll.Until(t, "the next tick comes", func() bool { last, _ := n.LastTick(); return last > unseen })
	}
}

// TestBurstEndsLazyTick: while little is appended ticks take their time; a burst on any node doesn't wait for that.
func TestBurstEndsLazyTick(t *testing.T) {
	t.Parallel()
	leader, others := leaderOf(t, startThree(t, nil))
	last := func() (issued time.Time, lazy bool) {
		l := leader.lead.Load()
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.oracle.issued, l.newest.lazy
	}
	for _, n := range []*testNode{leader, others[0]} {
		var appends, bytes atomic.Uint64
		n.SetLoad(func() Load { return Load{Appends: appends.Add(1), AppendBytes: bytes.Load()} })
		// A busy machine can delay the tick of any one attempt.
		poll.Until(t, "a burst ends a lazy tick", func() bool {
			var before, next time.Time
			poll.Until(t, "ticks are lazy", func() (lazy bool) { before, lazy = last(); return lazy })
			poll.Until(t, "a tick comes", func() bool {
				if next, _ = last(); next.Equal(before) {
					bytes.Add(4 << 20)
					n.ReportSoon()
				}
				return next.After(before)
			})
			return next.Sub(before) < leader.cfg.Ticks.Lazy/4
		})
	}
}
