package define

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/parser"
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
	out, err := bind.EncodedCondition(src, e, at.From, table, columns, clause)
	if err == nil {
		out.Expression = convert.StoredExpression(src, at)
	}
	return out, err
}

// rowCondition binds the condition at a place of the source over the columns of one row.
func rowCondition(src *syntax.Source, at syntax.Span, table string, columns record.Schema, clause string) (cond plan.Expr, err error) {
	e, err := convert.Expression(src, at, "the condition of "+clause)
	if err != nil {
		return cond, err
	}
	return bind.RowCondition(src, e, at.From, table, columns, clause)
}

// renamedCheck returns what becomes of a CHECK constraint when a column of the table, which has these so far, gets another name.
func renamedCheck(src *syntax.Source, c *millracev1.Check, table string, columns record.Schema, from, to string) (*millracev1.Check, error) {
	e, err := convert.Expression(src, syntax.Span{To: len(src.Text)}, "a CHECK constraint")
	if err != nil {
		return nil, err
	}
	r := bind.NewStoredRow(src, "CHECK")
	first := r.Add(table, columns)
	n, err := r.Binder().Bind(e)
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

// tableChecks makes the definitions of a table's constraints.
func tableChecks(t *syntax.CreateTable, out *streamv1.Stream) error {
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

// domainChecks adds the constraints of the domains that a table's columns are of.
func domainChecks(t *syntax.CreateTable, columns record.Schema, taken []string, out *streamv1.Stream) error {
	for _, c := range t.Columns {
		if c.User == nil {
			continue
		}
		for _, check := range c.User.Checks {
			src := t.Src.Again(parser.ReplaceWord(check.Expression, "value", syntax.NameText(c.Name)))
			def := &syntax.CheckDef{Name: check.Name, Expr: syntax.Span{To: len(src.Text)}}
			for i := 1; slices.Contains(taken, def.Name); i++ {
				def.Name = fmt.Sprint(check.Name, i)
			}
			made, err := checkDefinition(def, src, t.Name, columns, taken)
			if err != nil {
				return t.Src.LiteralError(c.At, err)
			}
			taken, out.Checks = append(taken, def.Name), append(out.Checks, made)
		}
	}
	return nil
}
