package compile

import (
	"reflect"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/skew"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// Fingerprint returns the encoded plan of a view's stored text in a catalog. If a change to a column leaves it the same, the view does not read that
// column.
func Fingerprint(view *sql.Object, c sql.Catalog) ([]byte, error) {
	text := *view
	text.Plan = nil // the result must not depend on the stamps that the stored plan has inherited
	p, _, err := Replan(&text, c)
	if err != nil {
		return nil, err
	}
	return plan.Marshal(p)
}

// Replan plans the stored text of a view or alert again, and returns the IDs of the objects that it uses. Names keep the meaning that they had
// when the view was created, joins keep their order and their methods, and groupings stay split.
func Replan(view *sql.Object, c sql.Catalog) (p *plan.Plan, dependsOn []uint64, err error) {
	if p, dependsOn, err = ReplanWith(view, c, SameJoins(view)); err == nil {
		skew.SplitsOf(view.Plan).Apply(p)
	}
	return p, dependsOn, err
}

// FiltersAfterGrouping reports whether a view stores groups that a condition on their keys hides, which its next plan must keep.
func FiltersAfterGrouping(view *sql.Object) bool {
	return view.Plan != nil && view.Plan.FiltersAfterGrouping
}

// HasSeparateAggregates reports whether a view has equal aggregates with different histories, which its next plan must not merge.
func HasSeparateAggregates(view *sql.Object) bool {
	return view.Plan != nil && slices.ContainsFunc(view.Plan.Stages, func(s plan.Stage) bool {
		return slices.ContainsFunc(s.Ops, func(op plan.Op) bool {
			return op.Aggregate != nil && slices.ContainsFunc(op.Aggregate.Aggs, func(a plan.Agg) bool {
				return slices.ContainsFunc(op.Aggregate.Aggs, func(b plan.Agg) bool {
					other := b.Cohort != a.Cohort
					b.Cohort, b.NullUntilRow = a.Cohort, a.NullUntilRow
					return other && reflect.DeepEqual(a, b)
				})
			})
		})
	})
}

// SameJoins returns the options with which Replan plans the joins of a view.
func SameJoins(view *sql.Object) *tree.JoinOptions {
	if view.Plan == nil || len(view.Plan.Joins) == 0 {
		return nil
	}
	return &tree.JoinOptions{Earlier: view.Plan.Joins}
}

// ReplanWith is Replan with other options for the joins of a materialized view. It splits no grouping.
func ReplanWith(view *sql.Object, c sql.Catalog, joins *tree.JoinOptions) (p *plan.Plan, dependsOn []uint64, err error) {
	statements, err := parser.Parse(view.Text)
	if err != nil {
		return nil, nil, err
	}
	c = view.PinCatalog(c)
	switch st := statements[0].(type) {
	case *syntax.CreateView:
		view.PinSource(st.Src)
		st.Stamps = view.Plan != nil && view.Plan.Stamped()
		st.SeparateAggregates, st.FilterAfterGrouping = HasSeparateAggregates(view), FiltersAfterGrouping(view)
		return planCosted(st, c, view.Columns, joins)
	case *syntax.CreateAlert:
		view.PinSource(st.Src)
		return PlanAlert(st, c)
	case *syntax.CreatePlainView:
		a := bind.NewAnalyzer(view.PinSource(st.Src), c, nil)
		q, err := a.Query(st.Query)
		if err != nil {
			return nil, nil, err
		}
		p, err = planner.Select(&a.Analysis, q)
		return p, a.DependsOn(), err
	}
	return nil, nil, fault.New(fault.Corrupted, "the stored definition of view %q is not a CREATE VIEW statement", view.Name)
}

// RecheckPlainView binds the stored text of a plain view again, and returns the results of CheckPlainView and ReportedByView.
func RecheckPlainView(view *sql.Object, c sql.Catalog) (columns record.Schema, reported []string, err error) {
	statements, err := parser.Parse(view.Text)
	if err != nil {
		return nil, nil, err
	}
	st, ok := statements[0].(*syntax.CreatePlainView)
	if !ok {
		return nil, nil, fault.New(fault.Corrupted, "the stored definition of view %q is not a CREATE VIEW statement", view.Name)
	}
	view.PinSource(st.Src)
	c = view.PinCatalog(c)
	columns, _, err = CheckPlainView(st, c)
	return columns, ReportedByView(st, c), err
}
