package coordinator

import (
	"context"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestLeaderGone kills the leader of nodes whose heartbeat timeout is long: the others find that its address refuses
// connections, elect another, and fail its partitions over.
func TestLeaderGone(t *testing.T) {
	t.Parallel()
	slow := func(c *Config) {
		c.Raft.Heartbeat, c.Raft.Election, c.Raft.Lease = 4*time.Second, 4*time.Second, 4*time.Second // a split vote is repeated then
		c.Detection.DownAfter, c.Detection.NoReportAfter, c.Detection.NoAnswerAfter = 2*time.Minute, 3*time.Minute, 3*time.Minute
		c.Detection.QuickDownAfter = 2 * time.Minute
	}
	a := newTestNode(t, "a", slow).start()
	b := newTestNode(t, "b", slow).start(a)
	c := newTestNode(t, "c", slow).start(a)
	for _, n := range []*testNode{a, b, c} {
		n.waitReady()
	}
	poll.Until(t, "settled", func() bool { return a.settled(a, b, c) && a.member(b).Voter && a.member(c).Voter })
	dead := string(a.ID())
	a.kill()
	poll.Until(t, "another leader, and its partitions", func() bool {
		if !b.IsLeader() && !c.IsLeader() {
			return false
		}
		for _, p := range b.State().Partitions {
			if p.Primary == dead {
				return false
			}
		}
		return true
	})
	if b.Coordinator.gone.Load() == nil && c.Coordinator.gone.Load() == nil {
		t.Error("nobody found that the leader's process was gone")
	}
}

// TestJoinsAreChecked keeps nodes that are down, stopping or not heard yet out of the in-sync sets.
func TestJoinsAreChecked(t *testing.T) {
	st := &internalv1.ClusterState{Partitions: []*internalv1.PartitionConfig{{Id: 0, Primary: "a", Replicas: []string{"a", "b"}, InSync: []string{"a"}}}}
	c := &Coordinator{id: identity{node: "a"}, fsm: newFSM(func(error) {})}
	c.fsm.state.Store(st)
	l := &leadership{c: c, tracker: newTracker(DefaultConfig().Detection, time.Now(), time.Now())}
	join := []*internalv1.PartitionChange{{Config: &internalv1.PartitionConfig{Id: 0, Primary: "a", Replicas: []string{"a", "b"}, InSync: []string{"a", "b"}}}}
	refused := func(why string, want bool) {
		t.Helper()
		err := l.checkJoins(join)
		if got := err != nil; got != want {
			t.Errorf("%s: %v", why, err)
		}
		if err != nil && fault.KindOf(err) != fault.Conflict {
			t.Errorf("%s: %v isn't a definite refusal", why, err)
		}
	}
	refused("never heard", true)
	l.tracker.reportedBy("b", &internalv1.NodeReport{Node: "b"}, time.Now())
	refused("there", false)
	l.tracker.reportedBy("b", &internalv1.NodeReport{Node: "b", Stopping: true}, time.Now())
	refused("stopping", true)
	l.tracker.reportedBy("b", &internalv1.NodeReport{Node: "b"}, time.Now())
	l.tracker.streamEnded("b")
	refused("its stream broke", true)
	l.tracker.reportedBy("b", &internalv1.NodeReport{Node: "b"}, time.Now())
	l.tracker.gone("b", time.Now())
	refused("gone", true)
}

// TestSuccessor: of the in-sync members that live the one with the longest log takes over, but none without the views' state before one
// that has it.
func TestSuccessor(t *testing.T) {
	ends := map[ids.NodeID]uint64{"b": 10, "c": 12, "d": 11}
	l := &leadership{ctx: t.Context(), c: &Coordinator{cfg: Config{LogEnds: func(_ context.Context, node ids.NodeID, _ ids.PartitionID) (uint64, error) {
		return ends[node], nil
	}}}}
	p := &internalv1.PartitionConfig{Id: 3, Primary: "a", Replicas: []string{"a", "b", "c", "d"}, InSync: []string{"a", "b", "c", "d"}}
	for _, c := range []struct{ behind, want string }{{"", "c"}, {"c", "d"}, {"cd", "b"}, {"b", "c"}, {"bcd", "c"}} {
		o := &observations{members: map[string]memberHealth{"a": {state: stateDown}}, progress: map[progressKey]*internalv1.ReplicaProgress{}}
		for _, id := range c.behind {
			o.progress[progressKey{3, string(id)}] = &internalv1.ReplicaProgress{ViewsBehind: true}
		}
		if next := l.successor(p, o); next == nil || next.Primary != c.want || len(next.InSync) != 3 {
			t.Errorf("without views' state on %q: %v, want %s", c.behind, next, c.want)
		}
	}
}
