package depgraph

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// Dangling describes the references of a state to objects, columns and roles that do not exist. Weak edges do not count. No command of this release
// adds one, but a state of an earlier release may have some.
func Dangling(st *internalv1.ClusterState) (out []string) {
	g := Of(st)
	g.eachDefinition(func(def any) {
		g.edgesOf(def, All&^Weak, func(e Edge) {
			target := g.definition(e.Target)
			if target == nil {
				out = append(out, fmt.Sprintf("%v refers to a missing object: %+v", nodeOf(def), e))
			} else if s, ok := target.(*internalv1.StreamDef); ok && !hasColumns(s.Stream.Columns, e.Columns) {
				out = append(out, fmt.Sprintf("%v refers to a missing column of %v: %+v", nodeOf(def), nodeOf(target), e))
			}
		})
	})
	return append(out, g.danglingPrivileges(st.Access)...)
}

func hasColumns(columns []*millracev1.Column, names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool {
		return !slices.ContainsFunc(columns, func(c *millracev1.Column) bool { return c.Name == name })
	})
}

// danglingPrivileges checks owners and grants. They have no IDs, so they are not nodes.
func (g *Graph) danglingPrivileges(acc *internalv1.Access) (out []string) {
	isRole := func(id uint64) bool {
		return id < access.FirstRole || slices.ContainsFunc(acc.Roles, func(r *internalv1.RoleDef) bool { return r.Id == id })
	}
	for _, o := range acc.GetObjects() {
		on := access.Object{Class: o.Class, Name: o.Name}
		if !g.exists(on) {
			out = append(out, fmt.Sprintf("privileges refer to the missing %v", on))
		}
		if !isRole(o.Owner) || slices.ContainsFunc(o.Grants, func(x *internalv1.Grant) bool { return !isRole(x.Role) || !isRole(x.Grantor) }) {
			out = append(out, fmt.Sprintf("the privileges on %v refer to a missing role", on))
		}
	}
	for _, d := range acc.GetDefaults() {
		if !isRole(d.Owner) || !isRole(d.Grant.Role) {
			out = append(out, "default privileges refer to a missing role")
		}
	}
	return out
}

func (g *Graph) exists(o access.Object) bool {
	switch o.Class {
	case access.Relation:
		return g.relations()[o.Name] != 0
	case access.Connection:
		return g.names().ids[name{Connection, o.Name}] != 0
	case access.Dashboard:
		return slices.ContainsFunc(g.dashboards, func(d *internalv1.DashboardDef) bool { return d.Name == o.Name })
	}
	return o.Name == access.Public.Name || slices.ContainsFunc(g.schemas, func(s *internalv1.SchemaDef) bool { return s.Name == o.Name })
}
