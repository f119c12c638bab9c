package lineage

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// descent is the search for the records behind some rows of one view.
type descent struct {
	*view
	*findings
	// surplus says why the records that it finds may be more than the rows need. It is empty if they are exactly those.
	surplus string
	// merges is set once it has passed an operator whose row can stay the same when some of its input is missing.
	merges *bool
}

// findings is what the descents of a statement have found.
type findings struct {
	scans []*records
	// checks look for gaps in the result. They run last, because records can expire while the statement runs.
	checks []func() error
}

// traceRows runs TRACE without TO.
func (s *Statement) traceRows(emit func(*record.Delta) error) error {
	v := s.target
	rows, err := s.collectAll(s.selected, len(v.identity()), v)
	if err != nil || len(rows) == 0 {
		return err
	}
	found := &findings{}
	selected := selection{cols: pick(v.outs, v.identity()), rows: rows, exact: true}
	if err := v.descend(selected, found, ""); err != nil {
		return err
	}
	count, err := s.emitRecords(found.scans, emit)
	for i := 0; i < len(found.checks) && err == nil; i++ {
		err = found.checks[i]()
	}
	if err == nil && count == 0 && len(s.warnings) == 0 {
		err = v.warnOfNothing(selected)
	}
	return err
}

// descend adds the records behind the selected rows of a view to found.
func (v *view) descend(s selection, found *findings, surplus string) error {
	d := descent{view: v, findings: found, surplus: cmp.Or(surplus, v.surplus), merges: new(bool)}
	found.checks = append(found.checks, func() error { return v.warnOfGaps(s, *d.merges) })
	tied, err := v.otherChoices(s)
	if err == nil && len(tied.rows) > 0 {
		err = d.because("it has all rows among which %q has broken a tie").cover(v.root, tied)
	}
	if err != nil {
		return err
	}
	return d.trace(v.root, s)
}

// because returns the descent for rows that may not all be needed.
func (d descent) because(reason string) descent {
	d.surplus = cmp.Or(d.surplus, fmt.Sprintf(reason, d.obj.Name))
	return d
}

// trace finds the records behind the selected rows of r.
func (d descent) trace(r *tree.Rel, s selection) error {
	if len(s.rows) == 0 {
		return nil
	}
	return d.visit(nil, r, s)
}

// visit finds the records below r that are behind the selected rows at the top of a path to r.
func (d descent) visit(p path, r *tree.Rel, s selection) error {
	switch {
	case !d.hasInput(r):
		return nil
	case r.Kind == tree.RelScan:
		return d.scan(p, r, s)
	case r.Kind == tree.RelJoin:
		return d.join(p, r, s)
	case !d.byRow(r):
		return d.group(p, r, s)
	}
	for i, in := range r.In {
		if err := d.visit(p.then(r, i), in, s); err != nil {
			return err
		}
	}
	return nil
}

// byRow reports whether each row of r needs only one row of each input, whose columns it has.
func (v *view) byRow(r *tree.Rel) bool {
	switch r.Kind {
	case tree.RelWindow:
		return r.Window.Kind != tree.WindowSession || v.added[r] != ""
	case tree.RelTopN:
		return r.Top.Offset == 0 && (r.Top.Place == 0 || r.Top.Limit == 1)
	case tree.RelFilter, tree.RelBarrier, tree.RelExtend, tree.RelVolatile, tree.RelExpand, tree.RelUnnest, tree.RelLate, tree.RelUnion, tree.RelTemporal, tree.RelAsOf:
		return true
	}
	return false
}

// scan returns the records of a stream or table, or continues in a view.
func (d descent) scan(p path, r *tree.Rel, s selection) error {
	in := d.inputs.Of(r)
	if !isView(in.Object) {
		d.scans = append(d.scans, &records{view: d.view, path: p, scan: r, selection: s, surplus: d.surplus})
		return nil
	}
	below := d.s.views[in.Object.ID]
	// Any columns can select rows of the view's query, which spares reading the view. They would also select the rows that it still withholds.
	rows, passed := p.passes(s, r.Scan.Cols[:len(below.outs)])
	var err error
	if !passed || below.withholds() || r.Scan.Drop {
		rows, err = d.reaching(p, r, d.scanIdentity(r), s)
	}
	if err != nil || len(rows.rows) == 0 {
		return err
	}
	return below.descend(rows.mapped(r.Scan.Cols[:len(below.outs)], below.outs), d.findings, d.surplus)
}

