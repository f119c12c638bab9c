package dml

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// PlanInsert plans INSERT into a stream or table. The plan returns all declared columns in order, with the default or NULL for an omitted one.
func PlanInsert(s *syntax.Insert, c sql.Catalog) (*Change, error) {
	return planInsert(s, typing.ParametersOf(s.Base), c)
}

func planInsert(s *syntax.Insert, ps *typing.Parameters, c sql.Catalog) (*Change, error) {
	obj, ok := sql.FindRelation(s.Src, c, s.StreamAt, s.Stream)
	if !ok {
		return nil, s.Src.Fail(s.StreamAt, syntax.StateNoRelation, syntax.Suggest(s.Stream, c.Names()), "unknown stream or table %q", s.Stream)
	}
	switch obj.Kind {
	case syntax.ObjectView, syntax.ObjectPlainView:
		return nil, s.Src.Fail(s.StreamAt, syntax.StateWrongObject, "insert into the streams that it reads", "%q is a view", s.Stream)
	case syntax.ObjectAlert:
		return nil, s.Src.Fail(s.StreamAt, syntax.StateWrongObject, "insert into the streams that it reads", "%q is an alert", s.Stream)
	case syntax.ObjectTable:
		if obj.Connector != nil {
			return nil, sql.ReadOnlyError(s.Src, s.StreamAt, obj)
		}
	}
	var ch *Change
	err := authorize(c, obj, insertPrivileges(s), !findsConflicts(s), func(want access.Privilege, limits *sql.Restriction) (err error) {
		if ch, err = planInsertInto(s, ps, c, obj, limits); err != nil {
			return err
		}
		return ch.addPolicyChecks(c, want)
	})
	return ch, err
}

func planInsertInto(s *syntax.Insert, ps *typing.Parameters, c sql.Catalog, obj *sql.Object, limits *sql.Restriction) (*Change, error) {
	targets, err := insertTargets(s, obj)
	if err != nil {
		return nil, err
	}
	ch := &Change{Table: obj, Kind: ChangeInsert, OnConflict: s.OnConflict, limits: limits}
	if s.Query == nil {
		if err := numberRows(s, ch, targets); err != nil {
			return nil, err
		}
	}
	if err := markRandomColumns(s, ch, targets); err != nil {
		return nil, err
	}
	if s.Query != nil {
		query := typedQuery(s, obj, targets)
		ch.Plan, err = planRows(ps, c, &bind.Change{Query: query, Statement: "INSERT",
			Edit: func(a *bind.Analyzer, b *bind.Binder, outs []bind.Output) ([]bind.Output, error) {
				ch.Numbered = nil // the query may be bound again
				given := targets[:min(len(outs), len(targets))]
				if err := cmp.Or(ch.checkColumns(given, access.Insert), numberRows(s, ch, given)); err != nil {
					return nil, err
				}
				return fillTargets(s, a, b, outs, obj, targets)
			}})
	} else {
		ch.Plan, err = insertValues(s, ps, c, obj, targets)
	}
	if err != nil {
		return nil, err
	}
	if ch.Arbiters, err = findArbiters(s, obj); err != nil {
		return nil, err
	}
	if s.OnConflict == syntax.ConflictUpdate {
		if ch.Conflict, err = planConflict(s, ps, c, obj, limits); err != nil {
			return nil, err
		}
	}
	if len(s.Returning) > 0 {
		if ch.Returning, err = planInsertReturning(s, ps, c, obj, limits); err != nil {
			return nil, err
		}
		ch.Returned = ch.Returning.Output[1:]
	}
	return ch, ch.checkInsertColumns(s, targets)
}

// typedQuery returns the query, which tells its VALUES, if it is that, which types literals and parameters are to have.
func typedQuery(s *syntax.Insert, obj *sql.Object, targets []int) *syntax.Select {
	if len(s.Query.From) != 1 || s.Query.From[0].Sub == nil || s.Query.From[0].Sub.Values == nil {
		return s.Query
	}
	query, from, values := *s.Query, *s.Query.From[0], *s.Query.From[0].Sub
	for _, i := range targets {
		values.Want = append(values.Want, obj.Columns[i])
	}
	from.Sub = &values
	query.From = []*syntax.FromItem{&from}
	return &query
}

// insertValues plans VALUES.
func insertValues(s *syntax.Insert, ps *typing.Parameters, c sql.Catalog, obj *sql.Object, targets []int) (*plan.Plan, error) {
	var rows [][]plan.Expr
	for _, row := range s.Rows {
		out, err := insertRow(s, ps, c, obj, targets, row)
		if err != nil {
			return nil, err
		}
		rows = append(rows, out)
	}
	return valuesPlan(obj.Columns, rows, sql.LocaleOf(c)), nil
}

