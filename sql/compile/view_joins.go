package compile

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// PlanCosted is PlanView with joins that are planned by their costs, unless joins is nil.
func PlanCosted(v *syntax.CreateView, c sql.Catalog, joins *tree.JoinOptions) (*plan.Plan, []uint64, error) {
	return planCosted(v, c, nil, joins)
}

// planCosted first plans the joins as they are written. What readers can rely on comes from that plan, because it must not depend on row counts.
func planCosted(v *syntax.CreateView, c sql.Catalog, kept record.Schema, joins *tree.JoinOptions) (*plan.Plan, []uint64, error) {
	written, dependsOn, err := planView(v, c, kept, nil)
	if err != nil || joins == nil || !written.HasJoin() {
		return written, dependsOn, err
	}
	p, _, err := planView(v, c, kept, joins)
	if err != nil || len(p.Joins) == 0 || len(p.Stages) > plan.MaxViewStages || !reflect.DeepEqual(p.Times, written.Times) ||
		p.IsAppendOnly() != written.IsAppendOnly() || p.Stamped() != written.Stamped() || p.Retention > 0 && !slices.Equal(p.Key, written.Key) {
		return written, dependsOn, nil
	}
	if !slices.Equal(p.Key, written.Key) {
		if readsRowsFromState(p) {
			return written, dependsOn, nil
		}
		p.Key = written.Key
	}
	return p, dependsOn, nil
}

// readsRowsFromState reports whether the view's rows may be the entries of an operator, whose key must then be the view's.
func readsRowsFromState(p *plan.Plan) bool {
	return slices.ContainsFunc(p.Stages[len(p.Stages)-1].Ops, func(op plan.Op) bool { return op.Aggregate != nil && op.Aggregate.Rows })
}

// KeepingJoins returns the options under which a replacement has the joins of an old plan, and can take over their state.
func KeepingJoins(old *plan.Plan, joins tree.JoinOptions) *tree.JoinOptions {
	if old == nil || old.HasJoin() && len(old.Joins) == 0 {
		return nil
	}
	joins.Earlier = old.Joins
	return &joins
}

const (
	// adviceRatio is how many times the cost of the best plan a view's joins must have for RebuildAdvice.
	adviceRatio = 2
	// adviceRows is how many rows one of its relations must have for that. The estimates for smaller ones are mostly assumptions.
	adviceRows = 10_000
)

// RebuildAdvice returns a line for EXPLAIN if the joins of a materialized view would get a much better plan now, and otherwise "".
func RebuildAdvice(view *sql.Object, c sql.Catalog, now *tree.JoinOptions) string {
	if now == nil || view.Kind != syntax.ObjectView || !view.Plan.HasJoin() {
		return ""
	}
	largest, then := int64(0), tree.JoinOptions{Partitions: now.Partitions, Earlier: view.Plan.Joins, AsWritten: len(view.Plan.Joins) == 0}
	then.Rows = func(object uint64) int64 {
		largest = max(largest, now.Rows(object))
		return now.Rows(object)
	}
	current, _, err := ReplanWith(view, c, &then)
	if err != nil || largest < adviceRows {
		return ""
	}
	best, _, err := ReplanWith(view, c, now)
	if err != nil || best.JoinCost == 0 || current.JoinCost < adviceRatio*best.JoinCost {
		return ""
	}
	return fmt.Sprintf("advice: with the current row counts, these joins cost about %.0f times as much as those of a new plan; "+
		"ALTER MATERIALIZED VIEW ... REBUILD computes the view with that plan, from the input that is retained", current.JoinCost/best.JoinCost)
}
