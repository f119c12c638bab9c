package bind

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// A function in FROM that gives rows is its query, as a plain view is; it sees its arguments, which may name the relations before it.

// madeRows is a function that somebody has made, in FROM; done false: it is none that gives rows.
func (a *Analyzer) madeRows(f *syntax.FromItem, e *env) (r *tree.Rel, cols []scopeColumn, done bool, err error) {
	if len(f.Sub.Items) != 1 || len(f.Sub.From) > 0 {
		return nil, nil, false, nil
	}
	call, ok := f.Sub.Items[0].Expr.(*syntax.Call)
	if !ok || call.Made == "" || !call.Rows && !call.Own {
		return nil, nil, false, nil
	}
	b := a.binder(newScope(nil), "a function in FROM")
	b.scope.parent, b.env = e.around(f).scope, e
	all := b.candidates(call)
	if !slices.ContainsFunc(all, func(fn *syntax.Function) bool { return fn.Rows != nil }) {
		return nil, nil, false, nil
	}
	given, err := b.givenArgs(call)
	if err != nil {
		return nil, nil, true, err
	}
	fn, _, err := b.Typer().ChooseOverload(call, all, given)
	if err != nil || fn.Rows == nil {
		return nil, nil, err != nil, err
	}
	q, err := b.rowsOfMade(call, fn, given)
	if err != nil {
		return nil, nil, true, err
	}
	cols = a.scopeOf(q.Outs, f.Alias)
	if len(cols) == 1 && fn.Rows[0].Name == "" { // SETOF: the column is called as the function
		cols[0].name = f.Alias
	}
	return q.Rel, cols, true, nil
}

// selectedRows binds SELECT f(...) without other clauses, where f is a user-defined function that returns one column of rows. It returns nil for any
// other query.
func (a *Analyzer) selectedRows(s *syntax.Select, e *env) (*tree.Query, error) {
	if !isBareSelect(s) || s.Distinct || s.Lock != nil {
		return nil, nil
	}
	call, ok := s.Items[0].Expr.(*syntax.Call)
	if !ok || call.Made == "" || !call.Own && IsReservedFunction(call.Name) || call.Star || call.Distinct || call.Filter != nil || call.Over != nil || len(call.Order) > 0 {
		return nil, nil
	}
	b := a.binder(newScope(nil), "the arguments of a set-returning function")
	b.scope.parent, b.env = e.scope, e
	all := b.candidates(call)
	if len(all) == 0 || !call.Own && len(plan.Overloads(call.Name)) > 0 || slices.ContainsFunc(all, func(fn *syntax.Function) bool { return len(fn.Rows) != 1 || fn.RowOf != "" }) {
		return nil, nil
	}
	given, err := b.givenArgs(call)
	if err != nil {
		return nil, err
	}
	fn, _, err := b.Typer().ChooseOverload(call, all, given)
	if err != nil {
		return nil, err
	}
	q, err := b.rowsOfMade(call, fn, given)
	if err == nil {
		q.At, q.Outs[0].Name = s.At, cmp.Or(s.Items[0].Alias, call.Name)
	}
	return q, err
}

// rowsOfMade is the query of a function with its arguments in place.
func (b *Binder) rowsOfMade(e *syntax.Call, fn *syntax.Function, given []typing.Argument) (*tree.Query, error) {
	if err := b.notWithin(e, fn); err != nil {
		return nil, err
	}
	args, err := b.madeArguments(e, fn, given)
	if err != nil {
		return nil, err
	}
	leaveFunction, err := b.enterFunction(fn)
	if err != nil {
		return nil, err
	}
	defer leaveFunction()
	a := b.a
	q, in, leave, err := b.enterQuery(fn, &calling{fn: fn, args: args, around: b.calling, made: b.madeFunctions(), direct: true})
	defer leave()
	var columns []syntax.ColumnDef
	if err == nil {
		columns, err = a.columnsOfMade(fn)
	}
	if err == nil && len(q.Outs) != len(columns) {
		err = fn.Body.Src.Fail(fn.Body.At, stateFunction, "", "return type mismatch in function declared to return %d columns: its body returns %d", len(columns), len(q.Outs))
	}
	var items []tree.Item
	for i := 0; err == nil && i < len(columns); i++ {
		var n *tree.Node
		col := &columns[i]
		if n, err = in.madeValue(a.ColumnNode(q.Outs[i].ID, q.Outs[i].Pos), col); err == nil {
			id := a.newColumnOf(col.Name, n)
			items = append(items, tree.Item{ID: id, Node: n})
			q.Outs[i] = tree.Output{Name: col.Name, ID: id, Pos: e.Pos()}
		}
	}
	if err != nil {
		return nil, syntax.InFunction(fn.Name, err)
	}
	order := q.Sort
	a.ApplyCut(q) // the body's LIMIT counts its rows, before STRICT leaves any out
	q.Rel = tree.Extend(q.Rel, items...)
	if fn.Strict {
		for _, arg := range args {
			q.Rel = tree.Filter(q.Rel, tree.Not(tree.IsNull(arg)))
		}
	}
	q.Rel = a.shielded(q.Rel)
	a.Remember(q.Rel, order)
	return q, nil
}

