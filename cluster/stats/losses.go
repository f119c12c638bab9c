package stats

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// LossCause is the way in which an input has lost rows. It completes the sentence "rows of x have been ...".
type LossCause string

// The causes of a Loss.
const (
	LossTrimmed   LossCause = "removed by retention or TRUNCATE"
	LossCompacted LossCause = "removed by compaction"
	LossErased    LossCause = "erased"
	LossExpired   LossCause = "removed by its retention" // the input is a view
)

// Loss says that a direct input of a view no longer has all the rows that the view may have read.
type Loss struct {
	Input uint64 // the ID of the stream or view
	Name  string
	Cause LossCause
	Tick  uint64 // no lost record has arrived later; 0 if that is unknown
}

// CensusFor asks all nodes for the census that Losses needs for a view.
func (co *Collector) CensusFor(ctx context.Context, c *catalogcache.Snapshot, view uint64) Census {
	scope := ScopeOf(c, view)
	nodes, _ := co.All(ctx, &internalv1.StatsRequest{InputsOf: view, Objects: scope}, peers.AskTimeout)
	return CensusOf(c, nodes).Within(scope)
}

// Losses returns what the direct inputs of a view may have lost by a tick. The census must be of a StatsRequest with InputsOf. Records can expire
// at any time, so the result covers a query only if the census was taken after it.
func (census Census) Losses(c *catalogcache.Snapshot, def *internalv1.ViewDef, tick uint64) (out []Loss) {
	lost := LostInputs(c, def, census.MayBeTrimmed(c), tick)
	for _, id := range depgraph.InputsOf(def) {
		add := func(cause LossCause, tick uint64) { out = append(out, Loss{c.Newest(id), c.NameOf(id), cause, tick}) }
		stream := c.Streams[ids.StreamID(id)]
		if stream == nil {
			// A predecessor of the input may have had a shorter retention.
			if slices.Contains(lost, id) || c.Views[ids.StreamID(c.Newest(id))].GetExpired().GetTick() > 0 || c.Views[ids.StreamID(c.Newest(id))].GetExpired().GetColumn() != "" {
				add(LossExpired, 0)
			}
			continue
		}
		log := cmp.Or(stream.Stream.Log, id)
		switch {
		case catalog.IsCompactedTopic(c.Streams[ids.StreamID(log)]):
			add(LossCompacted, 0)
		case slices.Contains(lost, id) && census.Missing > 0:
			add(LossTrimmed, 0)
		case slices.Contains(lost, id):
			add(LossTrimmed, census.Removed[id].Tick)
		}
		if through := erasedSince(c, log, catalog.Ancestor(def)); through > 0 {
			add(LossErased, through)
		}
	}
	return out
}

// erasedSince returns a tick that no record of a log exceeds which was erased after a view was created, or 0 if there is no such record.
func erasedSince(c *catalogcache.Snapshot, log, view uint64) (tick uint64) {
	for i, e := range c.State.Erasures {
		if len(e.Erased) == 0 {
			continue
		}
		// The erasures that the catalog has forgotten are older than its first one, and may be of any log.
		forgotten := i == 0 && catalog.MayHaveForgottenErasures(c.State)
		for _, m := range e.Erased {
			if view < m.FirstView && (forgotten || c.Whole(m.Log) == log) {
				tick = max(tick, m.ThroughTick)
			}
		}
	}
	return tick
}