// group traces an operator whose rows depend on several rows of an input.
func (d descent) group(p path, r *tree.Rel, s selection) error {
	rows, err := d.reaching(p, r, d.groupIdentity(r), s)
	if err != nil || len(rows.rows) == 0 {
		return err
	}
	switch r.Kind {
	case tree.RelAggregate:
		counts := slices.ContainsFunc(r.Agg.Aggs, func(a *tree.Aggregate) bool { return a.Func == plan.AggCountStar && a.Filter == nil })
		*d.merges = *d.merges || !counts
		rows.exact = rows.exact && !r.Agg.Global // its row exists without input
		return d.trace(r.In[0], rows)
	case tree.RelDistinct:
		*d.merges = true
		return d.trace(r.In[0], rows)
	case tree.RelShared:
		return d.trace(r.Shared.Def.Rel, rows.mapped(r.Shared.Cols, r.Shared.Def.Cols))
	case tree.RelWindow:
		return d.visit(path{{r, 0}}, r.In[0], rows)
	case tree.RelTopN:
		return d.ranking(r, rows)
	case tree.RelOver:
		return d.because("it has the whole partition of each window function of %q").trace(r.In[0], rows)
	case tree.RelSetOp:
		return d.setOperation(r, rows)
	case tree.RelMatch:
		return d.matches(r, rows)
	}
	return d.because("it has all input of the recursive query of %q").cover(r, everything)
}

// groupIdentity returns the columns of r that determine which input its row depends on.
func (v *view) groupIdentity(r *tree.Rel) []int {
	switch r.Kind {
	case tree.RelShared:
		var out []int
		for i, id := range r.Shared.Def.Cols {
			if r.Shared.Def.Need[id] {
				out = append(out, r.Shared.Cols[i])
			}
		}
		return out
	case tree.RelSetOp:
		return r.Branches.Cols
	case tree.RelWindow:
		return append(slices.Clone(r.Window.Keys), r.Window.Start)
	case tree.RelMatch:
		bounds := v.bounds[r.Match]
		return slices.Concat(r.Match.Keys, bounds[:])
	case tree.RelTopN:
		if r.Top.Place != 0 {
			return append(slices.Clone(r.Top.Keys), r.Top.Place)
		}
	}
	return keysOf(r)
}

// ranking traces a top-N whose rows have their place, or follow an offset. Such a row depends on those that rank ahead of it.
func (d descent) ranking(r *tree.Rel, rows selection) error {
	ahead, top := *r, *r.Top
	top.Limit, top.Offset = max(top.Limit+top.Offset, top.Limit), 0
	if ahead.Top = &top; r.Top.Limit < 0 {
		top.Limit = -1
	}
	if at := slices.Index(rows.cols, top.Place); at >= 0 {
		top.Limit = slices.MaxFunc(rows.rows, func(x, y row) int { return cmp.Compare(x[at].Int, y[at].Int) })[at].Int
	}
	if top.Limit != 1 {
		d = d.because("it has the rows that rank ahead of the selected ones in %q")
	}
	return d.visit(path{{&ahead, 0}}, r.In[0], rows.only(top.Keys))
}

// setOperation traces INTERSECT and EXCEPT.
func (d descent) setOperation(r *tree.Rel, rows selection) error {
	b := r.Branches
	*d.merges = true
	if err := d.trace(r.In[0], rows.mapped(b.Cols, b.From[0])); err != nil {
		return err
	}
	right := rows.mapped(b.Cols, b.From[1])
	if b.Kind == syntax.SetIntersect {
		return d.trace(r.In[1], right)
	}
	if right.exact = false; !d.monotonic(r.In[1]) {
		return d.because(explainsAbsence).cover(r.In[1], right)
	}
	return d.trace(r.In[1], right)
}

// matches traces MATCH_RECOGNIZE. A match consists of the rows of its key between its first and its last time.
func (d descent) matches(r *tree.Rel, rows selection) (err error) {
	m, bounds := r.Match, d.bounds[r.Match]
	if len(rows.cols) < len(m.Keys)+len(bounds) {
		if rows, err = d.evaluate(nil, r, d.groupIdentity(r), rows); err != nil || len(rows.rows) == 0 {
			return err
		}
	}
	values, equal := d.values(rows)
	time := d.column(m.Order[0].ID)
	first, last := slices.Index(rows.cols, bounds[0]), slices.Index(rows.cols, bounds[1])
	equal[first], equal[last] = compare("ge", time, d.column(values.Values.Cols[first])), compare("le", time, d.column(values.Values.Cols[last]))
	if slices.ContainsFunc(m.Refs, func(ref *tree.MatchRef) bool { return ref.Prev > 0 }) {
		d, equal = d.because("it has the earlier rows of each key, which PREV can read in %q"), slices.Delete(equal, first, first+1)
	}
	in, _ := d.narrowed(d.inTime(m, r.In[0]), rows.only(m.Keys))
	return d.trace(tree.Join(plan.JoinSemi, in, values, equal...), everything)
}

// inTime returns the rows of a pattern's input that are not late.
func (v *view) inTime(m *tree.MatchRel, in *tree.Rel) *tree.Rel {
	if m.Mark == 0 {
		return in
	}
	above := "gt"
	if v.a.Cols.Of(m.Order[0].ID).Ties {
		above = "ge"
	}
	mark := v.column(m.Mark)
	return tree.Filter(in, tree.New(plan.ExprOr, record.Boolean, 0, tree.IsNull(mark), compare(above, v.column(m.Order[0].ID), mark)))
}
