package dml

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
)

// Arbiters are the constraints that ON CONFLICT checks: the primary key, and UNIQUE constraints by their index in sql.Object.Uniques.
type Arbiters struct {
	Key     bool
	Uniques []int
}

// findArbiters returns what ON CONFLICT is about.
func findArbiters(s *syntax.Insert, obj *sql.Object) (a Arbiters, err error) {
	if s.OnConflict == syntax.ConflictError {
		return a, nil
	}
	if err := checkConflict(s, obj); err != nil {
		return a, err
	}
	all := s.Conflict == nil && s.Constraint == ""
	a.Key = all || s.Constraint != "" && obj.IsOwnKeyName(s.Constraint) || syntax.SameColumns(s.Conflict, sql.ColumnNames(obj.Columns, obj.Key))
	var where []byte
	if s.ConflictIf != nil {
		check, err := bind.EncodedCondition(s.Src, s.ConflictIf, s.ConflictIf.Pos(), obj.Bare(), obj.Columns, "ON CONFLICT")
		if err != nil {
			return a, err
		}
		where = check.Condition
	}
	for i, u := range obj.Uniques {
		named := s.Conflict != nil && syntax.SameColumns(s.Conflict, sql.ColumnNames(obj.Columns, u.Columns)) && (u.Where == nil || plan.Equal(u.Where.Condition, where))
		if all || s.Constraint != "" && s.Constraint == u.Name || named {
			a.Uniques = append(a.Uniques, i)
		}
	}
	switch {
	case a.Key || len(a.Uniques) > 0:
		return a, nil
	case s.Constraint != "":
		hint := ""
		if _, name := obj.PrimaryKey(); name != "" {
			hint = "the primary key is " + name
		}
		return a, s.Src.Fail(s.ConflictAt, syntax.StateNoObject, hint, "constraint %q for table %q does not exist", s.Constraint, obj.Name)
	}
	hint := "list the columns of the primary key or of a UNIQUE constraint, or omit the column list"
	if i := slices.IndexFunc(obj.Uniques, func(u sql.Unique) bool {
		return u.Where != nil && syntax.SameColumns(s.Conflict, sql.ColumnNames(obj.Columns, u.Columns))
	}); i >= 0 {
		hint = "add the predicate of the unique index after the columns: WHERE " + obj.Uniques[i].Where.Expression
	}
	return a, s.Src.Fail(s.Conflict[0].Pos(), syntax.StateColumnRef, hint,
		"there is no unique or exclusion constraint matching the ON CONFLICT specification")
}

// checkConflict checks that ON CONFLICT is about a table and its columns.
func checkConflict(s *syntax.Insert, obj *sql.Object) error {
	if obj.Kind != syntax.ObjectTable {
		return s.Src.Fail(s.ConflictAt, syntax.StateColumnRef, "streams are append-only", "ON CONFLICT requires a table, but %q is %s", obj.Name, obj.Kind.One())
	}
	for _, c := range s.Conflict {
		if obj.Columns.Index(c.Name) < 0 {
			return s.Src.Fail(c.Pos(), syntax.StateNoColumn, syntax.Suggest(c.Name, syntax.NamesOf(obj.Columns)), "unknown column %q of table %q", c.Name, obj.Name)
		}
	}
	return nil
}

// assignedColumns returns the positions of the columns that SET names. The columns of the key may be among them: whoever writes all columns back sets them
// to what they are, which the executor sees to.
func assignedColumns(s *syntax.Source, set []syntax.Assignment, obj *sql.Object) ([]int, error) {
	var out []int
	for _, c := range set {
		at := obj.Columns.Index(c.Name)
		switch {
		case at < 0:
			return nil, s.Fail(c.Pos(), syntax.StateNoColumn, syntax.Suggest(c.Name, syntax.NamesOf(obj.Columns)), "unknown column %q of table %q", c.Name, obj.Name)
		case slices.Contains(out, at) && (!c.OfPart() || !set[slices.Index(out, at)].OfPart()):
			return nil, s.Fail(c.Pos(), syntax.StateSyntax, "", "multiple assignments to the same column %q", c.Name)
		case obj.IsGenerated(at) && !c.ToDefault:
			return nil, s.Fail(c.Pos(), "428C9", "column is a generated column", "column %q can only be updated to DEFAULT", c.Name)
		}
		out = append(out, at)
	}
	return out, nil
}
