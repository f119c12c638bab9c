package dml

import (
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
