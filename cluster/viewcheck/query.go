package viewcheck

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// query has the selected rows of a view twice, as rewritten trees. Planning changes the trees, so each plan needs its own query.
type query struct {
	*bind.Analyzer
	definition *syntax.CreateView
	computed   *tree.Query // nil if the view's text cannot be bound
	unbound    error       // the reason for that
	stored     *tree.Query
	unordered  bool // see orderByArrival
}

func (v *verification) bind() (*query, error) {
	q := &query{Analyzer: bind.NewAnalyzer(&syntax.Source{}, v.c, nil)}
	if q.computed, q.definition, q.unbound = q.ViewQuery(v.view); q.unbound == nil {
		// The scans that drop late rows are decided before the condition is added, which could turn a join into an interval join.
		q.View.Final = q.definition.EmitFinal
		q.View.FinalOver = q.FinalOver(q.computed)
		q.unbound = planner.Rewrite(&q.Analysis, q.computed)
	}
	if q.unbound != nil {
		q.Analyzer, q.computed = bind.NewAnalyzer(&syntax.Source{}, v.c, nil), nil
	} else {
		q.orderByArrival(v.view.Plan)
	}
	var err error
	q.stored, err = q.Query(&syntax.Select{
		Items: []syntax.SelectItem{{Expr: &syntax.Star{}}}, From: []*syntax.FromItem{{Kind: syntax.FromRelation, Name: v.view.Name}},
	})
	if err != nil {
		return nil, err
	}
	if v.view.Kind == syntax.ObjectAlert {
		width := len(q.stored.Outs) - len(plan.AlertColumns)
		state := q.ColumnNode(q.stored.Outs[width].ID, 0)
		q.stored.Rel, q.stored.Outs = tree.Filter(q.stored.Rel, compare("ne", state, tree.Text(plan.AlertResolved, 0))), q.stored.Outs[:width]
	}
	if v.req.Where != "" {
		if err := q.restrict(v.view.Bare(), v.req.Where, v.req.Locale); err != nil {
			return nil, withoutPosition(err)
		}
	}
	if q.computed != nil && !slices.EqualFunc(q.computed.Outs, q.stored.Outs, func(a, b tree.Output) bool { return q.Cols.Of(a.ID).Type == q.Cols.Of(b.ID).Type }) {
		q.computed, q.unbound = nil, errors.New("its columns now have other types")
	}
	return q, nil
}

// orderByArrival makes the query's deduplications prefer the earlier tick, as the view's do whatever _time says. It sets q.unordered instead
// if it cannot tell which top-N operators those are.
func (q *query) orderByArrival(view *plan.Plan) {
	wanted, ticks := 0, map[*tree.TopRel]int{}
	for _, s := range view.Stages {
		for _, op := range s.Ops {
			if op.Deduplicate != nil && !op.Deduplicate.Replaces {
				wanted++
			}
		}
	}
	if wanted == 0 {
		return
	}
	candidates := 0
	q.WalkAll(q.computed.Rel, func(r *tree.Rel) {
		if !keepsFirst(r) {
			return
		}
		candidates++
		at := slices.IndexFunc(r.Top.Order, func(k tree.SortColumn) bool { return !slices.Contains(r.Top.Keys, k.ID) })
		if at < 0 {
			return
		}
		if tick := q.hiddenColumn(r.Top.Order[at].ID, plan.ColTick); tick != 0 && slices.Contains(r.In[0].Outs(), tick) {
			ticks[r.Top] = tick
		}
	})
	if q.unordered = candidates != wanted || len(ticks) != wanted; q.unordered {
		return
	}
	for top, tick := range ticks {
		top.Order = slices.Concat([]tree.SortColumn{{ID: tick}}, top.Order)
	}
}

// keepsFirst reports whether an operator keeps the first row of each key.
func keepsFirst(r *tree.Rel) bool {
	return r.Kind == tree.RelTopN && r.Top.Func == plan.RankRowNumber && r.Top.Limit == 1 && r.Top.Offset == 0
}

// hiddenColumn returns a hidden column of the stream's scan that has another column, or 0.
func (q *query) hiddenColumn(beside int, name string) (id int) {
	q.WalkAll(q.computed.Rel, func(r *tree.Rel) {
		if r.Kind == tree.RelScan && r.Scan.Kind == plan.ScanStream && slices.Contains(r.Scan.Cols, beside) {
			if at := slices.Index(r.Scan.Names, name); at >= len(r.Scan.Object.Columns) {
				id = r.Scan.Cols[at]
			}
		}
	})
	return id
}

