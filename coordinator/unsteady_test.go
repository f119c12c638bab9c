package coordinator

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestUnsteady: who is back from a silence serves at once. Who falls silent again soon is left out for a while after it, each time for longer, until it has been steady.
// That a process was killed says nothing of the next.
func TestUnsteady(t *testing.T) {
	r, rule := startTracker(time.Hour), penaltyRules[reasonUnsteady]
	// away has b fall silent and come back, and returns for how long it is left out then.
	away := func(probe probeOutcome, incarnation string) time.Duration {
		r.run(4*time.Second, false, probe)
		if r.up("b") {
			t.Fatal("b isn't down")
		}
		r.reportedBy("b", &internalv1.NodeReport{Node: "b", Incarnation: incarnation}, r.now)
		back := r.now
		for r.life("b").quarantined(r.now) {
			r.now = r.now.Add(time.Second)
			r.assess(&internalv1.ClusterState{}, "a", r.now)
			r.reportedBy("b", &internalv1.NodeReport{Node: "b", Incarnation: incarnation}, r.now)
		}
		return r.now.Sub(back)
	}
	r.reportedBy("b", &internalv1.NodeReport{Node: "b", Incarnation: "1"}, r.now)
	for i, want := range []time.Duration{0, rule.first, 2 * rule.first, 4 * rule.first, rule.longest, rule.longest} {
		if got := away(probeSilent, "1"); got != want {
			t.Errorf("silence %d: left out for %v, not %v", i+1, got, want)
		}
		r.now = r.now.Add(falterTime)
	}
	r.now = r.now.Add(rule.longest + rule.memory + time.Second)
	if got := away(probeSilent, "1"); got != 0 {
		t.Errorf("after a long steady time: left out for %v", got)
	}
	for range 3 {
		for _, next := range []string{"2", "3"} {
			if got := away(probeRefused, next); got != 0 {
				t.Errorf("killed and started again: left out for %v", got)
			}
		}
	}
}

// TestUnsteadyJoins: a member that primaries have taken out again and again while it lived isn't let in, but where it is needed.
func TestUnsteadyJoins(t *testing.T) {
	now := time.Now()
	c := &Coordinator{id: identity{node: "a"}, fsm: newFSM(func(err error) { t.Error(err) })}
	l := &leadership{c: c, tracker: newTracker(DefaultConfig().Detection, now, now)}
	in := func(inSync ...string) *internalv1.PartitionConfig {
		return &internalv1.PartitionConfig{Epoch: 7, Primary: "a", Replicas: []string{"a", "b", "c"}, InSync: inSync}
	}
	ask := func(from, to *internalv1.PartitionConfig) error {
		c.fsm.state.Store(&internalv1.ClusterState{Replicas: 3, Partitions: []*internalv1.PartitionConfig{from}})
		return l.checkJoins([]*internalv1.PartitionChange{{Config: to, ExpectedEpoch: 7}})
	}
	for _, id := range []ids.NodeID{"b", "c"} {
		l.tracker.reportedBy(id, &internalv1.NodeReport{Node: string(id)}, now)
	}
	for i := range 2 {
		if err := ask(in("a", "b", "c"), in("a", "b")); err != nil {
			t.Fatal(err)
		}
		if err := ask(in("a", "b"), in("a", "b", "c")); (err != nil) != (i > 0) || err != nil && !errors.Is(err, fault.Of(fault.Conflict)) {
			t.Errorf("after %d times: %v", i+1, err)
		}
		l.tracker.life("c").faltered = now.Add(-falterTime) // some time passes
	}
	if said := notices(&internalv1.ClusterState{Members: []*internalv1.Member{{Id: "c", Name: "third", State: alive}}}, withHealth("c", memberHealth{reason: reasonUnsteady})); len(said) != 1 || !strings.Contains(said[0], "third has been unstable") {
		t.Errorf("users are told %q", said)
	}
	l.tracker.life("b").down = true
	if err := ask(in("a", "b"), in("a", "b", "c")); err != nil {
		t.Errorf("with b down nobody else is there: %v", err)
	}
}
