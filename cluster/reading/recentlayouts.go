package reading

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// layoutReuse is how long single-row statements share a layout. Its age cannot make a result stale, because each statement has the primary confirm
// that its row is unchanged since the layout's tick.
const layoutReuse = 4 * time.Millisecond

// recentLayouts caches the last layout of each table or view. Those whose IDs map to the same slot replace each other.
type recentLayouts [64]atomic.Pointer[recentLayout]

func (r *recentLayouts) slot(o *sql.Object) *atomic.Pointer[recentLayout] {
	return &r[o.ID%uint64(len(r))]
}

type recentLayout struct {
	catalog *catalogcache.Snapshot
	table   *sql.Object
	made    time.Time
	layout  *Layout
	found   chan struct{} // of a view: closed when layout has been set, or stays nil
}

// recentLayout returns a layout at the newest tick that this node has at hand for a table, or nil. The caller may modify it.
func (gw *Gateway) recentLayout(ctx context.Context, table *sql.Object) *Layout {
	if l := gw.sharedLayout(ctx, table); l != nil {
		return new(*l)
	}
	return nil
}

// sharedLayout is recentLayout for a caller that does not modify the layout.
func (gw *Gateway) sharedLayout(ctx context.Context, table *sql.Object) *Layout {
	if table.Kind != syntax.ObjectTable {
		return nil
	}
	c, slot := gw.catalog(), gw.recent.slot(table)
	if r := slot.Load(); r != nil && r.catalog == c && r.table == table && time.Since(r.made) < layoutReuse {
		return r.layout
	}
	made := time.Now()
	tick := gw.atHand(ctx, table)
	if tick == 0 {
		return nil
	}
	l := gw.At(ctx, table, tick)
	if l != nil {
		slot.Store(&recentLayout{catalog: c, table: table, made: made, layout: l})
	}
	return l
}
