package lineage

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// lifetimeColumn names the start of a key's lifetime.
const lifetimeColumn = "_lifetime"

// replaceTTL expresses state_ttl with the operators of an ad hoc query. A key starts afresh after a pause of the TTL, so each of its lifetimes is
// a session window over the arrival times. An ad hoc query cannot read those times from a view, and then keeps all rows that might count.
func (v *view) replaceTTL() {
	stamped := true
	v.each(v.root, func(r *tree.Rel) {
		if r.Kind == tree.RelScan && r.Scan.Kind == plan.ScanView && len(r.Scan.Cols) > len(r.Scan.Object.Columns) {
			stamped = false
			v.withoutStamps(r)
		}
	})
	v.each(v.root, func(r *tree.Rel) {
		ttl := r.TTL
		if r.TTL = nil; ttl == nil || v.def.StateTTL == 0 {
			return
		}
		if !stamped {
			v.surplus = fmt.Sprintf("it ignores the state_ttl of %q, which reads a view", v.obj.Name)
		}
		deduplicates := ttl.Deduplicate || ttl.Earliest
		switch {
		case r.Kind == tree.RelJoin:
			own := len(r.Preds) - len(ttl.Stamps)
			for _, n := range r.Preds[own:] {
				v.ttl[n] = true
			}
			if !stamped {
				r.Preds = r.Preds[:own]
			}
		case !stamped && deduplicates:
			in := r.In[0]
			if r.Top.Place != 0 {
				in = tree.Extend(in, tree.Item{ID: r.Top.Place, Node: tree.BigInt(1, 0)})
			}
			*r = tree.Rel{Kind: tree.RelExtend, In: []*tree.Rel{in}}
		case stamped:
			v.divideIntoLifetimes(r, ttl.Stamps[0].Time, deduplicates)
		}
	})
}

// withoutStamps replaces the arrival columns of a view's scan by NULL.
func (v *view) withoutStamps(r *tree.Rel) {
	scan, n := *r.Scan, len(r.Scan.Object.Columns)
	var nulls []tree.Item
	for _, id := range scan.Cols[n:] {
		nulls = append(nulls, tree.Item{ID: id, Node: tree.Null(v.a.Cols.Of(id).Type, 0)})
	}
	scan.Cols, scan.Names = scan.Cols[:n], scan.Names[:n]
	*r = *tree.Extend(&tree.Rel{Kind: tree.RelScan, Scan: &scan}, nulls...)
}

// divideIntoLifetimes makes a deduplication keep a row of each lifetime of a key, and any other operator see only the current lifetime.
func (v *view) divideIntoLifetimes(r *tree.Rel, arrival int, deduplicates bool) {
	w := &tree.WindowRel{Kind: tree.WindowSession, Time: arrival, Size: v.def.StateTTL, Keys: keysOf(r)}
	w.Start, w.End = v.a.NewColumn(lifetimeColumn, record.TimestampTZ), v.a.NewColumn("expiry", record.TimestampTZ)
	lifetimes := &tree.Rel{Kind: tree.RelWindow, In: []*tree.Rel{r.In[0]}, Window: w}
	v.added[lifetimes] = stepTTL
	if r.In[0] = lifetimes; deduplicates {
		top := *r.Top
		top.Keys, r.Top = append(slices.Clone(top.Keys), w.Start), &top
		return
	}
	// As in a view, a key expires at the first step of now() that has reached its time.
	step := tree.Constant(record.Value{Type: record.IntervalT, Interval: record.Interval{Micros: plan.NowStep}}, 0)
	now := tree.Call("date_bin", record.TimestampTZ, 0, step, tree.New(plan.ExprNow, record.TimestampTZ, 0), tree.Constant(record.Value{Type: record.TimestampTZ}, 0))
	r.In[0] = tree.Filter(lifetimes, compare("gt", v.column(w.End), now))
	v.added[r.In[0]] = stepTTL
}

// keysOf returns the columns by which an operator divides its input into independent groups.
func keysOf(r *tree.Rel) []int {
	switch r.Kind {
	case tree.RelAggregate:
		return r.Agg.Keys
	case tree.RelDistinct:
		return r.Cols
	case tree.RelTopN:
		return r.Top.Keys
	case tree.RelOver:
		return r.Over.Keys
	case tree.RelMatch:
		return r.Match.Keys
	case tree.RelWindow:
		return r.Window.Keys
	}
	return nil
}
