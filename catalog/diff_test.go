package catalog

import (
	"reflect"
	"slices"
	"testing"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/testsize"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestDiffOf applies the difference between states that are one or several commands apart, because components may skip states.
func TestDiffOf(t *testing.T) {
	t.Parallel()
	created, dropped, refused := 0, 0, 0
	for seed := range uint64(testsize.Pick(20, 1000)) {
		var history []*internalv1.ClusterState
		applyRandomCommands(seed, CurrentVersion, func(before, after *internalv1.ClusterState, cmd *internalv1.Command) {
			history = append(history, before)
			for _, old := range history[max(0, len(history)-4):] {
				d, ok := DiffOf(old, after)
				if !ok {
					refused++
					continue
				}
				created, dropped = created+len(d.CreatedViews), dropped+len(d.DroppedViews)
				if !slices.Equal(patched(old.Streams, d.DroppedStreams, d.CreatedStreams), after.Streams) ||
					!slices.Equal(patched(old.Views, d.DroppedViews, d.CreatedViews), after.Views) {
					t.Fatalf("seed %d: the difference %v does not give the state after %v", seed, d, cmd)
				}
				if slices.ContainsFunc(d.CreatedStreams, func(s *internalv1.StreamDef) bool { return s.Stream.Id < old.NextObjectId }) ||
					slices.ContainsFunc(d.CreatedViews, func(v *internalv1.ViewDef) bool { return v.Id < old.NextObjectId }) {
					t.Fatalf("seed %d: an altered object counts as created after %v", seed, cmd)
				}
			}
		})
	}
	if created == 0 || dropped == 0 || refused == 0 {
		t.Errorf("the histories have %d created views, %d dropped views and %d other changes", created, dropped, refused)
	}
}

func patched[T comparable](list, dropped, created []T) []T {
	return append(slices.DeleteFunc(slices.Clone(list), func(def T) bool { return slices.Contains(dropped, def) }), created...)
}

// TestScannedEdges compares the edges that a new graph finds by a scan with those in the indexes of a graph that has been used much.
func TestScannedEdges(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testsize.Pick(60, 1000)) {
		st := applyRandomCommands(seed, CurrentVersion, func(_, _ *internalv1.ClusterState, _ *internalv1.Command) {})
		used := depgraph.Of(st)
		for _, n := range used.Nodes() {
			if got, want := depgraph.Of(st).To(n.ID, depgraph.All), used.To(n.ID, depgraph.All); !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d: a scan finds %v for %v, and the index %v", seed, got, n, want)
			}
		}
	}
}
