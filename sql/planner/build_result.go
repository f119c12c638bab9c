package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/explain"
	"github.com/millrace/millrace/sql/tree"
)

// keyOf returns the positions of the columns that identify a row among the outputs, or nil when one is missing. A window's
// start and end are one.
func (a *rewriter) keyOf(s *stream, q *tree.Query) []int {
	at := func(id int) int { return slices.IndexFunc(q.Outs, func(o tree.Output) bool { return o.ID == id }) }
	for _, key := range s.keys {
		var out []int
		ok := len(key) > 0
		for _, id := range key {
			i := at(id)
			w := a.Cols.Of(id).Window
			switch {
			case i >= 0:
				out = append(out, i)
			case w != nil && at(w.Twin) >= 0 && slices.Contains(key, w.Twin) && (w.Closes || !w.End):
				// told by the other bound
			default:
				ok = false
			}
		}
		if ok && len(out) > 0 {
			return out
		}
	}
	return nil
}

// Select plans a checked ad-hoc query.
func Select(a *tree.Analysis, q *tree.Query) (*plan.Plan, error) {
	missing := tree.IDSet{}
	if a.Joins { // as it is written: who asks has put NULL for the parameters, for which hardly a join would be left
		unmatched(q.Rel, missing)
	}
	var key, order []int
	if a.ByKey && len(q.Sort) == 0 && !q.Cut() {
		key = elementKey(a, q.Rel)
	}
	p, err := planned(a, q, key...)
	if err != nil {
		return nil, err
	}
	if a.ByKey && len(q.Sort) == 0 && q.Cut() { // LIMIT alone takes the rows that would come first without it
		for _, id := range firstBy(q.Rel) {
			q.Sort = append(q.Sort, tree.SortColumn{ID: id})
		}
	}
	ids, names := q.IDs(), q.Names()
	need := tree.SetOf(ids)
	need.AddAll(tree.OrderIDs(q.Sort))
	arranged := len(q.Sort) > 0 || q.Cut()
	if a.ByKey && !arranged && key == nil {
		if key = tableKey(q.Rel); key == nil && a.Systems {
			key = attributeOrder(q.Rel)
		}
	}
	need.AddAll(key)
	var out *plan.Plan
	err = p.run(func() {
		st := p.build(q.Rel, need)
		if arranged {
			p.resultFirst(st, q)
			p.sorted(st, q.Sort, q.Limit, q.Offset, need)
		} else if a.ByKey {
			ids, names, order = p.ordered(st, key, ids, names)
		}
		p.result(st, ids, names)
		out = p.plan(st, q)
		out.Order = order
	})
	if err == nil {
		for i, o := range q.Outs {
			if missing[o.ID] {
				out.Unmatched = append(out.Unmatched, i)
			}
		}
	}
	return out, err
}

// unmatched collects the columns that are NULL where an outer join finds no match.
func unmatched(r *tree.Rel, missing tree.IDSet) {
	if r.Kind == tree.RelJoin && (r.Join == plan.JoinLeft || r.Join == plan.JoinFull) || r.Kind == tree.RelTemporal && r.Temporal.Outer || r.Kind == tree.RelAsOf && r.Join == plan.JoinLeft {
		missing.AddAll(r.In[1].Outs())
	}
	if r.Kind == tree.RelJoin && (r.Join == plan.JoinRight || r.Join == plan.JoinFull) {
		missing.AddAll(r.In[0].Outs())
	}
	for _, in := range r.In {
		unmatched(in, missing)
	}
}

// shown returns the scan of the only object that a query shows rows of; nil: it is another query.
func shown(r *tree.Rel) *tree.ScanRel {
	for r.Kind == tree.RelFilter || r.Kind == tree.RelBarrier || r.Kind == tree.RelExtend {
		r = r.In[0]
	}
	if r.Kind != tree.RelScan {
		return nil
	}
	return r.Scan
}

// elementKey returns the columns that number the rows of set-returning functions and VALUES, or nil. Without them, equal rows
// would be returned together.
func elementKey(a *tree.Analysis, r *tree.Rel) []int {
	first := r
	for len(first.In) > 0 || first.Kind == tree.RelShared {
		if first.Kind == tree.RelShared {
			first = first.Shared.Def.Rel
		} else {
			first = first.In[0]
		}
	}
	if first.Kind != tree.RelValues && r.Stateful() { // the keys of stored rows would enlarge joins and sorts
		return nil
	}
	order := a.RowOrder(r)
	if slices.ContainsFunc(order, func(k tree.SortColumn) bool { return k.Desc || k.NullsFirst }) {
		return nil
	}
	return tree.OrderIDs(order)
}

// tableKey returns the key of the only table that a query shows rows of; nil: it is another query.
func tableKey(r *tree.Rel) []int {
	if sc := shown(r); sc != nil && sc.Object != nil && sc.Object.Table {
		return keyOfRows(sc)
	}
	return nil
}

