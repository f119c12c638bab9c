package catalog

import (
	"cmp"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/testsize"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestChanges compares states that are one or several commands apart, because components may skip states.
func TestChanges(t *testing.T) {
	t.Parallel()
	created, altered, dropped := 0, 0, 0
	isHidden := func(v *internalv1.ViewDef) bool { return objectOf(v).hidden() }
	for seed := range uint64(testsize.Pick(20, 1000)) {
		var history []*internalv1.ClusterState
		var hidden Subset[*internalv1.ViewDef]
		applyRandomCommands(seed, CurrentVersion, func(before, after *internalv1.ClusterState, cmd *internalv1.Command) {
			history = append(history, before)
			for _, old := range history[max(0, len(history)-4):] {
				views := Changes(old.Views, after.Views)
				if !slices.Equal(patched(old.Streams, Changes(old.Streams, after.Streams)), after.Streams) || !slices.Equal(patched(old.Views, views), after.Views) {
					t.Fatalf("seed %d: the changes do not give the state after %v", seed, cmd)
				}
				for _, c := range views {
					switch {
					case c.Old != ViewByID(old, c.ID) || c.New != ViewByID(after, c.ID) || c.Old == c.New:
						t.Fatalf("seed %d: %v is no change of %v", seed, c, cmd)
					case c.Old == nil:
						created++
					case c.New == nil:
						dropped++
					default:
						altered++
					}
				}
				for _, st := range []*internalv1.ClusterState{old, after} {
					want := slices.DeleteFunc(slices.Clone(st.Views), func(v *internalv1.ViewDef) bool { return !isHidden(v) })
					if got := hidden.Of(st.Views, isHidden); !slices.Equal(got, want) {
						t.Fatalf("seed %d: the subset is %v, want %v", seed, got, want)
					}
				}
			}
		})
	}
	if created == 0 || altered == 0 || dropped == 0 {
		t.Errorf("the histories have %d created, %d altered and %d dropped views", created, altered, dropped)
	}
}

func patched[T Definition](list []T, changes []Change[T]) []T {
	list = slices.Clone(list)
	for _, c := range changes {
		if list = slices.DeleteFunc(list, func(def T) bool { return def == c.Old }); c.New != nil {
			list = append(list, c.New)
		}
	}
	slices.SortFunc(list, func(a, b T) int { return cmp.Compare(definitionID(a), definitionID(b)) })
	return list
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
