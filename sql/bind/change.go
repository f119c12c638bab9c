package bind

import (
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/builtin"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// Change describes the query that finds or produces the rows of a DML statement.
type Change struct {
	Query     *syntax.Select // the outermost query
	Statement string         // INSERT, UPDATE, DELETE or TRUNCATE
	// TargetAt is the position of the changed table's name. The analyzer does not check privileges for it; the caller must.
	TargetAt int
	// Restriction is that of the changed table, whose rows must satisfy the policies for Commands.
	Restriction *sql.Restriction
	Commands    access.Privilege
	// Edit receives the bound select list of the query and its binder, and returns the list to use. It may be nil.
	Edit func(a *Analyzer, b *Binder, outs []Output) ([]Output, error)

	// rows has the outputs of the query as INSERT wrote it, which Query wraps.
	rows []tree.Output
}

// changes tells whether an item of FROM is the table that changes.
func (c *Change) changes(src *syntax.Source, f *syntax.FromItem) bool {
	return c != nil && c.Statement != "INSERT" && src == c.Query.Src && f.NameAt == c.TargetAt
}

// InsertedLiteral returns the untyped literal that the query of INSERT selects as column n, or else n. Only Change.Edit may call it.
func (a *Analyzer) InsertedLiteral(n *tree.Node) *tree.Node {
	for _, o := range a.change.rows {
		if n.Kind == plan.ExprCol && n.Col == o.ID && o.Literal != nil {
			return o.Literal
		}
	}
	return n
}

// found notes the outputs of a subquery in FROM, if that is INSERT's own query.
func (c *Change) found(s *syntax.Select, outs []tree.Output) {
	if c != nil && c.Statement == "INSERT" && c.Query.From[0].Sub == s {
		c.rows = outs
	}
}

// clause is where the expressions of s's select list stand, when there may be no aggregates.
func (c *Change) clause(s *syntax.Select) string {
	if c == nil || c.Query != s {
		return ""
	}
	return c.Statement
}

// apply makes the outputs of q what the statement needs.
func (c *Change) apply(q *selection, b *Binder) error {
	if c == nil || c.Query != q.s {
		return nil
	}
	if c.Edit != nil {
		var err error
		if q.outs, err = c.Edit(q.a, b, q.outs); err != nil {
			return err
		}
	}
	q.visible = len(q.outs)
	return nil
}

// ChangeQuery binds the query of a DML statement.
func (a *Analyzer) ChangeQuery(change *Change) (*tree.Query, error) {
	a.change, a.Changes, a.Shows = change, true, true
	a.ByKey = change.Statement == "INSERT" // so that rows that are copied are numbered in their order
	return a.Query(change.Query)
}

// ForValues returns a binder for a row of INSERT ... VALUES into obj. Its expressions can refer to no columns.
func ForValues(src *syntax.Source, c sql.Catalog, ps *typing.Parameters, obj *sql.Object) *Binder {
	b := &Binder{src: src, scope: newScope(nil), noAggs: "VALUES", noOver: "VALUES", params: ps, once: true, locale: sql.LocaleOf(c), functions: obj.Functions, types: c}
	b.scope.none = "string literals use single quotes"
	return b
}

// Returning binds the list of RETURNING, in which aggregates, window functions and subqueries are not allowed.
func (b *Binder) Returning(items []syntax.SelectItem) ([]Output, error) {
	rb := *b
	rb.aggs, rb.overs, rb.subs, rb.noAggs, rb.noOver = nil, nil, nil, "RETURNING", "RETURNING"
	var out []Output
	for _, item := range items {
		if st, ok := item.Expr.(*syntax.Star); ok {
			cols, err := b.scope.star(b.src, st)
			if err != nil {
				return nil, err
			}
			out = append(out, cols...)
		} else {
			outs, err := rb.items(item)
			if err != nil {
				return nil, err
			}
			out = append(out, outs...)
		}
		if len(out) > syntax.MaxColumns {
			return nil, b.src.Fail(item.Expr.Pos(), syntax.StateTooManyColumns, "", "RETURNING has more than %d columns", syntax.MaxColumns)
		}
	}
	return out, nil
}

// AssignColumn converts n to a value for a column of obj.
func (b *Binder) AssignColumn(n *tree.Node, col string, obj *sql.Object) (*tree.Node, error) {
	f := obj.Columns[obj.Columns.Index(col)]
	if !typing.Assignable(n.Type, f.Type) {
		return nil, b.src.Fail(n.Pos, syntax.StateMismatch, "add a cast", "column %q is of type %s but expression is of type %s", col, f.TypeName(), n.Type)
	}
	return b.Typer().Assign(n, f.Type, f.Declared)
}

// AssignTarget returns the new value of a column after an assignment of SET, which may replace only a field or an element of old.
func (b *Binder) AssignTarget(old *tree.Node, c syntax.Assignment, value *tree.Node, obj *sql.Object) (*tree.Node, error) {
	switch {
	case c.Field != nil:
		return b.Typer().WithField(old, c.Field, value)
	case c.Index != nil:
		return b.withElement(old, c, value, obj)
	}
	return b.AssignColumn(value, c.Name, obj)
}

// withElement is an array with a value in the place that an assignment names.
func (b *Binder) withElement(array *tree.Node, c syntax.Assignment, value *tree.Node, obj *sql.Object) (*tree.Node, error) {
	f := obj.Columns[obj.Columns.Index(c.Name)]
	switch {
	case f.Type == record.JSONB:
		return b.withJSONElement(array, c, value)
	case !f.Type.IsArray():
		return nil, b.src.Fail(c.Pos(), syntax.StateMismatch, "", "cannot subscript type %s because it does not support subscripting", f.TypeName())
	case !typing.Assignable(value.Type, f.Type.Elem()):
		return nil, b.src.Fail(value.Pos, syntax.StateMismatch, "add a cast", "an element of column %q is of type %s but expression is of type %s", c.Name, f.Type.Elem(), value.Type)
	}
	value, err := b.Typer().Assign(value, f.Type.Elem(), f.Declared)
	if err != nil {
		return nil, err
	}
	args := []*tree.Node{array, value}
	for _, e := range c.Index {
		at, err := b.Bind(e)
		if err == nil {
			at, err = b.Typer().Coerce(at, record.BigInt)
		}
		if err != nil {
			return nil, err
		}
		args = append(args, at)
	}
	return b.Typer().Call("array_set", c.Pos(), args)
}

// withJSONElement is withElement for a JSONB. A NULL document counts as an empty array or object, and a NULL value as JSON's null.
func (b *Binder) withJSONElement(doc *tree.Node, c syntax.Assignment, value *tree.Node) (*tree.Node, error) {
	if !typing.Assignable(value.Type, record.JSONB) {
		return nil, b.src.Fail(value.Pos, syntax.StateMismatch, "use to_jsonb", "an element of column %q is of type jsonb but expression is of type %s", c.Name, value.Type)
	}
	value, err := b.Typer().Coerce(value, record.JSONB)
	if err != nil {
		return nil, err
	}
	keys, err := b.bindAll(c.Index)
	if err != nil {
		return nil, err
	}
	empty := "{}"
	if keys[0].Type == record.BigInt {
		empty = "[]"
	}
	for i := range keys {
		if keys[i], err = builtin.JSONKey(b.Typer(), keys[i]); err != nil {
			return nil, err
		}
	}
	path, err := b.Typer().Call("array", c.Pos(), keys)
	if err != nil {
		return nil, err
	}
	or := func(n *tree.Node, text string) *tree.Node {
		return tree.New(plan.ExprCoal, record.JSONB, c.Pos(), n, tree.Constant(record.Value{Type: record.JSONB, Bytes: []byte(text)}, c.Pos()))
	}
	return b.Typer().Call("json_assign", c.Pos(), []*tree.Node{or(doc, empty), path, or(value, "null")})
}
