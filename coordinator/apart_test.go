package coordinator

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestApart: of members that don't reach each other as few as will do lead nothing, and the same ones for as long as it lasts.
func TestApart(t *testing.T) {
	for _, c := range []struct{ what, pairs, before, want string }{
		{"all is well", "", "c", ""},
		{"two", "bc", "", "c"},
		{"the same two", "bc", "b", "b"},
		{"one from all but the leader", "bc bd", "", "b"},
		{"the leader from another", "ab", "", "b"},
		{"two pairs", "bc de", "", "ce"},
	} {
		pairs, before := map[severed]bool{}, map[string]bool{}
		for _, p := range strings.Fields(c.pairs) {
			pairs[severed{p[:1], p[1:]}] = true
		}
		for _, id := range c.before {
			before[string(id)] = true
		}
		if got := strings.Join(slices.Sorted(maps.Keys(apartOf(pairs, before, "a"))), ""); got != c.want {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
}

// TestSeveredPairs: only who is up counts, on either side.
func TestSeveredPairs(t *testing.T) {
	now := time.Unix(1000, 0)
	st := &internalv1.ClusterState{Partitions: []*internalv1.PartitionConfig{{Primary: "b", Replicas: []string{"a", "b", "c"}}}}
	l := &leadership{tracker: newTracker(DefaultConfig().Detection, now, now)}
	for _, id := range []ids.NodeID{"a", "b", "c", "d"} {
		l.tracker.reportedBy(id, &internalv1.NodeReport{Node: string(id)}, now)
	}
	l.tracker.reportedBy("b", &internalv1.NodeReport{Node: "b", Unreached: []string{"c", "d", "x"}}, now)
	l.tracker.reportedBy("c", &internalv1.NodeReport{Node: "c", Unreached: []string{"b"}}, now)
	l.tracker.life("d").down = true
	if got := l.severedPairs(st, now); len(got) != 0 {
		t.Errorf("at once, as when one has just come back: %v", got)
	}
	if got := l.severedPairs(st, now.Add(time.Minute)); len(got) != 1 || !got[severed{"b", "c"}] {
		t.Errorf("got %v", got)
	}
	// Once a leads the partition nobody can tell any more: they get another chance after a while.
	unreached := l.tracker.life("b").report.Unreached
	st.Partitions[0].Primary = "a"
	l.tracker.life("b").report.Unreached, l.tracker.life("c").report.Unreached = nil, nil
	if got := l.severedPairs(st, now.Add(time.Minute)); len(got) != 1 {
		t.Errorf("with nobody to tell: %v", got)
	}
	if got := l.severedPairs(st, now.Add(time.Minute+apartTrial)); len(got) != 0 {
		t.Errorf("for ever: %v", got)
	}
	st.Partitions[0].Primary, l.tracker.life("b").report.Unreached = "b", unreached
	l.severedPairs(st, now)
	l.tracker.life("b").report.Unreached, l.tracker.life("c").report.Unreached = nil, nil
	if got := l.severedPairs(st, now.Add(time.Minute)); len(got) != 0 {
		t.Errorf("once they reach each other again: %v", got)
	}
}
