package define

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/typing"
)

// A column whose new type has other values gets them as a generated column does: another column is computed from it, in all rows that there are and those that
// come meanwhile, and then takes its place.

// converts tells whether TYPE gives a column other values than it has. Those of a stream's records stay, and so do keys.
func (x *alteration) converts(a *syntax.ColumnAction, at int) bool {
	f, i := x.columns[at], x.obj.Columns.Index(a.Name)
	if x.obj.Kind != syntax.ObjectTable || x.obj.Connector != nil || slices.Contains(x.typed, a.Name) || i < 0 || slices.Contains(x.obj.Key, i) || x.obj.Stream.Columns[i].Identity != 0 {
		return false
	}
	return a.Expr != (syntax.Span{}) || a.Type != f.Type || !a.Limit.Holds(f.Declared) && narrower(f, a.Limit) == nil
}

// convert makes the column that takes the place of another one, and says what becomes of the CHECK constraints that are about it.
func (x *alteration) convert(a syntax.ColumnAction, at int) error {
	x.typed = append(x.typed, a.Name)
	f := x.columns[at]
	to := record.Field{Name: a.Name, Type: a.Type, Declared: a.Limit}
	// The new column is generated from the old one, by the expression that was given or a cast.
	made := a
	made.What, made.Name, made.NotNull, made.Def = syntax.ActionAdd, record.ComingName(a.Name), false, ""
	switch {
	case a.Expr != (syntax.Span{}):
		made.Generated, made.GeneratedAt = x.s.Src.Text[a.Expr.From:a.Expr.To], a.Expr.From
	case a.Type == record.TimestampTZ && (f.Type == record.Timestamp || f.Type == record.Date):
		made.Generated = "CAST(" + syntax.NameText(a.Name) + " AS timestamp)" + x.inZone()
	case f.Type == record.TimestampTZ && (a.Type == record.Timestamp || a.Type == record.Date):
		made.Generated = "CAST(" + syntax.NameText(a.Name) + x.inZone() + " AS " + to.TypeName() + ")"
	case a.Cast && a.Of == nil:
		made.Generated = "CAST(" + syntax.NameText(a.Name) + " AS " + to.TypeName() + ")"
	case !typing.Assignable(f.Type, a.Type):
		return x.s.Src.Fail(a.At, syntax.StateMismatch, "You might need to specify \"USING "+syntax.NameText(a.Name)+"::"+to.TypeName()+"\".",
			"column %q cannot be cast automatically to type %s", a.Name, to.TypeName())
	default:
		made.Generated = syntax.NameText(a.Name)
	}
	if err := addsGenerated(x.s, &made, x.obj); err != nil {
		var e *fault.Error
		if errors.As(err, &e) && e.GetSQLState() == stateNotImmutable {
			return x.s.Src.Unsupported(a.At, "name the time zone: USING column AT TIME ZONE 'UTC'", "changing the type of column %q is not supported when the conversion depends on the session or the current time", a.Name)
		}
		return err
	}
	if err := x.checkDefault(&a); err != nil {
		return err
	}
	// What is about the column has to hold with its new type, and is checked with it from the moment of the change on.
	x.columns[at] = to
	var drop, add []ColumnChange
	for _, c := range x.checks {
		if !slices.Contains(c.Columns, a.Name) {
			continue
		}
		src := x.obj.ExpressionSource(c.Expression)
		is, err := checkDefinition(&syntax.CheckDef{Name: c.Name, Expr: syntax.Span{To: len(src.Text)}}, src, x.obj.Bare(), x.columns, nil)
		if err != nil {
			return x.s.Src.Fail(a.At, syntax.StateMismatch, "drop it first", "constraint %q of %q is not valid with type %s for column %q: %v", c.Name, x.obj.Name, to.TypeName(), a.Name, err)
		}
		drop, add = append(drop, ColumnChange{Column: c.Name, DropCheck: true}), append(add, ColumnChange{Column: c.Name, AddCheck: is, Kept: true})
	}
	become := ColumnChange{Column: a.Name, Become: declaredColumn(&made.ColumnDef)}
	for _, u := range x.obj.Uniques {
		if !slices.Contains(u.Where.GetColumns(), a.Name) {
			continue
		}
		src := x.obj.ExpressionSource(u.Where.Expression)
		is, err := rowConditionAt(src, syntax.Span{To: len(src.Text)}, x.obj.Bare(), x.columns, "an index")
		if err != nil {
			return x.s.Src.Fail(a.At, syntax.StateMismatch, "drop it first", "the predicate of unique index %q is not valid with type %s for column %q: %v", u.Name, to.TypeName(), a.Name, err)
		}
		is.Name = u.Name
		become.Conditions = append(become.Conditions, is)
	}
	x.out = slices.Concat(x.out, drop, []ColumnChange{become}, add)
	return nil
}

// checkDefault rejects a new type that a column's default does not have.
func (x *alteration) checkDefault(a *syntax.ColumnAction) error {
	was, to := x.obj.Stream.Columns[x.obj.Columns.Index(a.Name)], record.Field{Type: a.Type, Declared: a.Limit}
	if was.Default != "" && !slices.ContainsFunc(x.s.Actions, func(o syntax.ColumnAction) bool { return o.What == syntax.ActionDropDefault && o.Name == a.Name }) {
		src := x.obj.ExpressionSource(was.Default)
		if _, err := bind.Default(src, syntax.Span{To: len(src.Text)}, syntax.ColumnDef{Name: a.Name, Type: a.Type, Limit: a.Limit}); err != nil {
			return x.s.Src.Fail(a.At, syntax.StateMismatch, "DROP DEFAULT first, and SET it afterwards", "default for column %q cannot be cast automatically to type %s", a.Name, to.TypeName())
		}
	}
	return nil
}

// convertsOnRead reports whether a column gets another type while its records stay as they are. A table does so only for the sake of its views or to
// extend a STRUCT, and only if no rule of the table uses the column.
func (x *alteration) convertsOnRead(a *syntax.ColumnAction, at int) bool {
	s, i := x.obj.Stream, x.obj.Columns.Index(a.Name)
	if i < 0 || slices.Contains(x.typed, a.Name) || a.Expr != (syntax.Span{}) || a.User != nil || a.JSON ||
		!formats.HoldsAll(x.columns[at], record.Field{Type: a.Type, Declared: a.Limit}) {
		return false
	}
	if users, err := generatedFrom(x.obj, a.Name); err != nil || len(users) > 0 || s.Columns[i].Generated != "" {
		return false
	}
	extends := a.Limit.Extends(x.columns[at].Declared) // no cast does that
	return x.obj.Kind == syntax.ObjectStream || (x.s.ConvertsOnRead || extends) && x.converts(a, at) &&
		!slices.ContainsFunc(x.checks, func(c *millracev1.Check) bool { return slices.Contains(c.Columns, a.Name) }) &&
		!slices.ContainsFunc(x.obj.Uniques, func(u sql.Unique) bool {
			return slices.Contains(u.Columns, i) || slices.Contains(u.Where.GetColumns(), a.Name)
		})
}

// inZone names the session's time zone, which a cast between times with and without one goes by.
func (x *alteration) inZone() string {
	if l := sql.LocaleOf(x.catalog); l != nil && l.Zone != "" {
		return " AT TIME ZONE " + syntax.LiteralText(l.Zone)
	}
	return " AT TIME ZONE 'UTC'"
}
