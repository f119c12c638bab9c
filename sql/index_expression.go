package sql

import (
	"errors"
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// A unique index over an expression is one of a column that is computed by it, which people don't see: see record.ComputedName.

// IndexExpressions returns the statement with the names of such columns in place of its expressions, and those of them that the table doesn't have yet.
func IndexExpressions(s *syntax.CreateIndex, c Catalog) (*syntax.CreateIndex, []*millracev1.Column, error) {
	o, ok := c.Lookup(s.On)
	if !ok || len(s.Exprs) == 0 {
		return s, nil, nil
	}
	if o.Kind != syntax.ObjectTable || o.Connector != nil {
		return nil, nil, s.Src.Fail(s.OnAt, syntax.StateWrongObject, "omit UNIQUE", "%q is %s, but a unique index requires a table that is written with SQL statements", s.On, o.Kind.One())
	}
	out := *s
	out.Columns = slices.Clone(s.Columns)
	var made []*millracev1.Column
	next := 1
	for _, e := range s.Exprs {
		text := syntax.PlainNames(convert.StoredExpression(s.Src, e.Text))
		same := func(c *millracev1.Column) bool {
			return record.IsComputed(c.Name) && !record.IsComing(c.Name) && c.Generated == text
		}
		if at := slices.IndexFunc(o.Stream.Columns, same); at >= 0 {
			out.Columns[e.Column] = o.Stream.Columns[at].Name
			continue
		}
		def := syntax.ColumnDef{At: e.Text.From, Generated: text, GeneratedAt: e.Text.From}
		for def.Name == "" || o.Columns.Index(def.Name) >= 0 {
			def.Name = record.ComputedName(strconv.Itoa(next))
			next++
		}
		var err error
		if def.Type, err = expressionType(s.Src, e.Text, o); err != nil {
			return nil, nil, err
		}
		if err := addsGenerated(&syntax.AlterColumns{Base: s.Base, Name: s.On}, &syntax.ColumnAction{ColumnDef: def}, o); err != nil {
			var f *fault.Error
			if errors.As(err, &f) && f.GetSQLState() == stateNotImmutable {
				err = s.Src.Fail(e.Text.From, stateNotImmutable, "the expression can depend only on the row's columns, not on the time, the session or random values", "functions in index expression must be marked IMMUTABLE")
			}
			return nil, nil, err
		}
		out.Columns[e.Column], made = def.Name, append(made, declaredColumn(&def))
	}
	return &out, made, nil
}

// expressionType returns the type of an expression over the columns of a table.
func expressionType(src *syntax.Source, at syntax.Span, o *Object) (record.Type, error) {
	e, err := convert.Expression(src, at, "an index expression")
	if err != nil {
		return 0, err
	}
	r := newRowScope(src, noCatalog{}, nil, "an index")
	r.add(o.Bare(), o.Columns)
	n, err := r.binder().bind(e)
	if err != nil {
		return 0, err
	}
	if n.Type == record.Unknown {
		return record.Text, nil
	}
	return n.Type, nil
}

// computedExpr is an expression that a column of a relation in FROM has the values of.
type computedExpr struct {
	is  *tree.Node
	col int
}

// findComputed notes the expressions over a table that indexes are of, so that conditions with them can be looked up there.
func (a *analyzer) findComputed(obj *Object, s *tree.ScanRel) error {
	if a.Live || s.AsOf != 0 || obj.Kind != syntax.ObjectTable || len(obj.Columns) < len(obj.Stream.Columns) { // the last: in a view from before the index
		return nil
	}
	for i, c := range obj.Stream.Columns {
		if !record.IsComputed(c.Name) || !slices.ContainsFunc(obj.Indexes, func(ix tree.Index) bool { return slices.Contains(ix.Columns, i) }) {
			continue
		}
		r := newRowScope(obj.expression(c.Generated), noCatalog{}, nil, "an index")
		first := r.add(obj.Name, obj.Columns)
		n, err := generatedValue(r, obj.Columns[i], c.Generated)
		if err == nil {
			n, err = n.Rewrite(func(n *tree.Node) (*tree.Node, error) {
				if n.Kind == plan.ExprCol {
					return tree.Column(s.Cols[n.Col-first], n.Type, n.Pos), nil
				}
				return nil, nil
			})
		}
		if err != nil {
			return err
		}
		a.computed = append(a.computed, computedExpr{n, s.Cols[i]})
	}
	return nil
}

// useComputed puts columns in the place of the expressions that they have the values of.
func (a *analyzer) useComputed(n *tree.Node) (*tree.Node, error) {
	if len(a.computed) == 0 {
		return n, nil
	}
	return n.Rewrite(func(n *tree.Node) (*tree.Node, error) {
		for _, c := range a.computed {
			if tree.Same(c.is, n) {
				return tree.Column(c.col, n.Type, n.Pos), nil
			}
		}
		return nil, nil
	})
}

// ColumnText is a column as people know it: one that was made for an index is its expression.
func (o *Object) ColumnText(i int) string {
	if name := o.Columns[i].Name; !record.IsComputed(name) || o.Stream == nil {
		return name
	}
	return o.Stream.Columns[i].Generated
}

// withComputed lets ALTER drop the columns that were made for indexes with those that they are computed from, as PostgreSQL drops the indexes.
func withComputed(s *syntax.AlterColumns, obj *Object) (*syntax.AlterColumns, error) {
	out := *s
	out.Actions = slices.Clone(s.Actions)
	for _, a := range s.Actions {
		if a.What != syntax.ActionDrop || obj.Stream == nil {
			continue
		}
		users, err := generatedFrom(obj, a.Name)
		if err != nil {
			return nil, err
		}
		for _, name := range users {
			if record.IsComputed(name) && !slices.ContainsFunc(out.Actions, func(o syntax.ColumnAction) bool { return o.What == syntax.ActionDrop && o.Name == name }) {
				out.Actions = append(out.Actions, syntax.ColumnAction{What: syntax.ActionDrop, ColumnDef: syntax.ColumnDef{Name: name, At: a.At}})
			}
		}
	}
	return &out, nil
}
