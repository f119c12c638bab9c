package planner

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// resolvedFor is how long an alert shows an instance that is over, in microseconds: 15 minutes, as long as Alertmanager is told of it.
const resolvedFor = 15 * 60 * 1_000_000

// Alert is an alert while it is planned.
type Alert struct {
	Statement *syntax.CreateAlert
	Query     *tree.Query
	Order     []tree.SortColumn // the first row of several with the same labels counts
	Outs      []tree.Output     // the query's own
	Labels    []int             // columns; nil: the key
	On        int               // columns that begin and end an instance; 0: each row is one
	Off       int
}

// Plan plans the alert, whose query is a view's.
func (x *Alert) Plan(a *tree.Analysis) (out *plan.Plan, err error) {
	p, err := planned(a, x.Query, slices.Concat([]int{x.On, x.Off}, x.Labels, tree.OrderIDs(x.Order))...)
	if err == nil {
		err = p.run(func() { out = x.build(p) })
	}
	return out, err
}

// build cuts the alert into stages.
func (x *Alert) build(p *planner) *plan.Plan {
	ids, names := x.Query.IDs(), x.Query.Names()
	for _, flag := range []int{x.On, x.Off} {
		if flag != 0 {
			ids, names = append(ids, flag), append(names, p.a.Cols.Of(flag).Name)
		}
	}
	need := tree.SetOf(append(slices.Clone(ids), tree.OrderIDs(x.Order)...))
	st := p.build(x.Query.Rel, need)
	x.checkLeaves(p, st) // before the labels: whose rows never leave needs another query, not other labels
	labels := x.Labels
	if labels == nil {
		labels = x.keyOf(p, st)
	}
	told := tree.SetOf(p.a.told(labels))
	unique := slices.ContainsFunc(st.keys, told.HasAll)
	appendOnly := st.appendOnly
	p.together(st, need, labels)
	// The operator relies on at most one row for each instance at the end of a tick.
	if !unique {
		p.settle(st, need, append(slices.Clone(labels), tree.OrderIDs(x.Order)...)...)
		p.narrow(st, need)
		p.add(st, plan.Op{Kind: plan.OpTopN, TopN: &plan.TopN{Func: plan.RankRowNumber, Keys: st.positions(labels), Order: st.sortKeys(x.Order), Limit: 1, AppendOnly: appendOnly}})
		p.a.SharedLabels = true
		p.a.Note("several rows may have the same labels: the first one is used")
	}
	p.project(st, ids, names)
	width := len(x.Outs)
	op := &plan.Alert{Keys: st.positions(labels), For: x.Statement.For, Keep: x.Statement.Keep, Resolved: resolvedFor}
	if x.On != 0 {
		op.On, op.Off = width+1, width+2
	}
	schema := slices.Concat(st.schema()[:width], plan.AlertColumns) // without the flags: they are for the operator alone
	p.add(st, plan.Op{Kind: plan.OpAlert, Schema: schema, Alert: op})
	out := p.plan(st, x.Query)
	out.Output = append(out.Output, plan.AlertColumns...)
	out.Placed = st.placed(x.Query)
	if len(op.Keys) > 0 {
		out.Key = op.Keys
	}
	return out
}

// keyOf returns the columns that tell the query's rows apart, or ends planning where there are none among its outputs.
func (x *Alert) keyOf(p *planner, st *stream) []int {
	if st.unique(nil) { // one row at most
		return []int{}
	}
	if at := p.a.keyOf(st, x.Query); at != nil {
		ids := make([]int, len(at))
		for i, k := range at {
			ids[i] = x.Outs[k].ID
		}
		return ids
	}
	for _, key := range st.keys { // what is missing is told by its name
		if missing := slices.DeleteFunc(slices.Clone(key), func(id int) bool { return slices.Contains(x.Query.IDs(), id) }); len(missing) > 0 {
			if names := p.names(missing); !slices.Contains(names, "") {
				p.stop(x.Statement.Src.Fail(x.Statement.Query.At, syntax.StateColumnRef, fmt.Sprintf("add %s to the select list, or specify WITH (labels = '%s')", strings.Join(names, ", "), syntax.NameText(x.Outs[0].Name)),
					"alert %q has no key that identifies its rows", x.Statement.Name))
			}
		}
	}
	p.stop(x.Statement.Src.Fail(x.Statement.Query.At, syntax.StateColumnRef, fmt.Sprintf("specify the identifying columns: WITH (labels = '%s')", syntax.NameText(x.Outs[0].Name)), "alert %q has no key that identifies its rows", x.Statement.Name))
	return nil
}

