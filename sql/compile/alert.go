package compile

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// PlanAlert plans an alert as a view whose key is the labels, and whose output ends with plan.AlertColumns. It also returns the IDs of the objects that
// the alert uses. Errors are those of PlanView, 42703 (an unknown column in the labels or the summary), 42P10 (rows without a key) and 22023 (rows that
// are never removed, so that the alert cannot resolve).
func PlanAlert(s *syntax.CreateAlert, c sql.Catalog) (p *plan.Plan, dependsOn []uint64, err error) {
	if s.Prometheus {
		return planRuleAlert(s, c)
	}
	p, dependsOn, err = planAlert(s, c)
	if err != nil && s.StaysByWindow {
		if p, dependsOn, ok := planNewest(s, c); ok {
			return p, dependsOn, nil
		}
	}
	return p, dependsOn, err
}

func planAlert(s *syntax.CreateAlert, c sql.Catalog) (p *plan.Plan, dependsOn []uint64, err error) {
	a := bind.NewAnalyzer(s.Src, c, nil)
	a.Live = true
	q, err := a.Query(s.Query)
	if err != nil {
		return nil, nil, err
	}
	if err := nameOutputs(&s.CreateView, q); err != nil {
		return nil, nil, err
	}
	for _, o := range q.Outs {
		if plan.AlertColumns.Index(o.Name) >= 0 {
			return nil, nil, s.Src.Fail(o.Pos, syntax.StateReservedName, "give it an alias with AS", "column name %q is reserved", o.Name)
		}
	}
	x := &alertQuery{a: a, Alert: &planner.Alert{Statement: s, Query: q, Order: q.Sort, Outs: q.Outs}} // applyCut drops an order without LIMIT
	if a.ApplyCut(q); s.Until != nil {
		if err := x.thresholds(); err != nil {
			return nil, nil, err
		}
	}
	if err := x.findLabels(); err != nil {
		return nil, nil, err
	}
	if p, err = x.Plan(&a.Analysis); err != nil {
		return nil, nil, err
	}
	if err = checkTiming(p, &s.CreateView, c); err == nil && s.Summarized != nil {
		err = s.Src.CheckTemplate(*s.Summarized, p.Output)
	}
	return p, a.DependsOn(), err
}

// alertQuery is an alert while it is checked.
type alertQuery struct {
	*planner.Alert
	a *bind.Analyzer
}

// findLabels finds the columns that the option names.
func (x *alertQuery) findLabels() error {
	for _, name := range x.Statement.Labels {
		i := slices.IndexFunc(x.Outs, func(o tree.Output) bool { return o.Name == name })
		if i < 0 {
			names := make([]string, len(x.Outs))
			for i, o := range x.Outs {
				names[i] = o.Name
			}
			hint := syntax.Suggest(name, names)
			if hint == "" {
				hint = "the query's columns are " + strings.Join(names, ", ")
			}
			return x.Statement.Src.Fail(x.Statement.LabelsAt, syntax.StateNoColumn, hint, "unknown column %q in labels", name)
		}
		x.Labels = append(x.Labels, x.Outs[i].ID)
	}
	if len(x.Labels) > 0 && len(x.Order) == 0 {
		x.Order = x.newestFirst()
	}
	return nil
}

// newestFirst is the order by the time of the query's rows, if they have one: the end of a window, event time or the time of arrival.
func (x *alertQuery) newestFirst() []tree.SortColumn {
	for _, tells := range []func(*tree.ColumnInfo) bool{
		func(c *tree.ColumnInfo) bool { return c.Window != nil && c.Window.End },
		func(c *tree.ColumnInfo) bool { return c.Window != nil || c.Timed },
		func(c *tree.ColumnInfo) bool { return c.Name == plan.ColTime },
	} {
		for _, id := range x.Query.Rel.Outs() {
			if tells(x.a.Cols.Of(id)) {
				return []tree.SortColumn{{ID: id, Desc: true}}
			}
		}
	}
	return nil
}

// thresholds makes columns of the outermost WHERE or HAVING and of until: so the rows between the two stay, and the operator, which knows
// whether an instance has begun, decides.
func (x *alertQuery) thresholds() error {
	at := &x.Query.Rel
	for (*at).Kind == tree.RelExtend {
		at = &(*at).In[0]
	}
	if (*at).Kind != tree.RelFilter {
		return x.Statement.Src.Fail(x.Statement.Until.At, syntax.StateParameter, "write SELECT * FROM (...) x WHERE ... around the query", "option until requires a WHERE or HAVING clause in the outermost SELECT")
	}
	in := (*at).In[0]
	// What joins relations stays a filter, and so does what looks at the clock: rows that it drops are gone, and don't wait for until.
	begins, stays := tree.Split((*at).Preds, func(n *tree.Node) bool { return !tree.UsesNow(n) && !joins(in, n) })
	if len(begins) == 0 {
		begins, stays = tree.Split((*at).Preds, func(n *tree.Node) bool { return !joins(in, n) })
	}
	if len(begins) == 0 {
		return x.Statement.Src.Fail(x.Statement.Until.At, syntax.StateParameter, "add the condition that triggers the alert, such as p99 > 500", "option until requires a WHERE condition other than join conditions")
	}
	on := begins[0]
	if len(begins) > 1 {
		on = tree.New(plan.ExprAnd, record.Boolean, on.Pos, begins...)
	}
	x.On = x.a.NewColumn("on", record.Boolean)
	*at = tree.Extend(tree.Filter(in, stays...), tree.Item{ID: x.On, Node: on})

	src, place := x.Statement.Until.Within(x.Statement.Src)
	e, err := convert.Expression(src, place, "condition of until")
	if err != nil {
		return err
	}
	off, err := x.a.Over(x.Outs, "until").Condition(e, "until")
	if err != nil {
		return err
	}
	x.Off = x.a.NewColumn("off", record.Boolean)
	x.Query.Rel = tree.Extend(x.Query.Rel, tree.Item{ID: x.Off, Node: off})
	return nil
}

// joins tells whether a condition over r says which rows of two relations belong together.
func joins(r *tree.Rel, n *tree.Node) bool {
	for r.Kind == tree.RelFilter || r.Kind == tree.RelExtend {
		r = r.In[0]
	}
	if r.Kind != tree.RelJoin || tree.LeftOnly(r.Join) || n.Kind != plan.ExprCall || n.Func != "eq" {
		return false
	}
	left, right := tree.SetOf(r.In[0].Outs()), tree.SetOf(r.In[1].Outs())
	return left.Touches(n) && right.Touches(n) || joins(r.In[0], n) || joins(r.In[1], n)
}
