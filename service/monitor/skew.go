package monitor

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/hotkeys"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/health"
)

const (
	// loadIntervals is the number of sampling intervals in the window.
	loadIntervals = int(health.SkewWindow / sampleEvery)
	// maxLoads bounds the logs and exchanges that a node keeps for one interval, and that it reports. The busiest are chosen.
	maxLoads = 128
)

// recentLoads keeps the distribution of this node's rows for the last intervals.
type recentLoads struct {
	mu        sync.Mutex
	intervals [][]*internalv1.KeyLoad // the oldest first
}

func (r *recentLoads) note(loads []*internalv1.KeyLoad) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.intervals) == loadIntervals {
		r.intervals = slices.Delete(r.intervals, 0, 1)
	}
	r.intervals = append(r.intervals, busiestLoads(loads))
}

// window returns the sums over all intervals.
func (r *recentLoads) window() []*internalv1.KeyLoad {
	r.mu.Lock()
	defer r.mu.Unlock()
	return busiestLoads(sumLoads(slices.Concat(r.intervals...), func(a, b uint32) uint32 { return a + b }))
}

// sumLoads merges the loads of the same log or exchange. intervals combines their numbers of intervals.
func sumLoads(loads []*internalv1.KeyLoad, intervals func(a, b uint32) uint32) (out []*internalv1.KeyLoad) {
	sums := map[[2]uint64]*internalv1.KeyLoad{}
	for _, l := range loads {
		id := [2]uint64{l.Object, uint64(l.Exchange)}
		if sums[id] == nil {
			sums[id] = &internalv1.KeyLoad{Object: l.Object, Exchange: l.Exchange, Columns: l.Columns}
			out = append(out, sums[id])
		}
		hotkeys.Merge(sums[id], l)
		sums[id].Intervals = intervals(sums[id].Intervals, l.Intervals)
	}
	return out
}

// busiestLoads returns the maxLoads loads with the most rows in one partition.
func busiestLoads(loads []*internalv1.KeyLoad) []*internalv1.KeyLoad {
	if len(loads) <= maxLoads {
		return loads
	}
	most := map[*internalv1.KeyLoad]uint64{}
	for _, l := range loads {
		most[l] = slices.Max(slices.AppendSeq([]uint64{0}, maps.Values(l.Rows)))
	}
	slices.SortFunc(loads, func(a, b *internalv1.KeyLoad) int { return cmp.Compare(most[b], most[a]) })
	return slices.Clone(loads[:maxLoads])
}

// loadFacts combines the nodes' reports on the distribution of rows. views are the facts about lagging views.
func loadFacts(c *catalogcache.Snapshot, answers []*internalv1.HealthResponse, views []health.View) (out []health.Load) {
	var all []*internalv1.KeyLoad
	for _, h := range answers {
		all = append(all, h.GetLoads()...)
	}
	lagging := laggingObjects(c, views)
	for _, sum := range sumLoads(all, func(a, b uint32) uint32 { return max(a, b) }) {
		name := c.NameOf(sum.Object)
		l := health.Load{
			Name: name, Columns: sum.Columns, Rows: sum.Rows, Keys: hotkeys.Distinct(sum), Sustained: 2*int(sum.Intervals) > loadIntervals,
			Lagging: lagging[name], KeySources: []string{name},
		}
		switch v, s := c.Views[ids.StreamID(sum.Object)], c.Streams[ids.StreamID(sum.Object)]; {
		case v != nil && v.Table == 0 && !catalogcache.Hidden(v): // a table is judged by its log
			l.Kind, l.Partitions = "view", c.ViewWidth(v.Id)
			for _, id := range c.Graph.Inputs(v.Id) { // the view's columns may not include the key
				if input := c.NameOf(id); input != "" && !slices.Contains(l.KeySources, input) {
					l.KeySources = append(l.KeySources, input)
				}
			}
		case s != nil && len(s.Stream.PrimaryKey) > 0:
			l.Kind, l.Partitions = "table", c.PartitionsOf(s.Stream)
		case s != nil:
			l.Kind, l.Partitions = "stream", c.PartitionsOf(s.Stream)
		default:
			continue
		}
		if len(sum.Keys) > 0 {
			k := sum.Keys[0]
			l.Key, l.KeyPartition, l.KeyRows = quoteKey(k.Text), k.Partition, k.Rows
		}
		out = append(out, l)
	}
	return out
}

// laggingObjects returns the names of the live views that are behind, and of their inputs.
func laggingObjects(c *catalogcache.Snapshot, views []health.View) map[string]bool {
	out := map[string]bool{}
	for _, v := range views {
		if o := c.ByName[v.Name]; o != nil && v.State == "live" && v.Missing == 0 && v.Lag >= health.BehindAfter {
			out[v.Name] = true
			for _, id := range c.Graph.Inputs(o.ID) {
				out[c.NameOf(id)] = true
			}
		}
	}
	return out
}

// quoteKey escapes control characters and invalid UTF-8, and marks a key that was truncated.
func quoteKey(text []byte) string {
	if len(text) > hotkeys.MaxText {
		return strconv.Quote(string(text[:hotkeys.MaxText])) + "..."
	}
	return strconv.Quote(string(text))
}
