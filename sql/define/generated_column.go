package define

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// checkGenerated refuses generated columns that can't be computed from the row alone, or not the same way at any time.
func checkGenerated(t *syntax.CreateTable) error {
	var columns record.Schema
	for _, c := range t.Columns {
		columns = append(columns, record.Field{Name: c.Name, Type: c.Type, Declared: c.Limit})
	}
	for _, c := range t.Columns {
		if c.Generated == "" {
			continue
		}
		if t.Connector != nil {
			return t.Src.Unsupported(c.At, "compute it in a view", "generated columns are not supported in tables that are filled by a connector")
		}
		fail := func(hint, format string, args ...any) error {
			return t.Src.Fail(c.GeneratedAt, stateNotImmutable, hint, format, args...)
		}
		r := bind.NewStoredRow(t.Src, "a generated column")
		first := r.Add(t.Name, columns)
		n, err := r.Generated(record.Field{Name: c.Name, Type: c.Type, Declared: c.Limit}, c.Generated)
		if err != nil {
			return t.Src.LiteralError(c.GeneratedAt, err)
		}
		n.Walk(func(n *tree.Node) bool {
			switch {
			case err != nil:
			case n.Kind == plan.ExprCol && t.Columns[n.Col-first].Generated != "":
				err = fail("A generated column cannot reference another generated column.", "cannot use generated column %q in column generation expression", t.Columns[n.Col-first].Name)
			case changesByItself(n):
				err = fail("the expression can depend only on other columns of the row, not on the time, the session or random values", "generation expression is not immutable")
			}
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// zoned are the functions of a TIMESTAMPTZ that depend on the session's time zone.
var zoned = []string{"date_trunc", "extract", "date_part", "to_char", "age", "date_bin"}

// changesByItself tells whether a part of an expression gives another value at another time, or to another session.
func changesByItself(n *tree.Node) bool {
	ofZone := func(a *tree.Node) bool { return a.Type == record.TimestampTZ }
	switch n.Kind {
	case plan.ExprNow, plan.ExprTick, plan.ExprSystem:
		return true
	case plan.ExprCast:
		return ofZone(n) != ofZone(n.Args[0]) && n.Args[0].Kind != plan.ExprConst
	case plan.ExprCall:
		_, volatile := plan.Volatile(n.Func)
		return volatile || slices.Contains(zoned, n.Func) && slices.ContainsFunc(n.Args, ofZone)
	}
	return false
}

// generatedFrom returns the generated columns that are computed from a column.
func generatedFrom(obj *sql.Object, column string) (users []string, err error) {
	for i, c := range obj.Stream.Columns {
		if c.Generated == "" {
			continue
		}
		r := bind.NewStoredRow(obj.ExpressionSource(c.Generated), "a generated column")
		first := r.Add(obj.Name, obj.Columns)
		n, err := r.Generated(obj.Columns[i], c.Generated)
		if err != nil {
			return nil, err
		}
		found := false
		n.Walk(func(n *tree.Node) bool {
			found = found || n.Kind == plan.ExprCol && obj.Columns[n.Col-first].Name == column
			return !found
		})
		if found {
			users = append(users, c.Name)
		}
	}
	return users, nil
}

// addsGenerated is checkGenerated for a column that ALTER adds.
func addsGenerated(s *syntax.AlterColumns, a *syntax.ColumnAction, obj *sql.Object) error {
	if obj.Kind != syntax.ObjectTable || obj.Connector != nil {
		return s.Src.Unsupported(a.At, "compute it in a view", "generated columns are not supported in streams or in tables that are filled by a connector")
	}
	t := &syntax.CreateTable{CreateStream: syntax.CreateStream{Base: s.Base, Name: obj.Name}}
	for i, f := range obj.Columns {
		does := func(what string) bool {
			return slices.ContainsFunc(s.Actions, func(o syntax.ColumnAction) bool { return o.What == what && o.Name == f.Name })
		}
		if does(syntax.ActionDrop) && !does(syntax.ActionAdd) && !record.IsComing(a.Name) { // only a conversion may still read a dropped column
			continue
		}
		t.Columns = append(t.Columns, syntax.ColumnDef{Name: f.Name, Type: f.Type, Limit: f.Declared, Generated: obj.Stream.Columns[i].Generated})
	}
	t.Columns = append(t.Columns, a.ColumnDef)
	return checkGenerated(t)
}

// keepsGenerated refuses what ALTER would do to generated columns, or to what they are computed from.
func keepsGenerated(s *syntax.AlterColumns, a *syntax.ColumnAction, obj *sql.Object) error {
	at := obj.Columns.Index(a.Name)
	switch {
	case a.What == syntax.ActionAdd && a.Generated != "":
		return addsGenerated(s, a, obj)
	case at < 0:
		return nil
	case a.What == syntax.ActionSetDefault && obj.IsGenerated(at):
		return s.Src.Fail(a.At, syntax.StateSyntax, "", "column %q of relation %q is a generated column", a.Name, obj.Name)
	case a.What != syntax.ActionDrop && a.What != syntax.ActionRename && a.What != syntax.ActionType:
		return nil
	}
	users, err := generatedFrom(obj, a.Name)
	if err != nil {
		return err
	}
	sameValues := a.What == syntax.ActionType && a.Type == obj.Columns[at].Type && a.Expr == (syntax.Span{})
	users = slices.DeleteFunc(users, func(user string) bool {
		return sameValues && record.IsComputed(user) || slices.ContainsFunc(s.Actions, func(o syntax.ColumnAction) bool { return o.What == syntax.ActionDrop && o.Name == user })
	})
	if len(users) == 0 {
		return nil
	}
	user := users[0]
	if record.IsComputed(user) {
		return s.Src.Fail(a.At, "2BP01", "drop the dependent object first, and recreate it afterwards", "cannot alter column %q because an index on the expression %s depends on it", a.Name, obj.ColumnText(obj.Columns.Index(user)))
	}
	return s.Src.Fail(a.At, "2BP01", "drop it first", "cannot alter column %q because generated column %q depends on it", a.Name, user)
}
