package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/syntax"
)

// relationRow returns the columns of the relation whose row e means: name.*, or a name that no column has. missing is true where an
// outer join found no row; nil: there always is one.
func (b *Binder) relationRow(e syntax.Expr) (cols []*syntax.ColumnRef, missing syntax.Expr) {
	r, ok := e.(*syntax.ColumnRef)
	if !ok || r.Table != "" {
		return nil, nil
	}
	for s := b.scope; s != nil; s = s.parent {
		if !r.Row && s.has(r.Name) {
			return nil, nil
		}
		if !s.hasTable(r.Name) {
			continue
		}
		optional := false
		tells := []syntax.Expr{} // columns that tell whether there is a row
		for _, c := range s.cols {
			if c.table != r.Name {
				continue
			}
			optional = optional || b.a.Cols.Of(c.id).Optional
			col := &syntax.ColumnRef{At: r.At, Table: r.Name, Name: c.name}
			if !c.hidden {
				cols = append(cols, col)
			}
			if !c.hidden || c.name == plan.ColOffset || c.name == syntax.RowColumn {
				tells = append(tells, &syntax.IsTest{At: r.At, Arg: col, What: syntax.IsNull, Whole: true})
			}
		}
		if optional {
			missing = syntax.Joined(r.At, syntax.LogicAnd, tells)
		}
		return cols, missing
	}
	return nil, nil
}

// rowArgument replaces a relation's row as the argument of a function: by an object of its columns, and for count by what is NULL without
// a row.
func (b *Binder) rowArgument(e *syntax.Call) *syntax.Call {
	if !slices.Contains(syntax.WholeRow, e.Name) || len(e.Args) != 1 || e.Row {
		return e
	}
	cols, missing := b.relationRow(e.Args[0])
	if cols == nil {
		return e
	}
	pos := syntax.At(e.Args[0].Pos())
	out := *e
	if e.Name == "count" {
		return countRows(&out, pos, cols, missing)
	}
	row := &syntax.Call{At: pos, Name: "jsonb_build_object"}
	for _, c := range cols {
		row.Args = append(row.Args, &syntax.Constant{At: pos, Kind: syntax.LitString, Text: c.Name}, c)
	}
	out.Args = []syntax.Expr{row}
	if missing != nil {
		out.Args = []syntax.Expr{&syntax.CaseOf{At: pos, Whens: []syntax.When{{Cond: missing, Then: &syntax.Constant{At: pos}}}, Else: row}}
	}
	return &out
}

// countRows makes e count rows of these columns.
func countRows(e *syntax.Call, pos syntax.At, cols []*syntax.ColumnRef, missing syntax.Expr) *syntax.Call {
	switch {
	case e.Distinct:
		e.Row, e.Args = true, nil
		for _, c := range cols {
			e.Args = append(e.Args, c)
		}
		if missing != nil {
			there := []syntax.Expr{syntax.Joined(pos, syntax.LogicNot, []syntax.Expr{missing})}
			if e.Filter != nil {
				there = append(there, e.Filter)
			}
			e.Filter = syntax.Joined(pos, syntax.LogicAnd, there)
		}
	case missing == nil:
		e.Star, e.Args = true, nil
	default:
		e.Args = []syntax.Expr{&syntax.CaseOf{At: pos, Whens: []syntax.When{{Cond: missing, Then: &syntax.Constant{At: pos}}}, Else: &syntax.Constant{At: pos, Kind: syntax.LitNumber, Text: "1"}}}
	}
	return e
}

// rowIsNull is row IS [NOT] NULL, which tests every column; nil: e isn't about a row.
func (b *Binder) rowIsNull(e *syntax.IsTest) syntax.Expr {
	if e.What != syntax.IsNull {
		return nil
	}
	cols, _ := b.relationRow(e.Arg)
	if cols == nil {
		return nil
	}
	parts := make([]syntax.Expr, len(cols))
	for i, c := range cols {
		parts[i] = &syntax.IsTest{At: e.At, Arg: c, What: syntax.IsNull, Not: e.Not, Whole: true}
	}
	return syntax.Joined(e.At, syntax.LogicAnd, parts)
}
