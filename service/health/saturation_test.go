package health

import (
	"strings"
	"testing"
)

func TestSaturation(t *testing.T) {
	for _, c := range []struct {
		name    string
		change  func(f *Facts, w *Workload)
		advice  string // empty: no problem
		widened bool
	}{
		{"a view uses a core in each partition", func(*Facts, *Workload) {}, "the cluster widens it", true},
		{"one partition does all the work", func(_ *Facts, w *Workload) { w.Shares["b"] = Share{Partitions: 1, Cores: 0.1} }, "", false},
		{"the other node is busy too", func(f *Facts, _ *Workload) { f.Nodes[2].Cores = 3 }, "", false},
		{"a node has not answered", func(f *Facts, _ *Workload) { f.Nodes[1].Processors = 0 }, "", false},
		{"a disk lacks room", func(f *Facts, _ *Workload) { f.Nodes[2].DiskFree = 250 }, "free disk space on node c", false},
		{"it has a topic", func(_ *Facts, w *Workload) { w.Obstacle = "topic" }, "it cannot be widened: topic", false},
		{"appends fill the nodes of a stream", func(f *Facts, w *Workload) {
			w.Kind, w.Shares = "stream", map[string]Share{"a": {Partitions: 2, Appends: 0.9}}
			f.Nodes[0].Cores = 3.5
		}, "run ALTER", false},
		{"a stream's nodes have processors left", func(_ *Facts, w *Workload) {
			w.Kind, w.Shares = "stream", map[string]Share{"a": {Partitions: 2, Appends: 0.9}}
		}, "", false},
	} {
		var f Facts
		for _, name := range []string{"a", "b", "c"} {
			f.Nodes = append(f.Nodes, Node{Name: name, State: "alive", Primaries: 2, Processors: 4, Cores: 1, DiskFree: 1000})
		}
		w := Workload{Kind: "view", Name: "v", Partitions: 2, Statement: "ALTER", Bytes: 100, Shares: map[string]Share{"a": {Partitions: 1, Cores: 0.9}, "b": {Partitions: 1, Cores: 0.8}}}
		c.change(&f, &w)
		f.Workloads = []Workload{w}
		var got Problem
		if found := saturations(f, nil); len(found) > 0 {
			got = found[0]
		}
		if !strings.HasPrefix(got.Advice, c.advice) || (got.Advice == "") != (c.advice == "") || (got.Widening() != "") != c.widened {
			t.Errorf("%s: got %+v", c.name, got)
		}
		if found := saturations(f, []Problem{{Name: Skew, Object: "v"}}); len(found) > 0 {
			t.Errorf("%s, with a hot key: got %+v", c.name, found)
		}
	}
}