// attributeOrder returns the columns that order a join with pg_attribute by position. Drivers such as ADBC list a table's columns without ORDER BY.
func attributeOrder(r *tree.Rel) (order []int) {
	switch r.Kind {
	case tree.RelScan:
		for i, name := range r.Scan.Names {
			if r.Scan.Kind == plan.ScanSystem && (name == "attrelid" || name == "attnum") {
				order = append(order, r.Scan.Cols[i])
			}
		}
	case tree.RelFilter, tree.RelExtend, tree.RelJoin:
		for _, in := range r.In {
			if order = attributeOrder(in); order != nil && slices.Contains(r.Outs(), order[0]) {
				return order
			}
		}
		return nil
	}
	return order
}

func keyOfRows(sc *tree.ScanRel) (key []int) {
	if sc.Kind != plan.ScanView {
		return nil
	}
	for _, k := range sc.Object.Key {
		key = append(key, sc.Cols[k])
	}
	return key
}

// firstBy returns by which columns LIMIT alone takes rows, so that the first ones can be read without all others: by their key, or as a stream's
// records came. nil: by all columns.
func firstBy(r *tree.Rel) (order []int) {
	sc := shown(r)
	if sc == nil {
		return nil
	}
	if sc.Kind != plan.ScanStream {
		return keyOfRows(sc)
	}
	for _, name := range plan.Arrival {
		at := slices.Index(sc.Names, name)
		if at < 0 {
			return nil
		}
		order = append(order, sc.Cols[at])
	}
	return order
}

// ordered returns by which columns a small result is put in order (see plan.Plan.Order): by the table's key, which goes along behind the result's
// columns where it isn't one of them, or else by what identifies a row, if the result has it.
func (p *planner) ordered(s *stream, table, ids []int, names []string) ([]int, []string, []int) {
	var order []int
	if len(table) > 0 {
		for _, id := range table {
			at := slices.Index(ids, id)
			if at < 0 {
				at, ids, names = len(ids), append(ids[:len(ids):len(ids)], id), append(names[:len(names):len(names)], p.a.Cols.Of(id).Name)
			}
			order = append(order, at)
		}
		return ids, names, order
	}
	for _, key := range s.keys {
		if order = order[:0]; len(key) > 0 {
			for _, id := range key {
				order = append(order, slices.Index(ids, id))
			}
			if !slices.Contains(order, -1) {
				return ids, names, order
			}
		}
	}
	return ids, names, nil
}

// View plans the checked query of a materialized view, with what is known of its rows.
func View(a *tree.Analysis, q *tree.Query) (*plan.Plan, error) {
	p, err := planned(a, q)
	if err != nil {
		return nil, err
	}
	var out *plan.Plan
	err = p.run(func() {
		var st *stream
		if a.View.Retention > 0 {
			st = p.retained(q)
		} else if a.View.Stamps {
			st = p.appended(q)
		} else {
			st = p.build(q.Rel, tree.SetOf(q.IDs()))
			p.result(st, q.IDs(), q.Names())
		}
		out = p.plan(st, q)
		out.Key, out.Placed, out.Times = p.a.keyOf(st, q), st.placed(q), p.a.timesOf(q)
		out.Retention = a.View.Retention
		if v := p.a.joins; v != nil {
			out.Joins, out.JoinCost = v.choices, v.cost
		}
		p.clockByTick(q, out)
		out.ReadGroups()
		p.checkTTL(out)
	})
	return out, err
}

// planned rewrites q and returns what plans the rest.
func planned(a *tree.Analysis, q *tree.Query, extra ...int) (*planner, error) {
	w := newRewriter(a)
	if err := w.prepare(q, extra...); err != nil {
		return nil, err
	}
	return newPlanner(w), nil
}

// resultFirst makes the result's columns the first ones, under their names, and those that are there to sort by the rest.
func (p *planner) resultFirst(s *stream, q *tree.Query) {
	ids, names := tree.Unique(q.IDs()), []string{}
	for _, id := range ids {
		for _, o := range q.Outs {
			if o.ID == id {
				names = append(names, o.Name)
				break
			}
		}
	}
	for _, k := range q.Sort {
		if !slices.Contains(ids, k.ID) {
			ids = append(ids, k.ID)
			names = append(names, explain.Expr(s.expr(p.a.ColumnNode(k.ID, 0)), s.schema()))
		}
	}
	p.project(s, ids, names)
}

// result makes the stream's columns the statement's result, at the node that was asked.
func (p *planner) result(s *stream, ids []int, names []string) {
	if p.live {
		p.project(s, ids, names)
		return
	}
	if s.st != p.gate {
		p.project(s, ids, names)
		p.move(s, plan.Exchange{Key: []int{}, Gather: true})
		return
	}
	p.project(s, ids, names)
}

func (p *planner) plan(s *stream, q *tree.Query) *plan.Plan {
	out := &plan.Plan{Version: plan.AdHocVersion, Stages: p.numbered(s.st), Notes: p.a.Notes}
	if p.live {
		out.Version, out.Revision = plan.Version, plan.Revision
		out.SharedLabels, out.FiltersAfterGrouping = p.a.SharedLabels, p.a.FiltersAfterGrouping
	}
	plan.Localize(out.Stages, p.a.Locale())
	p.fillLanes(out.Stages)
	if p.a.AsView {
		out.SetLenient()
	}
	for _, o := range q.Outs {
		out.Output = append(out.Output, p.a.Field(o.Name, o.ID))
	}
	return out
}