func (p *planner) names(ids []int) []string {
	out := make([]string, len(ids))
	for i, id := range ids {
		out[i] = p.a.Cols.Of(id).Name
	}
	return out
}

// checkLeaves refuses rows that stay for ever, as those of a stream and of a window that is over do: what they begin would never be resolved.
func (x *Alert) checkLeaves(p *planner, st *stream) {
	if !readsAny(x.Query.Rel) { // it fires for as long as the cluster runs, which is what it is for
		return
	}
	time := 0
	ofTime := func(id int) bool { return p.a.Cols.Of(id).Timed || p.a.Cols.Of(id).Window != nil }
	changes := func(key []int) bool { return !slices.ContainsFunc(key, ofTime) }
	if !st.appendOnly && (len(st.keys) == 0 || slices.ContainsFunc(st.keys, changes)) || leavesByTime(x.Query.Rel) {
		return
	}
	if len(st.keys) > 0 {
		if at := slices.IndexFunc(st.keys[0], ofTime); at >= 0 {
			time = st.keys[0][at]
			if w := p.a.Cols.Of(time).Window; w != nil && !w.End && w.Twin != 0 {
				time = w.Twin
			}
		}
	}
	what := "rows of a stream"
	if x.Statement.StaysByWindow = time != 0; time != 0 {
		what = "the rows of closed windows"
	}
	p.stop(x.Statement.Src.Fail(x.Statement.Query.At, syntax.StateParameter, x.leavingHint(p, st, time), "alert %q would never be resolved: %s are never removed", x.Statement.Name, what))
}

// leavingHint suggests queries whose rows leave again. It names only columns that their FROM has. time is the column of a window, or 0.
func (x *Alert) leavingHint(p *planner, st *stream, time int) string {
	const general = "select the newest row per key with DISTINCT ON and ORDER BY a time, or let rows expire by comparing a time with now() in WHERE"
	from, scan := x.Statement.Query.From, shown(x.Query.Rel)
	if scan == nil || len(from) != 1 || from[0].Kind != syntax.FromRelation || !strings.HasSuffix("."+scan.Object.Name, "."+from[0].Name) {
		return general
	}
	nameOf := func(fits func(id int, info *tree.ColumnInfo) bool, ids ...int) string {
		for _, id := range ids {
			if at := slices.Index(scan.Cols, id); at >= 0 && at < len(scan.Object.Columns) && fits(id, p.a.Cols.Of(id)) {
				return syntax.NameText(scan.Names[at])
			}
		}
		return ""
	}
	column := plan.ColTime
	if scan.Kind != plan.ScanStream {
		column = nameOf(func(_ int, c *tree.ColumnInfo) bool { return c.Type.IsInstant() }, append([]int{time}, scan.Cols...)...)
	}
	if column == "" {
		return fmt.Sprintf("add a time to %s, such as _time AS arrived; then %s", syntax.NameText(from[0].Name), general)
	}
	label := nameOf(func(id int, c *tree.ColumnInfo) bool {
		return !c.Timed && c.Window == nil && (time == 0 || slices.Contains(st.keys[0], id))
	}, slices.Concat(x.Labels, x.Query.IDs(), scan.Cols)...)
	expire := fmt.Sprintf("let rows expire, WHERE %s > now() - INTERVAL '5 minutes'", column)
	if label == "" {
		return expire
	}
	return fmt.Sprintf("select the newest row per key, FROM (SELECT DISTINCT ON (%s) * FROM %s ORDER BY %s, %s DESC) x, or %s", label, syntax.NameText(from[0].Name), label, column, expire)
}

// leavesByTime tells whether rows of r go as now() moves on.
func leavesByTime(r *tree.Rel) bool {
	switch {
	case r.Kind == tree.RelReached:
		return true
	case r.Kind == tree.RelShared:
		return leavesByTime(r.Shared.Def.Rel)
	case r.Kind == tree.RelScan && r.Scan.Kind == plan.ScanView && r.Scan.Object.Plan != nil:
		return slices.ContainsFunc(r.Scan.Object.Plan.Stages, func(s plan.Stage) bool {
			return slices.ContainsFunc(s.Ops, func(op plan.Op) bool { return op.Kind == plan.OpReached })
		})
	}
	return slices.ContainsFunc(r.In, leavesByTime)
}
