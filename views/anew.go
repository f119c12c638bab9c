package views

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/ids"
)

// BeginAnew has tables and views computed again from the logs, since an operator has chosen which copy of a partition's log counts: their state may have been made of the other
// one. It returns the names of those that go on with what they have, as they, or others over them, would lose what they have counted of records that retention has removed.
func (rt *Runtime) BeginAnew() (kept []string) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	anew := map[ids.StreamID]bool{}
	for _, v := range slices.SortedFunc(maps.Values(rt.views), compareViews) {
		switch {
		case slices.ContainsFunc(v.Uses, func(id ids.StreamID) bool { return anew[id] }): // it follows by itself: see addViews
		case rt.restartLoses(v.View):
			kept = append(kept, v.Name)
			continue
		default:
			rt.wantRestart(v)
		}
		anew[v.ID] = true
	}
	return kept
}
