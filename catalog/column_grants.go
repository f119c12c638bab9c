package catalog

import (
	"slices"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// changeColumnGrants applies a GRANT or REVOKE for one role to the columns that it names. As in PostgreSQL, a REVOKE on the whole relation covers all.
func changeColumnGrants(st *internalv1.ClusterState, o *internalv1.ObjectAccess, role, grantor uint64, c *internalv1.ChangeGrants) error {
	for _, name := range c.Columns {
		relation, _, _ := findObject(st, o.Name)
		if !slices.ContainsFunc(columnsOf(st, relation), func(col *millracev1.Column) bool { return col.Name == name }) {
			return fault.SQL(fault.NotFound, "42703", "column %q of relation %q does not exist", OneLine(name), o.Name)
		}
		if !slices.ContainsFunc(o.Columns, func(col *internalv1.ColumnGrants) bool { return col.Name == name }) {
			o.Columns = append(o.Columns, &internalv1.ColumnGrants{Name: name})
		}
	}
	for _, col := range o.Columns {
		if named := slices.Contains(c.Columns, col.Name); named && !c.Revoke {
			col.Grants = granted(col.Grants, role, grantor, c)
		} else if c.Revoke && (named || len(c.Columns) == 0) {
			col.Grants = slices.DeleteFunc(col.Grants, func(g *internalv1.Grant) bool {
				if g.Role == role && grantor == 0 && !c.Grantable { // only owners grant on columns, and without the grant option
					g.Privileges &^= c.Privileges
				}
				return g.Privileges == 0
			})
		}
		if len(col.Grants) > maxGrants {
			return fault.New(fault.Exhausted, "column %q has more than %d grants; grant the privileges to a group role instead", col.Name, maxGrants)
		}
	}
	o.Columns = slices.DeleteFunc(o.Columns, func(col *internalv1.ColumnGrants) bool { return len(col.Grants) == 0 })
	return nil
}

// moveColumnGrants follows the rename of a column, or its removal if to is empty. A later column of the same name must not inherit the privileges.
func moveColumnGrants(st *internalv1.ClusterState, priv *privileges, relation, column, to string) {
	if at, there := findEntry(st.Access, access.Relation, relation); !there || len(st.Access.Objects[at].Columns) == 0 {
		return
	}
	o := priv.entry(access.Relation, relation)
	o.Columns = slices.DeleteFunc(o.Columns, func(col *internalv1.ColumnGrants) bool {
		if col.Name == column {
			col.Name = to
		}
		return col.Name == ""
	})
}

// allGrants returns the grants on an object and on its columns.
func allGrants(o *internalv1.ObjectAccess) []*internalv1.Grant {
	all := slices.Concat(o.Grants, o.Withheld.GetGrants())
	for _, col := range o.Columns {
		all = append(all, col.Grants...)
	}
	return all
}
