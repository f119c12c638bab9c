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
		pairs, before := map[link]bool{}, map[string]bool{}
		for _, p := range strings.Fields(c.pairs) {
			pairs[link{p[:1], p[1:]}] = true
		}
		for _, id := range c.before {
			before[string(id)] = true
		}
		if got := strings.Join(slices.Sorted(maps.Keys(chooseApart(pairs, before, "a"))), ""); got != c.want {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
}

func TestCutLinks(t *testing.T) {
	now := time.Unix(1000, 0)
	tr := newTracker(DefaultConfig().Detection, now, now)
	for id, unreached := range map[ids.NodeID][]string{"a": nil, "b": {"c", "d", "x"}, "c": {"b"}, "d": nil} {
		tr.reportedBy(id, &internalv1.NodeReport{Unreached: unreached}, now)
	}
	tr.life("d").down = true
	if tr.observeLinks("a", now); len(tr.cut) != 0 {
		t.Errorf("cut at once, as if a member had just returned: %v", tr.cut)
	}
	if tr.observeLinks("a", now.Add(time.Hour)); len(tr.cut) != 1 || !tr.cut[link{"b", "c"}] || !tr.apart["c"] {
		t.Errorf("cut %v, apart %v", tr.cut, tr.apart)
	}
	tr.life("b").report.Unreached, tr.life("c").report.Unreached = nil, nil
	if tr.observeLinks("a", now.Add(time.Hour)); len(tr.cut)+len(tr.apart) != 0 {
		t.Errorf("after the repair: cut %v, apart %v", tr.cut, tr.apart)
	}
}

func TestBlameForLoss(t *testing.T) {
	for _, c := range []struct{ what, members, lossy, want string }{
		{"no loss", "abc", "", ""},
		{"one of three", "abc", "ac bc", "c"},
		{"one of five", "abcde", "ac bc cd ce", "c"},
		{"a single link", "abcde", "bc", ""},
		{"the whole network", "abc", "ab ac bc", ""},
		{"two nodes", "ab", "ab", ""},
		{"two of five", "abcde", "ad bd cd de ae be ce", "de"},
	} {
		now := time.Unix(1000, 0)
		tr := newTracker(DefaultConfig().Detection, now, now)
		for _, from := range c.members {
			r := &internalv1.NodeReport{Loss: map[string]float32{}}
			for _, to := range strings.ReplaceAll(c.members, string(from), "") {
				if r.Loss[string(to)] = 0; strings.Contains(c.lossy, string(from)+string(to)) {
					r.Loss[string(to)] = 0.1
				}
			}
			tr.reportedBy(ids.NodeID(from), r, now)
		}
		for range 20 {
			now = now.Add(time.Second)
			tr.assess(&internalv1.ClusterState{}, "a", now)
		}
		if got := penalized(tr, reasonLossy); got != c.want {
			t.Errorf("%s: %q is blamed, want %q", c.what, got, c.want)
		}
	}
}

// penalized returns the IDs of the members that have a penalty for a reason.
func penalized(tr *tracker, r reason) (members string) {
	for _, id := range slices.Sorted(maps.Keys(tr.lives)) {
		if tr.lives[id].penalty.reason == r {
			members += string(id)
		}
	}
	return members
}
