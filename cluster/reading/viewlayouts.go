package reading

import (
	"maps"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// Readable asks every primary for its progress, which costs far more than reading one row. Lookups in a view therefore share its result.
// Each checks that its row is still the same in its partition, so it returns what it would at any tick that has become readable since.

// viewLayoutReuse is how long lookups share a view's layout, from the moment at which Readable began. Readable waits for writes that are
// this much younger than aMoment, so that the last of these lookups still sees all that it must.
const viewLayoutReuse = 15 * time.Millisecond

// sharesLayouts reports whether o is a view whose rows change only by deltas. Retention removes rows without one.
func sharesLayouts(o *sql.Object) bool {
	return o != nil && o.Kind == syntax.ObjectView && o.Plan.Retention == 0
}

// lookedUpView returns the view of a lookup that can share a layout, or nil.
func lookedUpView(c *catalogcache.Snapshot, p *plan.Plan) *sql.Object {
	if !isLookup(p) {
		return nil
	}
	scan := p.Stages[0].Ops[0].Scan
	view := c.Objects[ids.StreamID(scan.Object)]
	if !sharesLayouts(view) || !ofOneRow(scan, view) {
		return nil
	}
	if parts, _ := placedIn(c, scan); len(parts) != 1 {
		return nil
	}
	return view
}

// ShareViewLayout returns the result of find, which calls Readable. If the plan is a lookup in a view, other statements may use that result.
func (gw *Gateway) ShareViewLayout(p *plan.Plan, find func() (*Layout, error)) (*Layout, error) {
	c := gw.catalog()
	view := lookedUpView(c, p)
	if view == nil {
		return find()
	}
	r := &recentLayout{catalog: c, table: view, made: time.Now(), found: make(chan struct{})}
	defer close(r.found)
	gw.sought.slot(view).Store(r)
	l, err := find()
	if err == nil && !l.Alone && gw.applied.TickAge(l.Tick) <= ofOne-viewLayoutReuse {
		r.layout = &Layout{Tick: l.Tick, nodes: maps.Clone(l.nodes), unasked: true, maxStaleness: gw.cfg.MaxStaleness}
		gw.recent.slot(view).Store(r)
	}
	return l, err
}

// ViewAsNow is AsNow for a lookup in a view, outside a transaction. If it returns nil, call ShareViewLayout.
func (gw *Gateway) ViewAsNow(p *plan.Plan, heard ids.Tick) *Layout {
	view := lookedUpView(gw.catalog(), p)
	if view == nil {
		return nil
	}
	shared := gw.sharedViewLayout(view, heard)
	if shared == nil {
		return nil
	}
	l := *shared
	l.asNow = heard
	return &l
}

// sharedViewLayout returns a view's shared layout if it includes a tick, and otherwise nil. If that layout has expired and another statement is
// finding the next one, it waits for the result: otherwise all concurrent lookups would call Readable.
func (gw *Gateway) sharedViewLayout(view *sql.Object, heard ids.Tick) *Layout {
	valid := func(r *recentLayout) bool {
		return r != nil && r.catalog == gw.catalog() && r.table == view && time.Since(r.made) < viewLayoutReuse
	}
	r := gw.recent.slot(view).Load()
	if !valid(r) {
		if r = gw.sought.slot(view).Load(); !valid(r) {
			return nil
		}
		select {
		case <-r.found:
		case <-time.After(viewLayoutReuse - time.Since(r.made)): // that statement may be waiting for a tick that this one does not need
			return nil
		}
	}
	if r.layout == nil || r.layout.Tick < heard {
		return nil
	}
	return r.layout
}