// insertTargets returns the positions of the columns that are given.
func insertTargets(s *syntax.Insert, obj *sql.Object) ([]int, error) {
	if s.Columns == nil {
		targets := slices.Clone(obj.VisibleColumns())
		for _, i := range s.Defaults {
			if i >= len(targets) {
				return nil, s.Src.Fail(s.Query.At, syntax.StateSyntax, "", "INSERT has more values than %q has columns", obj.Name)
			}
			targets = slices.Delete(targets, i, i+1)
		}
		return targets, nil
	}
	seen := map[int]bool{}
	var out []int
	for _, c := range s.Columns {
		i := obj.Columns.Index(c.Name)
		if i < 0 {
			return nil, s.Src.Fail(c.Pos(), syntax.StateNoColumn, syntax.Suggest(c.Name, syntax.NamesOf(obj.Columns)), "unknown column %q of %s %q", c.Name, obj.Kind, obj.Name)
		}
		if seen[i] {
			return nil, s.Src.Fail(c.Pos(), syntax.StateDuplicate, "", "column %q is specified more than once", c.Name)
		}
		seen[i] = true
		out = append(out, i)
	}
	return out, nil
}

func insertRow(s *syntax.Insert, ps *typing.Parameters, c sql.Catalog, obj *sql.Object, targets []int, row []syntax.Expr) ([]plan.Expr, error) {
	switch {
	case len(row) > len(targets):
		return nil, s.Src.Fail(row[len(targets)].Pos(), syntax.StateSyntax, "", "more values (%d) than columns (%d)", len(row), len(targets))
	case len(row) < len(targets) && s.Columns != nil:
		return nil, s.Src.Fail(row[0].Pos(), syntax.StateSyntax, "", "fewer values (%d) than columns (%d)", len(row), len(targets))
	}
	out := make([]plan.Expr, len(obj.Columns))
	for i := range obj.Columns {
		if i < len(row) && targets[i] == i {
			continue // given, as most are
		}
		n, err := defaultOf(obj, i, s.StreamAt)
		if err != nil {
			return nil, err
		}
		out[i] = n.Expr(nil)
	}
	b := bind.ForValues(s.Src, c, ps, obj)
	for i, e := range row {
		n, err := insertValue(s, b, obj, targets[i], e)
		if err != nil {
			return nil, err
		}
		out[targets[i]] = n.Expr(nil)
	}
	return out, nil
}

// insertValue checks what stands for column i of the table.
func insertValue(s *syntax.Insert, b *bind.Binder, obj *sql.Object, i int, e syntax.Expr) (*tree.Node, error) {
	if _, ok := e.(*syntax.DefaultValue); ok || s.Renumbered && slices.Contains(NumberedColumns(obj), i) {
		return defaultOf(obj, i, e.Pos())
	}
	if cast, ok := e.(*syntax.CastTo); ok && bind.IsCastToEnum(cast, obj.Columns[i].Declared) {
		e = cast.Arg
	}
	if obj.IsGenerated(i) {
		return nil, notWritten(s.Src, e.Pos(), obj.Columns[i].Name)
	}
	if randomValue(obj, i, e) {
		return tree.Null(record.UUID, e.Pos()), nil
	}
	n, err := b.Bind(e)
	if err != nil {
		return nil, err
	}
	return b.AssignColumn(n, obj.Columns[i].Name, obj)
}

// notWritten is the error for a value of a generated column.
func notWritten(src *syntax.Source, pos int, column string) error {
	return src.Fail(pos, "428C9", "column is a generated column; omit it, or write DEFAULT", "cannot insert a non-DEFAULT value into column %q", column)
}

// fillTargets makes the query give all columns, those without a value as their DEFAULT.
func fillTargets(s *syntax.Insert, a *bind.Analyzer, b *bind.Binder, given []bind.Output, obj *sql.Object, targets []int) ([]bind.Output, error) {
	if len(given) > len(targets) || len(given) < len(targets) && s.Columns != nil {
		return nil, s.Src.Fail(s.Query.At, syntax.StateSyntax, "", "the query returns %d columns, but INSERT has %d target columns in %q", len(given), len(targets), obj.Name)
	}
	outs := make([]bind.Output, len(obj.Columns))
	for i, c := range obj.Columns {
		n, err := defaultOf(obj, i, s.Query.At)
		if err != nil {
			return nil, err
		}
		outs[i] = bind.Output{Name: c.Name, Node: n}
		a.Systems = a.Systems || needsSession(n)
	}
	for i, o := range given {
		name := obj.Columns[targets[i]].Name
		if s.Renumbered && slices.Contains(NumberedColumns(obj), targets[i]) {
			continue
		}
		if obj.IsGenerated(targets[i]) {
			return nil, notWritten(s.Src, o.Pos, name)
		}
		n, err := b.AssignColumn(a.InsertedLiteral(o.Node), name, obj)
		if err != nil {
			return nil, err
		}
		outs[targets[i]] = bind.Output{Name: name, Node: n, Pos: o.Pos}
	}
	return outs, nil
}
