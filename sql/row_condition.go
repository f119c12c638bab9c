package sql

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// checkDefinition checks the condition against the table's columns. taken are the names of its other constraints.
func checkDefinition(d *syntax.CheckDef, src *syntax.Source, table string, columns record.Schema, taken []string) (*millracev1.Check, error) {
	out, err := rowConditionAt(src, d.Expr, table, columns, "CHECK")
	if err != nil {
		return nil, err
	}
	if out.Name = d.Name; out.Name == "" {
		out.Name = table + "_check"
		if len(out.Columns) == 1 {
			out.Name = table + "_" + out.Columns[0] + "_check"
		}
		for base, i := out.Name, 1; slices.Contains(taken, out.Name); i++ {
			out.Name = fmt.Sprint(base, i)
		}
	}
	if slices.Contains(taken, out.Name) {
		return nil, src.Fail(d.At, syntax.StateDuplicateObject, "", "constraint %q for relation %q already exists", out.Name, table)
	}
	return out, nil
}

// rowConditionAt checks the condition at a place of the source against a table's columns. It has no name.
func rowConditionAt(src *syntax.Source, at syntax.Span, table string, columns record.Schema, clause string) (*millracev1.Check, error) {
	e, err := convert.Expression(src, at, "the condition of "+clause)
	if err != nil {
		return nil, err
	}
	out, err := conditionOf(src, e, at.From, table, columns, clause)
	if err == nil {
		out.Expression = convert.StoredExpression(src, at)
	}
	return out, err
}

// conditionOf binds a condition over the columns of one row. It has neither a name nor a text.
func conditionOf(src *syntax.Source, e syntax.Expr, pos int, table string, columns record.Schema, clause string) (*millracev1.Check, error) {
	cond, err := boundCondition(src, e, pos, table, columns, clause)
	if err != nil {
		return nil, err
	}
	out := &millracev1.Check{}
	var schema record.Schema
	narrow(&cond, columns, &schema)
	for _, f := range schema {
		out.Columns = append(out.Columns, f.Name)
	}
	p := &plan.Plan{Version: plan.AdHocVersion, Output: schema, Stages: []plan.Stage{{
		Ops: []plan.Op{{Kind: plan.OpFilter, Schema: schema, Filter: &plan.Filter{Pred: cond}}},
	}}}
	out.Condition, err = plan.Marshal(p)
	return out, err
}

// rowCondition binds the condition at a place of the source over the columns of one row.
func rowCondition(src *syntax.Source, at syntax.Span, table string, columns record.Schema, clause string) (cond plan.Expr, err error) {
	e, err := convert.Expression(src, at, "the condition of "+clause)
	if err != nil {
		return cond, err
	}
	return boundCondition(src, e, at.From, table, columns, clause)
}

func boundCondition(src *syntax.Source, e syntax.Expr, pos int, table string, columns record.Schema, clause string) (cond plan.Expr, err error) {
	r := newRowScope(src, noCatalog{}, nil, clause)
	r.add(table, columns)
	n, err := r.binder().bind(e)
	if err != nil {
		return cond, err
	}
	if n.Type != record.Boolean {
		return cond, src.Fail(n.Pos, syntax.StateMismatch, "", "argument of %s must be type boolean, not type %s", clause, n.Type)
	}
	if cond = n.Expr(r.pos); timed(&cond) {
		return cond, src.Unsupported(pos, "compare columns and constants", "a %s that depends on the time or the session is not supported", clause)
	}
	return cond, nil
}

// renamedCheck returns what becomes of a CHECK constraint when a column of the table, which has these so far, gets another name.
func renamedCheck(src *syntax.Source, c *millracev1.Check, table string, columns record.Schema, from, to string) (*millracev1.Check, error) {
	e, err := convert.Expression(src, syntax.Span{To: len(src.Text)}, "a CHECK constraint")
	if err != nil {
		return nil, err
	}
	r := newRowScope(src, noCatalog{}, nil, "CHECK")
	first := r.add(table, columns)
	n, err := r.binder().bind(e)
	if err != nil {
		return nil, err
	}
	var at []int
	n.Walk(func(n *tree.Node) bool {
		if n.Kind == plan.ExprCol && columns[n.Col-first].Name == from {
			at = append(at, n.Pos)
		}
		return true
	})
	if src, err = src.Renamed(at, from, to); err != nil {
		return nil, err
	}
	after := slices.Clone(columns)
	after[after.Index(from)].Name = to
	return checkDefinition(&syntax.CheckDef{Name: c.Name, Expr: syntax.Span{To: len(src.Text)}}, src, table, after, nil)
}

// timed tells whether an expression reads the clock.
func timed(e *plan.Expr) bool {
	return e.Kind == plan.ExprTick || e.Kind == plan.ExprNow || slices.ContainsFunc(e.Args, func(a plan.Expr) bool { return timed(&a) })
}

// narrow lets an expression over columns read only those that it needs, which it adds to schema.
func narrow(e *plan.Expr, columns record.Schema, schema *record.Schema) {
	if e.Kind == plan.ExprCol {
		f := columns[e.Col]
		if e.Col = schema.Index(f.Name); e.Col < 0 {
			e.Col = len(*schema)
			*schema = append(*schema, record.Field{Name: f.Name, Type: f.Type})
		}
	}
	for i := range e.Args {
		narrow(&e.Args[i], columns, schema)
	}
}

// noCatalog is for expressions that read nothing but a row.
type noCatalog struct{}

func (noCatalog) Lookup(string) (*Object, bool) { return nil, false }

func (noCatalog) Names() []string { return nil }

// tableChecks makes the definitions of a table's constraints.
func tableChecks(t *syntax.CreateTable, out *millracev1.Stream) error {
	var columns record.Schema
	for _, c := range t.Columns {
		columns = append(columns, record.Field{Name: c.Name, Type: c.Type, Declared: c.Limit})
	}
	var taken []string
	for _, d := range t.CheckDefs {
		if d.Name != "" {
			taken = append(taken, d.Name)
		}
	}
	for _, d := range t.CheckDefs {
		others := taken
		if at := slices.Index(taken, d.Name); at >= 0 {
			others = slices.Delete(slices.Clone(taken), at, at+1)
		}
		check, err := checkDefinition(&d, t.Src, t.Bare(), columns, others)
		if err != nil {
			return err
		}
		if d.Name == "" {
			taken = append(taken, check.Name)
		}
		out.Checks = append(out.Checks, check)
	}
	return domainChecks(t, columns, taken, out)
}
