package monitor

import (
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/service/health"
)

func TestWideningQueue(t *testing.T) {
	nodes := []health.Node{{Name: "a", Processors: 2}, {Name: "idle", State: "alive", Primaries: 1, Processors: 2}}
	saturated := func(names ...string) []health.Problem {
		f := health.Facts{Nodes: nodes}
		for _, name := range names {
			f.Workloads = append(f.Workloads, health.Workload{Kind: "view", Name: name, Partitions: 1, Statement: name, Shares: map[string]health.Share{"a": {Partitions: 1, Cores: 1}}})
		}
		return health.Find(f)
	}
	q, now := wideningQueue{tried: map[string]time.Time{}}, time.Now()
	expect := func(what string, d time.Duration, problems []health.Problem, busy bool, want ...string) {
		t.Helper()
		var got []string
		for end := now.Add(d); now.Before(end); now = now.Add(problemsEvery) {
			if statement := q.next(now, problems, busy); statement != "" {
				got = append(got, statement)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", what, got, want)
		}
	}
	expect("a short peak", saturatedFor, saturated("v", "w"), false)
	expect("a pause", problemsEvery, nil, false)
	expect("another peak", saturatedFor, saturated("v", "w"), false)
	expect("during a rebuild", time.Minute, saturated("v", "w"), true)
	expect("one at a time", saturatedFor, saturated("v", "w"), false, "v")
	expect("the next, but no repetition", widenAgain/2, saturated("v", "w"), false, "w")
	expect("much later", widenAgain*3/4, saturated("v"), false, "v")
}
