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
const viewLayoutReuse = 5 * time.Millisecond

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

// ShareViewLayout offers the result of Readable to later statements, if the plan is a lookup in a view. c and began are from before that call.
func (gw Gateway) ShareViewLayout(c *catalogcache.Snapshot, p *plan.Plan, l *Layout, began time.Time) {
	view := lookedUpView(c, p)
	if view == nil || l.Alone || time.Since(began) >= viewLayoutReuse || gw.n.TickAge(l.Tick) > ofOne-viewLayoutReuse {
		return
	}
	shared := &Layout{Tick: l.Tick, nodes: maps.Clone(l.nodes), unasked: true, maxStaleness: gw.n.cfg.MaxStaleness}
	gw.n.recent.slot(view).Store(&recentLayout{catalog: c, table: view, made: began, layout: shared})
}

// ViewAsNow is AsNow for a lookup in a view, outside a transaction. If it returns nil, call Readable and ShareViewLayout.
func (gw Gateway) ViewAsNow(p *plan.Plan, heard ids.Tick) *Layout {
	view := lookedUpView(gw.n.catalog(), p)
	if view == nil {
		return nil
	}
	r := gw.recentViewLayout(view, heard)
	if r == nil || r.needsRenewal() && !r.renewal.Swap(true) {
		return nil
	}
	l := *r.layout
	l.asNow = heard
	return &l
}

// recentViewLayout returns a view's shared layout if it is valid and includes a tick, and otherwise nil.
func (gw Gateway) recentViewLayout(view *sql.Object, heard ids.Tick) *recentLayout {
	r := gw.n.recent.slot(view).Load()
	if r == nil || r.catalog != gw.n.catalog() || r.table != view || r.layout.Tick < heard || time.Since(r.made) >= viewLayoutReuse {
		return nil
	}
	return r
}

// needsRenewal reports whether one statement should find the next layout now, so that not all have to when this one expires.
func (r *recentLayout) needsRenewal() bool {
	return !r.renewal.Load() && time.Since(r.made) >= viewLayoutReuse/2
}
