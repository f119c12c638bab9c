package bind

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// RowExprs is a projection that the caller applies to rows in memory.
type RowExprs struct {
	Input, Output record.Schema
	Exprs         []plan.Expr
}

// Ops returns the operators of the projection. The first one receives the rows.
func (r *RowExprs) Ops() []plan.Op {
	return []plan.Op{
		{Kind: plan.OpInput, Schema: r.Input, Input: &plan.Input{}},
		{Kind: plan.OpProject, Inputs: []int{0}, Schema: r.Output, Project: &plan.Project{Exprs: r.Exprs}},
	}
}

// Generated parses and binds the expression of the generated column f.
func (r *Row) Generated(f record.Field, text string) (*tree.Node, error) {
	src := r.a.Src.Again(text)
	e, err := convert.Expression(src, syntax.Span{To: len(text)}, "the expression of a generated column")
	if err != nil {
		return nil, err
	}
	b := r.Binder()
	b.src, b.once = src, true
	n, err := b.Bind(e)
	if err != nil {
		return nil, err
	}
	if !typing.Assignable(n.Type, f.Type) {
		return nil, src.Fail(n.Pos, syntax.StateMismatch, "add a cast", "column %q is of type %s but generation expression is of type %s", f.Name, f.TypeName(), n.Type)
	}
	if n, err = b.Typer().Assign(n, f.Type, f.Declared); err == nil {
		n.Walk(func(n *tree.Node) bool { n.Kept = true; return true })
	}
	return n, err
}

// Row binds expressions over a single input row, outside any query.
type Row struct {
	a      *Analyzer
	clause string
	cols   []scopeColumn
	input  record.Schema
	pos    map[int]int
}

// NewRow returns a Row without columns for a clause of a statement.
func NewRow(src *syntax.Source, c sql.Catalog, ps *typing.Parameters, clause string) *Row {
	a := NewAnalyzer(src, c, ps)
	a.Shows = true
	return &Row{a: a, clause: clause, pos: map[int]int{}}
}

// Add appends the columns of a table to the input, and returns the number of the first. Expressions cannot refer to a column without a name.
func (r *Row) Add(table string, cols record.Schema) int {
	first := 0
	for i, f := range cols {
		id := r.a.NewColumn(f.Name, f.Type)
		r.a.Cols.Of(id).Limit = f.Declared
		if i == 0 {
			first = id
		}
		r.pos[id] = len(r.input)
		r.input = append(r.input, f)
		if f.Name != "" {
			r.cols = append(r.cols, scopeColumn{table: table, name: f.Name, typ: f.Type, hidden: syntax.IsHidden(f.Name), id: id})
		}
	}
	return first
}

// Restrict applies the column privileges to the columns that have been added.
func (r *Row) Restrict(limits *sql.Restriction) { r.a.denyColumns(nil, r.cols, limits, false) }

// Binder returns a binder over the columns that have been added.
func (r *Row) Binder() *Binder { return r.a.binder(newScope(r.cols), r.clause) }

// Project returns the projection that computes the outputs from the input row, in the session's locale.
func (r *Row) Project(outs []Output) *RowExprs {
	out := &RowExprs{Input: r.input}
	for _, o := range outs {
		e := o.Node.Expr(r.pos)
		e.Localize(r.a.Locale())
		out.Exprs = append(out.Exprs, e)
		out.Output = append(out.Output, r.a.FieldOf(o))
	}
	return out
}

// NewStoredRow is NewRow for an expression that the catalog stores, such as a CHECK constraint. It means the same in every session.
func NewStoredRow(src *syntax.Source, clause string) *Row {
	return NewRow(src, noCatalog{}, nil, clause)
}

// AddHidden appends a named column that * omits.
func (r *Row) AddHidden(table string, f record.Field) {
	r.Add(table, record.Schema{f})
	r.cols[len(r.cols)-1].hidden = true
}

// SetSource sets the source of the expressions that are bound next.
func (r *Row) SetSource(src *syntax.Source) { r.a.Src = src }

// SetLocale sets the locale of the expressions that are bound next.
func (r *Row) SetLocale(l *record.Locale) { r.a.Client = l }

// Expr converts a bound expression to a plan's expression over the input row.
func (r *Row) Expr(n *tree.Node) plan.Expr { return n.Expr(r.pos) }

// noCatalog is for expressions that read nothing but a row.
type noCatalog struct{}

func (noCatalog) Lookup(string) (*sql.Object, bool) { return nil, false }

func (noCatalog) Names() []string { return nil }
