package sql

import (
	"github.com/millrace/millrace/access"
	"github.com/millrace/millrace/sql/syntax"
)

// Guard is a Catalog that refuses what who asks may not do.
type Guard interface {
	// Allow refuses him unless he has all of the privileges on a relation. through is the plain view whose text names it: that reads with its owner's
	// rights; nil: the statement itself names it.
	Allow(o *Object, want access.Privilege, through *Object) error
}

// allow asks a catalog that is a Guard.
func allow(c Catalog, o *Object, want access.Privilege, through *Object) error {
	if then, old := c.(catalogThen); old {
		c = then.Catalog
	}
	if g, ok := c.(Guard); ok {
		return g.Allow(o, want, through)
	}
	return nil
}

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
