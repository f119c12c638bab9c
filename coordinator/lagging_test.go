package coordinator

import (
	"math/rand/v2"
	"testing"
	"time"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// laggingNodes applies the current reports, and returns the members that are bypassed.
func laggingNodes(tr *tracker, now time.Time) map[string]bool {
	tr.assess(&internalv1.ClusterState{}, "a", now)
	lagging := map[string]bool{}
	for _, id := range penalized(tr, reasonLagging) {
		lagging[string(id)] = true
	}
	return lagging
}

func TestLagging(t *testing.T) {
	now := time.Unix(1e9, 0)
	tr := newTracker(DefaultConfig().Detection, now, now)
	tr.life("b")
	tr.life("c")
	// run reports the latencies of b and c, in milliseconds, once a second. It returns for how many seconds c lagged.
	run := func(seconds int, latencies func() (b, c uint64)) (lagged int) {
		for range seconds {
			now = now.Add(time.Second)
			report := &internalv1.NodeReport{}
			if b, c := latencies(); b > 0 {
				report.Latencies = []*internalv1.FollowerLatency{
					{Node: "b", OwnUs: 1000 * b, MajorityUs: 1000 * min(b, c)}, {Node: "c", OwnUs: 1000 * c, MajorityUs: 1000 * min(b, c)},
				}
			}
			tr.life("a").report = report
			if lagging := laggingNodes(tr, now); lagging["b"] {
				t.Fatal("the healthy follower lags")
			} else if lagging["c"] {
				lagged++
			}
		}
		return lagged
	}
	fixed := func(b, c uint64) func() (uint64, uint64) { return func() (uint64, uint64) { return b, c } }
	rng := rand.New(rand.NewPCG(1, 1))
	for _, step := range []struct {
		name          string
		latencies     func() (uint64, uint64)
		seconds, want int
	}{
		{"uniform overload", func() (uint64, uint64) { return 5 + rng.Uint64N(900), 5 + rng.Uint64N(900) }, 3600, 0},
		{"slower, but below the limit", fixed(1, 20), 60, 0},
		{"stuttering", fixed(5, 55), 60, 53},
		{"just below the limit", fixed(1, 20), 60, 60},
		{"recovered", fixed(5, 6), 20, 7},
		{"relapse", fixed(5, 55), 8, 1},
		{"recovered, with a longer hold", fixed(5, 6), 60, 19},
		{"another relapse", fixed(5, 55), 8, 1},
		{"no writes", fixed(0, 0), 100, 63},
	} {
		if got := run(step.seconds, step.latencies); got != step.want {
			t.Errorf("%s: it lagged for %d s, want %d s", step.name, got, step.want)
		}
	}
}

func TestReportOfARemovedMemberIsForgotten(t *testing.T) {
	now := time.Unix(1e9, 0)
	tr := newTracker(DefaultConfig().Detection, now, now)
	tr.life("b")
	tr.life("a").report = &internalv1.NodeReport{Latencies: []*internalv1.FollowerLatency{{Node: "b", OwnUs: 100_000, MajorityUs: 1000}}}
	for _, state := range []internalv1.MemberState{alive, removed} {
		tr.forgetRemoved(&internalv1.ClusterState{Members: []*internalv1.Member{{Id: "a", State: state}}})
		for range 100 {
			now = now.Add(time.Second)
			laggingNodes(tr, now)
		}
		if lags := laggingNodes(tr, now)["b"]; lags != (state == alive) {
			t.Errorf("the primary is %v, and its follower lags: %v", state, lags)
		}
	}
}

func TestMayBypass(t *testing.T) {
	type cluster struct {
		*tracker
		members []*internalv1.Member
		*internalv1.PartitionConfig
	}
	for name, change := range map[string]func(cluster){
		"":                           func(cluster) {},
		"it is the primary":          func(c cluster) { c.Primary = "c" },
		"no majority remains":        func(c cluster) { c.InSync = []string{"a", "c"} },
		"another replica is down":    func(c cluster) { c.life("b").down = true },
		"another replica stops":      func(c cluster) { c.life("b").stopping = true },
		"another replica drains":     func(c cluster) { c.members[1].State = draining },
		"only one zone would remain": func(c cluster) { c.members[2].Zone = "far" },
		"the partition is moving":    func(c cluster) { c.Replicas = append(c.Replicas, "d") },
	} {
		c := cluster{
			newTracker(DefaultConfig().Detection, time.Now(), time.Now()),
			[]*internalv1.Member{{Id: "a", State: alive}, {Id: "b", State: alive}, {Id: "c", State: alive}},
			&internalv1.PartitionConfig{Primary: "a", Replicas: []string{"a", "b", "c"}, InSync: []string{"a", "b", "c"}},
		}
		change(c)
		if got := c.mayBypass(&internalv1.ClusterState{Replicas: 3, Members: c.members}, c.PartitionConfig, "c"); got != (name == "") {
			t.Errorf("%q: got %v", name, got)
		}
	}
}

func TestDelaysAreOnlyNamed(t *testing.T) {
	finds := func(node string, ms uint64, stutters bool) *internalv1.NodeReport {
		return &internalv1.NodeReport{Stutters: stutters, Latencies: []*internalv1.FollowerLatency{{Node: node, OwnUs: 1000 * ms, MajorityUs: 2000, Sole: true}}}
	}
	for name, c := range map[string]struct {
		a, b *internalv1.NodeReport
		slow bool // b
	}{
		"healthy":            {finds("b", 3, false), nil, false},
		"slow follower":      {finds("b", 80, false), finds("a", 3, false), true},
		"distant nodes":      {finds("b", 80, false), finds("a", 80, false), false},
		"stuttering primary": {nil, finds("a", 80, true), true},
	} {
		now := time.Unix(1e9, 0)
		tr := newTracker(DefaultConfig().Detection, now, now)
		tr.life("a").report, tr.life("b").report = c.a, c.b
		for range 20 {
			now = now.Add(time.Second)
			if len(laggingNodes(tr, now)) > 0 {
				t.Fatalf("%s: a node is bypassed", name)
			}
		}
		if a, b := tr.delayOf("a"), tr.delayOf("b"); a != "" || (b != "") != c.slow {
			t.Errorf("%s: got %q and %q", name, a, b)
		}
	}
}
