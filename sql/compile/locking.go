package compile

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/typing"
)

// LockedTable is a table whose rows FOR UPDATE locks. Its columns begin at column At of the plan's output, and are NULL if an outer join found no row.
type LockedTable struct {
	Table *sql.Object
	At    int
}

// PlanLocked is PlanSelect for a query that locks rows. Its own result is the columns before those of the first table.
func PlanLocked(s *syntax.Select, c sql.Catalog) (*plan.Plan, []LockedTable, error) {
	if s.Set != nil || s.Values != nil || s.Distinct || len(s.On) > 0 || len(s.GroupBy) > 0 || s.Having != nil {
		return nil, nil, s.Src.Unsupported(s.Lock.Pos(), "", "FOR UPDATE with UNION, INTERSECT, EXCEPT, VALUES, DISTINCT, GROUP BY or HAVING is not supported")
	}
	objects, names, missing := map[string]*sql.Object{}, []string(nil), slices.Clone(s.Lock.Of)
	var items []*syntax.FromItem
	var unlockable error
	var walk func(f *syntax.FromItem)
	walk = func(f *syntax.FromItem) {
		if f.Kind == syntax.FromJoin {
			walk(f.Left)
			walk(f.Right)
			return
		}
		name := cmp.Or(f.Alias, f.Name)
		missing = slices.DeleteFunc(missing, func(of string) bool { return of == name })
		if len(s.Lock.Of) > 0 && !slices.Contains(s.Lock.Of, name) {
			return
		}
		o, err := lockedTable(s, f, name, c)
		if unlockable = cmp.Or(unlockable, err); o != nil {
			objects[name], names, items = o, append(names, name), append(items, f)
		}
	}
	for _, f := range s.From {
		walk(f)
	}
	if unlockable != nil {
		return nil, nil, unlockable
	}
	if len(missing) > 0 {
		return nil, nil, s.Src.Fail(s.Lock.Pos(), syntax.StateNoRelation, "", "relation %q in FOR UPDATE clause not found in FROM clause", missing[0])
	}
	for _, name := range names { // at COMMIT its rows are written again
		if _, err := sql.AllowPart(c, objects[name], access.Update, nil); err != nil {
			return nil, nil, err
		}
	}
	a := bind.NewAnalyzer(s.Src, c, typing.ParametersOf(s.Base))
	a.Shows = true
	a.LockRows(s, names, items)
	p, err := planAdHoc(a, s)
	if err != nil {
		return nil, nil, err
	}
	// The tables' columns stand last, in the order of names: counted from the end, whatever the query itself gives.
	out, at := make([]LockedTable, len(names)), len(p.Output)
	for i := len(out) - 1; i >= 0; i-- {
		o := objects[names[i]]
		at -= len(o.Columns)
		out[i] = LockedTable{Table: o, At: at}
	}
	return p, out, nil
}

// lockedTable returns the table whose rows a query locks through an item of FROM. It returns nil where PostgreSQL locks nothing either, and for a
// subquery that locks its own rows.
func lockedTable(s *syntax.Select, f *syntax.FromItem, name string, c sql.Catalog) (*sql.Object, error) {
	switch {
	case f.Kind == syntax.FromFunction,
		f.Kind == syntax.FromSubquery && (f.Sub.Lock != nil || f.Sub.Given != nil || f.Sub.Set == nil && len(f.Sub.From) == 0),
		f.Kind == syntax.FromRelation && !f.Schema && slices.ContainsFunc(s.With, func(d *syntax.CteDef) bool { return d.Name == f.Name }):
		return nil, nil
	case f.Kind == syntax.FromRelation:
		o, ok := sql.FindRelation(s.Src, c, f.NameAt, f.Name)
		if !ok { // planning reports it
			return nil, nil
		}
		if o.Kind == syntax.ObjectTable && o.Connector == nil && f.Past == nil && f.AsOf == nil {
			return o, nil
		}
	}
	return nil, s.Src.Fail(s.Lock.Pos(), "0A000", "name the tables to lock with OF, or lock them in a subquery",
		"cannot lock the rows of %q, because it is not a table that SQL can change", name)
}
