package coordinator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestSlowNode: a node whose commits take far longer than the others' leads nothing after some seconds, gets another chance later, and waits longer for the next one. Load that is felt
// by all is no reason.
func TestSlowNode(t *testing.T) {
	now := time.Unix(1000, 0)
	tr, slowPause := newTracker(DefaultConfig().Detection, now, now), penaltyRules[reasonSlow].first
	st := &internalv1.ClusterState{Replicas: 3, Partitions: []*internalv1.PartitionConfig{{Primary: "c", Replicas: []string{"a", "c", "d"}, InSync: []string{"a", "c"}}}}
	// after lets time pass with commits of a, b and c that take so long, and returns who is slow in the end, and when that began.
	after := func(d time.Duration, commits ...time.Duration) (slow string, began time.Duration) {
		for at := time.Duration(0); at < d; at += 250 * time.Millisecond {
			now = now.Add(250 * time.Millisecond)
			for i, commit := range commits {
				r := &internalv1.NodeReport{CommitUs: uint64(commit.Microseconds()), PendingAppends: 1}
				if commit < 0 {
					r.Refusing = []uint32{0}
				}
				tr.reportedBy(ids.NodeID("abc"[i:i+1]), r, now)
			}
			was := slow
			tr.assess(st, "a", now)
			slow = penalized(tr, reasonSlow)
			if was == "" && slow != "" {
				began = at
			}
		}
		return slow, began
	}
	const quick = 5 * time.Millisecond
	if slow, _ := after(time.Minute, 3*time.Second, 2*time.Second, time.Second); slow != "" {
		t.Errorf("while all are busy %q is slow", slow)
	}
	if slow, _ := after(time.Minute, 0, 0, 3*time.Second); slow != "" {
		t.Errorf("%q is slow, and alone in having something to do", slow)
	}
	if slow, _ := after(4*time.Second, quick, quick, 3*time.Second); slow != "" {
		t.Errorf("after a hiccup %q is slow", slow)
	}
	after(10*time.Second, quick, quick, quick)
	if slow, began := after(time.Minute, quick, quick, 3*time.Second); slow != "c" || began > 2*slowFor {
		t.Errorf("%q is slow, after %v", slow, began)
	}
	if slow, _ := after(slowPause, quick, quick, quick); slow != "" {
		t.Errorf("%q is still slow", slow)
	}
	if slow, _ := after(slowPause+slowFor, quick, quick, -1); slow != "c" {
		t.Errorf("%q is slow, with partitions of c that wait for replicas", slow)
	}
	if slow, _ := after(slowPause, quick, quick, quick); slow != "" {
		t.Errorf("%q is slow after the second pause", slow)
	}
	st.Partitions[0].InSync, tr.life("d").down = []string{"c", "d"}, true
	if slow, _ := after(time.Minute, quick, quick, -1); slow != "" {
		t.Errorf("%q is blamed for its dead follower", slow)
	}
}

func TestNeedsFailover(t *testing.T) {
	type health = map[string]memberHealth
	slow, apart, full := memberHealth{reason: reasonSlow}, memberHealth{reason: reasonApart}, memberHealth{reason: reasonDiskFull}
	st := &internalv1.ClusterState{Replicas: 3}
	for _, c := range []struct {
		name, inSync, cutFrom string
		members               health
		overdue, want         bool
	}{
		{"healthy", "abc", "", nil, false, false},
		{"healthy, with an overdue handover", "abc", "", nil, true, false},
		{"down", "ab", "", health{"a": {state: stateDown}}, false, true},
		{"slow", "abc", "", health{"a": slow}, false, true},
		{"slow, and a follower is behind", "ab", "", health{"a": slow}, false, false},
		{"slow, and a follower is down", "abc", "", health{"a": slow, "b": {state: stateDown}}, false, false},
		{"slow, like a follower", "abc", "", health{"a": slow, "b": slow}, false, true},
		{"slow, like all", "abc", "", health{"a": slow, "b": slow, "c": slow}, false, false},
		{"a full disk", "abc", "", health{"a": full}, false, false},
		{"a full disk, and an overdue handover", "abc", "", health{"a": full}, true, true},
		{"apart from a node without a replica", "abc", "x", health{"a": apart}, false, false},
		{"apart from its followers", "abc", "bc", health{"a": apart}, false, true},
		{"apart, after it has removed a follower", "ab", "bc", health{"a": apart, "b": slow}, false, true},
		{"apart, and no quorum remains", "ab", "b", health{"a": apart, "c": {state: stateDown}}, false, false},
	} {
		p := &internalv1.PartitionConfig{Primary: "a", Replicas: []string{"a", "b", "c"}, InSync: strings.Split(c.inSync, "")}
		o := &observations{members: c.members, cut: map[link]bool{}}
		for _, id := range c.cutFrom {
			o.cut[linkOf("a", string(id))] = true
		}
		if got := needsFailover(st, p, o, c.overdue); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
		l := &leadership{ctx: t.Context(), c: &Coordinator{}}
		if next := l.successor(p, o); c.want && (slices.Contains(next.InSync, "a") || len(p.InSync) == 3 && o.unfit(next.Primary)) {
			t.Errorf("%s: succeeded by %v", c.name, next)
		}
	}
}
