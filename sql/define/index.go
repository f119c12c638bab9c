package define

import (
	"errors"
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/syntax"
)

// A unique index over an expression is one of a column that is computed by it, which people don't see: see record.ComputedName.

// IndexExpressions returns the statement with hidden generated columns in place of its expressions, and those of the columns that the table still lacks.
func IndexExpressions(s *syntax.CreateIndex, c sql.Catalog) (*syntax.CreateIndex, []*millracev1.Column, error) {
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
func expressionType(src *syntax.Source, at syntax.Span, o *sql.Object) (record.Type, error) {
	e, err := convert.Expression(src, at, "an index expression")
	if err != nil {
		return 0, err
	}
	r := bind.NewStoredRow(src, "an index")
	r.Add(o.Bare(), o.Columns)
	n, err := r.Binder().Bind(e)
	if err != nil {
		return 0, err
	}
	if n.Type == record.Unknown {
		return record.Text, nil
	}
	return n.Type, nil
}

// IndexedObject finds the view or table of an index. Errors: 42P01, 42809 (a stream), 42703, 42701 (a column twice), 54011.
func IndexedObject(s *syntax.CreateIndex, c sql.Catalog) (*sql.Object, error) {
	o, ok := c.Lookup(s.On)
	switch {
	case !ok:
		return nil, s.Src.Fail(s.OnAt, syntax.StateNoRelation, syntax.Suggest(s.On, c.Names()), "unknown view or table %q", s.On)
	case o.Kind == syntax.ObjectPlainView:
		return nil, s.Src.Fail(s.OnAt, syntax.StateWrongObject, "create it as a MATERIALIZED VIEW", "%q is not a materialized view, so it cannot be indexed", s.On)
	case o.Kind == syntax.ObjectStream:
		return nil, s.Src.Fail(s.OnAt, syntax.StateWrongObject, "create a materialized view over it, and index the view", "cannot create an index on stream %q: only views and tables can be indexed", s.On)
	case len(s.Columns) > syntax.MaxIndexColumns:
		return nil, s.Src.Fail(s.ColumnsAt[syntax.MaxIndexColumns], syntax.StateTooManyColumns, "", "an index can have at most %d columns", syntax.MaxIndexColumns)
	}
	seen := map[string]bool{}
	for i, name := range s.Columns {
		if o.Columns.Index(name) < 0 {
			return nil, s.Src.Fail(s.ColumnsAt[i], syntax.StateNoColumn, syntax.Suggest(name, syntax.NamesOf(o.Columns)), "unknown column %q", name)
		}
		if seen[name] {
			return nil, s.Src.Fail(s.ColumnsAt[i], syntax.StateDuplicate, "", "column %q appears twice in the index", name)
		}
		seen[name] = true
	}
	for _, r := range s.Included {
		if o.Columns.Index(r.Name) < 0 {
			return nil, s.Src.Fail(r.Pos(), syntax.StateNoColumn, syntax.Suggest(r.Name, syntax.NamesOf(o.Columns)), "unknown column %q", r.Name)
		}
	}
	return o, nil
}