// columnsOfMade are those that a function gives: of its own, or a relation's.
func (a *Analyzer) columnsOfMade(fn *syntax.Function) ([]syntax.ColumnDef, error) {
	if fn.RowOf == "" {
		return fn.Rows, nil
	}
	names := []string{fn.RowOf}
	if schema, _, ok := strings.Cut(fn.Name, "."); ok {
		names = append(names, syntax.StoredName(schema, fn.RowOf))
	}
	for _, name := range names {
		if obj, ok := a.catalog.Lookup(name); ok {
			var out []syntax.ColumnDef
			for _, i := range obj.VisibleColumns() {
				out = append(out, syntax.ColumnDef{Name: obj.Columns[i].Name, Type: obj.Columns[i].Type, Limit: obj.Columns[i].Declared})
			}
			return out, nil
		}
	}
	return nil, fn.Result.Unresolved(fn.Body.Src)
}

// notWithin refuses a call of a function within itself.
func (b *Binder) notWithin(e *syntax.Call, fn *syntax.Function) error {
	depth := 0
	for c := b.calling; c != nil; c = c.around {
		if depth++; c.fn.Signature() == fn.Signature() || depth > maxCalls {
			return b.src.Unsupported(e.Pos(), "use WITH RECURSIVE", "function %s calls itself: recursion is not supported", fn.Signature())
		}
	}
	return nil
}

// useMade notes that what is planned depends on a function.
func (b *Binder) useMade(fn *syntax.Function) {
	if b.a != nil && fn.ID != 0 && !slices.Contains(b.a.used, fn.ID) {
		b.a.used = append(b.a.used, fn.ID)
	}
}

// enterQuery checks the query of a function; what it names is the function's until leave is called.
func (b *Binder) enterQuery(fn *syntax.Function, c *calling) (q *tree.Query, in *Binder, leave func(), err error) {
	a := b.a
	outer := *a
	leave = func() {
		a.Src, a.catalog, a.through, a.calling = outer.Src, outer.catalog, outer.through, outer.calling
	}
	a.Src, a.through, a.calling = fn.Body.Src, nil, c
	if then, ok := a.catalog.(sql.PinnedCatalog); ok {
		a.catalog = then.Catalog
	}
	if f, ok := a.catalog.(sql.FunctionCatalog); ok && fn.Renamed {
		a.catalog = sql.PinnedCatalog{Catalog: a.catalog, Relations: f.NamesOf(fn.ID)}
	}
	in = b.within(fn, c)
	q, err = a.query(fn.Body, in.env)
	return q, in, leave, err
}

// madeValue is n as a value of a column, or the result, of a function.
func (b *Binder) madeValue(n *tree.Node, c *syntax.ColumnDef) (*tree.Node, error) {
	f := typing.FormalField(c)
	if !typing.Assignable(n.Type, f.Type) {
		return nil, b.src.Fail(n.Pos, stateFunction, "add a cast", "return type mismatch in function declared to return %s: its body returns %s", c.TypeText(), typeNameOf(n))
	}
	return b.Typer().CastToFormal(n, f)
}

func typeNameOf(n *tree.Node) string {
	if n.Type == record.Unknown {
		return record.Text.String()
	}
	return n.Type.String()
}
