package stats

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// rowCountTimeout is how long RowCounts waits for a node. An estimate is not worth a long wait.
const rowCountTimeout = 2 * time.Second

// RowCounts estimates the rows of all streams, tables and materialized views, by the IDs that plans scan. It omits those whose size is unknown.
func (co *Collector) RowCounts(ctx context.Context, c *catalogcache.Snapshot) map[uint64]int64 {
	nodes, _ := co.All(ctx, &internalv1.StatsRequest{}, rowCountTimeout)
	counts, views := map[uint64]int64{}, map[uint64]*ViewTotals{}
	for _, node := range nodes {
		AddViews(views, node)
		for _, s := range node.Streams {
			counts[c.Whole(s.Stream)] += int64(s.Records)
		}
	}
	for id, v := range views {
		lags := v.Rows == 0 || slices.ContainsFunc(v.Stages, func(g *internalv1.StageStats) bool { return g.Backlog > 0 || g.QueuedBytes > 0 })
		if log := c.Views[ids.StreamID(id)].GetTable(); log != 0 && (lags || v.State != "live") { // a table that was just loaded must not look small
			counts[id] = max(int64(v.Rows), counts[log])
		} else if v.State == "live" {
			counts[id] = int64(v.Rows)
		}
	}
	return counts
}
