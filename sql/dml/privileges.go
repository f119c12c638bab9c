package dml

import (
	"cmp"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// insertPrivileges returns what INSERT needs: as in PostgreSQL, who finds rows by ON CONFLICT or gets them by RETURNING reads them.
func insertPrivileges(s *syntax.Insert) access.Privilege {
	want := access.Insert
	if s.OnConflict == syntax.ConflictUpdate {
		want |= access.Update
	}
	if findsConflicts(s) || len(s.Returning) > 0 {
		want |= access.Select
	}
	return want
}

// findsConflicts reports whether ON CONFLICT names columns or reads the existing row.
func findsConflicts(s *syntax.Insert) bool {
	return s.OnConflict == syntax.ConflictUpdate || len(s.Conflict) > 0 || s.Constraint != ""
}

// updatePrivileges returns what UPDATE needs: who looks at columns reads them.
func updatePrivileges(s *syntax.Update) access.Privilege {
	looks := s.Rows.Where != nil || len(s.Rows.From) > 1 || len(s.Returning) > 0
	for _, item := range s.Rows.Items[1:] {
		_, standard := item.Expr.(*syntax.DefaultValue)
		looks = looks || !standard && !syntax.IsBare(item.Expr)
	}
	if looks {
		return access.Update | access.Select
	}
	return access.Update
}

func deletePrivileges(s *syntax.Delete) access.Privilege {
	if s.Rows.Where != nil || len(s.Rows.From) > 1 || len(s.Returning) > 0 {
		return access.Delete | access.Select
	}
	return access.Delete
}

// checkAssigned requires UPDATE on the columns of SET, and SELECT on those of which it keeps a part.
func (ch *Change) checkAssigned(set []syntax.Assignment) (err error) {
	for _, a := range set {
		if err = cmp.Or(err, ch.limits.CheckColumn(a.Name, access.Update)); a.OfPart() {
			err = cmp.Or(err, ch.limits.CheckColumn(a.Name, access.Select))
		}
	}
	return err
}

// checkColumns requires a privilege on the columns at some positions.
func (ch *Change) checkColumns(positions []int, want access.Privilege) (err error) {
	for _, i := range positions {
		err = cmp.Or(err, ch.limits.CheckColumn(ch.Table.Columns[i].Name, want))
	}
	return err
}

// checkInsertColumns checks the column privileges of INSERT, other than for the targets of its query and for the columns in expressions.
func (ch *Change) checkInsertColumns(s *syntax.Insert, targets []int) error {
	if ch.limits == nil {
		return nil
	}
	err := ch.checkAssigned(s.Set)
	for _, row := range s.Rows {
		err = cmp.Or(err, ch.checkColumns(targets[:len(row)], access.Insert))
	}
	for _, c := range s.Conflict {
		err = cmp.Or(err, ch.limits.CheckColumn(c.Name, access.Select))
	}
	return err
}

// errReadsColumn ends the attempt to plan a statement without SELECT.
var errReadsColumn = fault.New(fault.Denied, "the statement reads a column of its target")

// authorize checks the privileges for a statement's target, and calls plan. If mayOmitSelect is set, SELECT and its policies apply only to a
// statement that names a column of the target, as in PostgreSQL.
func authorize(c sql.Catalog, target *sql.Object, want access.Privilege, mayOmitSelect bool, plan func(access.Privilege, *sql.Restriction) error) error {
	limits, refusal := sql.AllowPart(c, target, want, nil)
	if mayOmitSelect && want&access.Select != 0 && (refusal != nil || limits.FiltersRows()) {
		if writes, err := sql.AllowPart(c, target, want&^access.Select, nil); err == nil {
			blind := *cmp.Or(writes, &sql.Restriction{})
			blind.Column = func(name string, want access.Privilege) error {
				if want&access.Select != 0 {
					return errReadsColumn
				}
				return writes.CheckColumn(name, want)
			}
			if plan(want&^access.Select, &blind) == nil {
				return nil
			}
		}
	}
	if refusal != nil {
		return refusal
	}
	return plan(want, limits)
}
