package erasure

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// How the lines of a report begin when the job has given up a place that it normally cleans.
const (
	detailNotRebuilt = "not rebuilt, because "
	detailNotErased  = "not erased: "
	detailLags       = "it lags behind its view"
	detailUnsent     = "it has not sent the deletions"
)

// Incomplete returns, by relation, the places that its last erasure has given up, if that has finished after a moment.
func Incomplete(c *catalogcache.Snapshot, after time.Time) map[string][]string {
	out, seen := map[string][]string{}, map[uint64]bool{}
	for _, e := range slices.Backward(c.State.Erasures) {
		if seen[e.Log] {
			continue
		}
		if seen[e.Log] = true; !slices.ContainsFunc(e.Places, givenUp) || catalog.IsErasing(c.State, e) ||
			max(e.TimeUs, catalog.FindJob(c.State, e.Job).GetFinishedUs()) < after.UnixMicro() {
			continue
		}
		dirty := scopeOf(c, e).dirty
		for _, p := range e.Places {
			if o := c.ByName[p.Name]; givenUp(p) && (p.Kind != placeView || o != nil && dirty[o.ID]) {
				out[e.Name] = append(out[e.Name], p.Kind+" "+p.Name)
			}
		}
	}
	return out
}

func givenUp(p *internalv1.ErasurePlace) bool {
	return slices.ContainsFunc([]string{detailNotRebuilt, detailNotErased, detailLags, detailUnsent}, func(start string) bool { return strings.HasPrefix(p.Detail, start) })
}

// Warnings returns what an ERASE from a stream or a table's log may do besides erasing. visible selects the objects that they may name.
func Warnings(c *catalogcache.Snapshot, log uint64, visible func(name string) bool) (out []string) {
	if def := c.Streams[ids.StreamID(log)]; def != nil && catalog.IsCompactedTopic(def) {
		out = append(out, fmt.Sprintf("%q is compacted, so an older record of an erased key becomes its value again; erase all records of each key", def.Stream.Name))
	}
	var feeds []string
	hidden := false
	for _, n := range c.Graph.Affected(depgraph.Reads, log) {
		if n.IsMaterialized() && !n.Hidden() && c.HasTopic(n.ID) || n.Class == depgraph.ChangeStream {
			if of := c.Streams[ids.StreamID(n.ID)].GetChangelogOf(); of != 0 {
				n = c.Graph.Node(of)
			}
			if name := fmt.Sprintf("%q", n.Name); !visible(n.Name) {
				hidden = true
			} else if !slices.Contains(feeds, name) {
				feeds = append(feeds, name)
			}
		}
	}
	if hidden {
		feeds = append(feeds, "views of other roles")
	}
	if len(feeds) > 0 {
		out = append(out, fmt.Sprintf("the deletions are erased from the recorded changes of %s too, so queue workers and consumers that have not read them yet never will; "+
			"remove the rows from their copies separately", strings.Join(feeds, ", ")))
	}
	return out
}
