package bind

import (
	"math"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// sample applies TABLESAMPLE to the rows of a relation. With REPEATABLE, a hash of the seed and the row's identity decides. Otherwise each
// row gets a random seed.
func (a *Analyzer) sample(f *syntax.FromItem, e *env, r *tree.Rel, cols []scopeColumn) (*tree.Rel, error) {
	pos := f.Sample.Pos()
	obj, found := sql.FindRelation(a.Src, a.catalog, f.NameAt, f.Name)
	switch {
	case !found || obj.Kind == syntax.ObjectPlainView || f.Kind != syntax.FromRelation || f.Changelog || e.cte(f.Name) != nil && !f.Schema:
		return nil, a.Src.Unsupported(pos, "filter with WHERE random() < 0.1", "TABLESAMPLE can only be applied to streams, tables and materialized views")
	case a.Live || f.AsOf != nil:
		return nil, a.Src.Unsupported(pos, "filter by a hash, as in WHERE md5(id::text) < '1'", "TABLESAMPLE is not supported in a materialized view or a temporal join")
	}
	var subs []*tree.Subquery
	outer := newScope(nil)
	outer.parent = e.scope
	b := a.binder(outer, "TABLESAMPLE")
	b.env, b.subs = e, &subs
	identity, seed := tree.Constant(record.Value{Type: record.Bytea}, pos), f.Sample.Seed
	var err error
	if seed == nil {
		seed = &syntax.Call{At: f.Sample.At, Name: "random"}
	} else if identity, err = a.rowIdentity(obj, cols, pos); err != nil {
		return nil, err
	}
	args := []*tree.Node{identity}
	for _, arg := range []syntax.Expr{f.Sample.Percent, seed} {
		n, err := b.Bind(arg)
		if err != nil {
			return nil, err
		}
		if n.Type != record.Unknown && !tree.IsNumber(n.Type) {
			return nil, a.Src.Fail(n.Pos, syntax.StateMismatch, "", "argument of TABLESAMPLE must be a number, not %s", n.Type)
		}
		if n, err = b.Typer().Coerce(n, record.Double); err != nil {
			return nil, err
		}
		// The function rejects NaN, but would not be called with NULL.
		args = append(args, tree.New(plan.ExprCoal, record.Double, pos, n, tree.Constant(record.Value{Type: record.Double, Float: math.NaN()}, pos)))
	}
	if r, err = a.ApplySubqueries(r, subs); err != nil {
		return nil, err
	}
	return tree.Filter(r, tree.Call("in_sample", record.Boolean, pos, args...)), nil
}

// rowIdentity encodes what identifies a row: a record's position, a table's primary key, or all columns of a view. The role must be allowed
// to read these, because samples reveal them.
func (a *Analyzer) rowIdentity(obj *sql.Object, cols []scopeColumn, pos int) (*tree.Node, error) {
	var fields []*tree.Node
	for i, c := range cols {
		if obj.Kind == syntax.ObjectTable && !slices.Contains(obj.Key, i) || obj.Kind == syntax.ObjectStream && c.name != plan.ColPartition && c.name != plan.ColOffset {
			continue
		}
		if c.denied != nil {
			return nil, c.denied
		}
		fields = append(fields, tree.Column(c.id, c.typ, pos))
	}
	row, err := a.binder(newScope(nil), "TABLESAMPLE").Typer().NewRow(pos, fields, nil)
	if err != nil {
		return nil, err
	}
	return tree.Call("record_bytes", record.Bytea, pos, row), nil
}
