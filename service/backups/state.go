package backups

import (
	"cmp"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// viewsWithState returns the views whose state a single backup includes. A restored cluster recomputes all others from the logs.
//
// A view discards the changes that its readers have consumed, and a recomputed view keeps only recent ones. Views that read each other are
// therefore either all included or all recomputed.
func viewsWithState(st *internalv1.ClusterState, logs []*internalv1.ArchivedLog) []uint64 {
	views := make(map[uint64]*internalv1.ViewDef, len(st.Views))
	for _, v := range st.Views {
		views[v.Id] = v
	}
	g, trimmed, groups := depgraph.Of(st), trimmedSince(st, logs), objectGroups{}
	var needed []uint64
	for _, v := range st.Views {
		for _, input := range g.Scanned(v.Id) {
			from := views[input]
			if from != nil {
				groups.join(v.Id, input)
			}
			if trimmed[input] > catalog.Origin(v) || v.Inheritance.GetIrreproducible() || from != nil && !recomputableFrom(v, from) {
				needed = append(needed, v.Id)
			}
		}
	}
	included := map[uint64]bool{}
	for _, id := range needed {
		included[groups.root(id)] = true
	}
	var out []uint64
	for _, v := range st.Views {
		if included[groups.root(v.Id)] {
			out = append(out, v.Id)
		}
	}
	return out
}

// trimmedSince returns an ID for each stream that has lost records. The views with a lower ID have read them.
func trimmedSince(st *internalv1.ClusterState, logs []*internalv1.ArchivedLog) map[uint64]uint64 {
	const unknown = ^uint64(0)
	trimmed, readers := map[uint64]uint64{}, logReaders(st)
	for _, l := range logs {
		for _, s := range l.Streams {
			for _, stream := range readers[s.Stream] {
				if s.Evicted { // a restore must not replay the archive
					trimmed[stream] = unknown
				} else if s.Start > 0 {
					trimmed[stream] = max(trimmed[stream], cmp.Or(s.Since, unknown))
				}
			}
		}
	}
	return trimmed
}

// recomputableFrom reports whether a view gets the same rows if it is recomputed together with a view or table that it reads. The input may be
// faster and discard changes, and the view then restarts from the input's current rows. Its rows must not depend on anything else.
func recomputableFrom(v, input *internalv1.ViewDef) bool {
	if input.CreatedTick > v.CreatedTick || v.StartNow || v.StartTick != 0 { // a widened or restarted input has no changes before its own start
		return false
	}
	return followsCurrentRows(v) && followsCurrentRows(input)
}

// followsCurrentRows reports whether a view's rows are a function of the current rows of its inputs, whenever and in whatever order these arrived.
func followsCurrentRows(v *internalv1.ViewDef) bool {
	if v.Table != 0 {
		return true
	}
	p, err := plan.Unmarshal(v.Plan)
	return err == nil && !p.DependsOnHistory()
}
