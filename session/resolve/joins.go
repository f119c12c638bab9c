package resolve

import (
	"cmp"
	"context"
	"sync"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// RowCounter estimates the rows of all relations in the cluster. See stats.Collector.
type RowCounter interface {
	RowCounts(ctx context.Context, c *catalogcache.Snapshot) map[uint64]int64
}

// NewJoins returns the options for planning the joins of a view by the current row counts, which are gathered only if it has a join.
func (nr *Resolver) NewJoins(ctx context.Context, width int) *tree.JoinOptions {
	c := nr.catalog.Snapshot()
	if nr.Counter == nil {
		return nil
	}
	counts := sync.OnceValue(func() map[uint64]int64 { return nr.Counter.RowCounts(ctx, c) })
	return &tree.JoinOptions{Partitions: cmp.Or(width, catalog.DefaultWidth(c.State)), Rows: func(object uint64) int64 { return counts()[object] }}
}

// JoinsFor is NewJoins for a statement. A replacement keeps the joins that the old view has too.
func (nr *Resolver) JoinsFor(ctx context.Context, st *syntax.CreateView) *tree.JoinOptions {
	c, joins := nr.catalog.Snapshot(), nr.NewJoins(ctx, st.Partitions)
	old := c.ByName[st.Name]
	if joins == nil || !st.Replace || old == nil || old.Kind != syntax.ObjectView {
		return joins
	}
	joins.Partitions = cmp.Or(st.Partitions, c.ViewWidth(old.ID))
	return compile.KeepingJoins(old.Plan, *joins)
}