// restrict applies a condition to both trees.
func (q *query) restrict(view, where string, locale *record.Locale) error {
	statements, err := parser.Parse("SELECT 1 WHERE (" + where + "\n)")
	if err != nil {
		return err
	}
	s, ok := statements[0].(*syntax.Select)
	if !ok || len(statements) != 1 || s.Where == nil {
		return fault.SQL(fault.Invalid, syntax.StateSyntax, "the condition of VERIFY VIEW must be one expression")
	}
	q.Src, q.Client = s.Src, locale
	condition, err := q.OverRelation(view, q.stored.Outs, "VERIFY VIEW").Condition(s.Where, "WHERE")
	if fault.KindOf(err) == fault.Unsupported { // its hint is about queries
		return errCondition
	} else if err != nil {
		return err
	}
	condition, q.Client = q.Simplifier().Of(condition), nil
	if err := checkCondition(condition); err != nil {
		return err
	}
	q.stored.Rel = tree.Filter(q.stored.Rel, tree.Conjuncts(condition, nil)...)
	if q.computed == nil {
		return nil
	}
	var columns []tree.Item
	for i, o := range q.stored.Outs {
		columns = append(columns, tree.Item{ID: o.ID, Node: q.ColumnNode(q.computed.Outs[i].ID, 0)})
		if columns[i].Node.Type != q.Cols.Of(o.ID).Type {
			return nil // bind rejects the query
		}
	}
	q.computed.Rel = tree.Filter(q.computed.Rel, tree.Conjuncts(tree.Inline(condition, columns), nil)...)
	if err := planner.Rewrite(&q.Analysis, q.computed); err != nil {
		return err
	}
	q.WalkAll(q.computed.Rel, q.boundWindows)
	return nil
}

var errCondition = fault.SQL(fault.Unsupported, "0A000", "the condition of VERIFY VIEW may use only the view's columns, constants and immutable functions")

var comparisons = []string{"eq", "ne", "lt", "le", "gt", "ge", "distinct", "any_eq"}

// checkCondition rejects a condition that could select different rows on the two sides. The planner moves it below groupings, where equal
// values can still have different forms.
func checkCondition(n *tree.Node) error {
	_, volatile := plan.Volatile(n.Func)
	compares := n.Kind == plan.ExprIsNil || n.Kind == plan.ExprCall && slices.Contains(comparisons, n.Func)
	if n.Kind == plan.ExprCall && volatile || n.Kind == plan.ExprSystem {
		return errCondition
	}
	for _, arg := range n.Args {
		if arg.Kind == plan.ExprCol && arg.Type.HasForms() && !compares {
			return fault.SQL(fault.Unsupported, "0A000", "the condition of VERIFY VIEW could tell equal values apart, such as 1.5 and 1.50; compare such columns directly")
		}
		if err := checkCondition(arg); err != nil {
			return err
		}
	}
	return nil
}

// boundWindows repeats a filter's bounds on window_start or window_end as bounds on the time of the windows' input, by which scans skip blocks.
func (q *query) boundWindows(filter *tree.Rel) {
	if filter.Kind != tree.RelFilter {
		return
	}
	r := filter.In[0]
	for r.Kind == tree.RelFilter || r.Kind == tree.RelExtend || r.Kind == tree.RelAggregate && !r.Agg.Global {
		r = r.In[0]
	}
	if r.Kind != tree.RelWindow || r.Window.Kind == tree.WindowSession {
		return
	}
	w, time := r.Window, q.ColumnNode(r.Window.Time, 0)
	for _, p := range filter.Preds {
		if p.Kind != plan.ExprCall || len(p.Args) != 2 || p.Args[0].Kind != plan.ExprCol || p.Args[1].Kind != plan.ExprConst || p.Args[1].Value.Null {
			continue
		}
		from := p.Args[1].Value.Int
		switch p.Args[0].Col {
		case w.End:
			from = plus(from, -w.Size)
		case w.Start:
		default:
			continue
		}
		at := func(micros int64) *tree.Node { return tree.Constant(record.Value{Type: time.Type, Int: micros}, 0) }
		if p.Func == "eq" || p.Func == "ge" || p.Func == "gt" {
			r.In[0] = tree.Filter(r.In[0], compare("ge", time, at(from)))
		}
		if p.Func == "eq" || p.Func == "le" || p.Func == "lt" {
			r.In[0] = tree.Filter(r.In[0], compare("le", time, at(plus(from, w.Size))))
		}
	}
}

func compare(function string, a, b *tree.Node) *tree.Node {
	return tree.Call(function, record.Boolean, 0, a, b)
}

// withoutPosition removes the position from an error in a text that is not the client's statement.
func withoutPosition(err error) error {
	f, ok := errors.AsType[*fault.Error](err)
	if !ok || f.Place == nil {
		return err
	}
	if f.Place.Hint != "" {
		return fault.SQL(f.Kind, f.GetSQLState(), "%s; %s", f.Place.Message, f.Place.Hint)
	}
	return fault.SQL(f.Kind, f.GetSQLState(), "%s", f.Place.Message)
}
