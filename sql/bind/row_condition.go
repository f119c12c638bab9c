package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// EncodedCondition is like RowCondition, but returns the form that the catalog stores. The caller sets its name and its text.
func EncodedCondition(src *syntax.Source, e syntax.Expr, pos int, table string, columns record.Schema, clause string) (*millracev1.Check, error) {
	cond, err := RowCondition(src, e, pos, table, columns, clause)
	if err != nil {
		return nil, err
	}
	out := &millracev1.Check{}
	var schema record.Schema
	PruneColumns(&cond, columns, &schema)
	for _, f := range schema {
		out.Columns = append(out.Columns, f.Name)
	}
	p := &plan.Plan{Version: plan.AdHocVersion, Output: schema, Stages: []plan.Stage{{
		Ops: []plan.Op{{Kind: plan.OpFilter, Schema: schema, Filter: &plan.Filter{Pred: cond}}},
	}}}
	out.Condition, err = plan.Marshal(p)
	return out, err
}

// RowCondition binds a Boolean expression over the columns of one row. It rejects a condition that reads the clock.
func RowCondition(src *syntax.Source, e syntax.Expr, pos int, table string, columns record.Schema, clause string) (cond plan.Expr, err error) {
	r := NewStoredRow(src, clause)
	r.Add(table, columns)
	n, err := r.Binder().Bind(e)
	if err != nil {
		return cond, err
	}
	if n.Type != record.Boolean {
		return cond, src.Fail(n.Pos, syntax.StateMismatch, "", "argument of %s must be type boolean, not type %s", clause, n.Type)
	}
	if cond = r.Expr(n); timed(&cond) {
		return cond, src.Unsupported(pos, "compare columns and constants", "a %s that depends on the time or the session is not supported", clause)
	}
	return cond, nil
}

// timed tells whether an expression reads the clock.
func timed(e *plan.Expr) bool {
	return e.Kind == plan.ExprTick || e.Kind == plan.ExprNow || slices.ContainsFunc(e.Args, func(a plan.Expr) bool { return timed(&a) })
}

// PruneColumns appends the columns that e uses to schema, and renumbers e to refer to schema.
func PruneColumns(e *plan.Expr, columns record.Schema, schema *record.Schema) {
	if e.Kind == plan.ExprCol {
		f := columns[e.Col]
		if e.Col = schema.Index(f.Name); e.Col < 0 {
			e.Col = len(*schema)
			*schema = append(*schema, record.Field{Name: f.Name, Type: f.Type})
		}
	}
	for i := range e.Args {
		PruneColumns(&e.Args[i], columns, schema)
	}
}
