package dml

import (
	"cmp"

	"github.com/millrace/millrace/access"
	"github.com/millrace/millrace/sql/syntax"
)

// insertPrivileges returns what INSERT needs: as in PostgreSQL, who finds rows by ON CONFLICT or gets them by RETURNING reads them.
func insertPrivileges(s *syntax.Insert) access.Privilege {
	want := access.Insert
	if s.OnConflict == syntax.ConflictUpdate {
		want |= access.Update
	}
	if s.OnConflict == syntax.ConflictUpdate || len(s.Conflict) > 0 || s.Constraint != "" || len(s.Returning) > 0 {
		want |= access.Select
	}
	return want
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
