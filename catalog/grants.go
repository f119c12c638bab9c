package catalog

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// This file has the rules for owners and privileges. As in GRANT, objects are identified by name.

const sqlDependentGrants = "2BP01"

func checkObjectExists(st *internalv1.ClusterState, class internalv1.ObjectClass, name string) error {
	there := false
	switch class {
	case access.Relation:
		_, there = objectNamed(objects(st), name)
	case access.Connection:
		there = connectionIndex(st.Connections, name) >= 0
	case access.Dashboard:
		there = dashboardIndex(st.Dashboards, name) >= 0
	case access.Schema:
		there = name == access.Public.Name || schemaIndex(st, name) >= 0
	}
	switch {
	case there:
		return nil
	case class == access.Relation:
		return fault.SQL(fault.NotFound, sqlUndefined, "relation %q does not exist", OneLine(name))
	case class == access.Schema:
		return fault.SQL(fault.NotFound, "3F000", "schema %q does not exist", OneLine(name))
	}
	return fault.SQL(fault.NotFound, sqlNoObject, "%s %q does not exist", access.Object{Class: class}.Noun(), OneLine(name))
}

func changeGrants(st *internalv1.ClusterState, priv *privileges, cmd header, c *internalv1.ChangeGrants) error {
	to, err := roleIDs(st, priv.edit(), c.To)
	if err != nil {
		return err
	}
	for i, role := range to {
		if role == 0 && c.Grantable && !c.Revoke {
			return fault.SQL(fault.Invalid, "0LP01", "grant options can only be granted to roles, not to %s", c.To[i])
		}
	}
	if len(c.DefaultsOf) > 0 {
		return changeDefaultPrivileges(st, priv.edit(), c, to)
	}
	grantor := uint64(0)
	if c.Grantor != "" {
		if grantor, err = roleID(st, priv.edit(), c.Grantor); err != nil {
			return err
		}
	}
	for _, on := range withChangeStreams(st, cmd, c) {
		if err := checkObjectExists(st, on.Class, on.Name); err != nil {
			return err
		}
		o := priv.entry(on.Class, on.Name)
		for _, role := range to {
			if role != 0 && role == o.Owner { // the owner has all privileges
				continue
			}
			if err := changeColumnGrants(st, o, role, grantor, c); err != nil {
				return err
			}
			if len(c.Columns) > 0 {
				continue
			}
			if role == 0 && c.Privileges == uint32(access.Execute) {
				if err := changePublicExecute(o, grantor, c); err != nil {
					return err
				}
			} else if c.Revoke {
				if err := revoke(o, role, grantor, c); err != nil {
					return err
				}
			} else {
				o.Grants = granted(o.Grants, role, grantor, c)
			}
		}
		if len(o.Grants) > maxGrants {
			return fault.New(fault.Exhausted, "%q has more than %d grants; grant the privileges to a group role instead", on.Name, maxGrants)
		}
	}
	return nil
}

// withoutExecute is the grant by which PUBLIC loses EXECUTE. It must not be modified.
var withoutExecute = &internalv1.ChangeGrants{Privileges: uint32(access.NoExecute)}

// changePublicExecute grants or revokes EXECUTE of PUBLIC, which is stored by its absence. Only the owner can change it.
func changePublicExecute(o *internalv1.ObjectAccess, grantor uint64, c *internalv1.ChangeGrants) error {
	switch {
	case grantor != 0:
		return fault.New(fault.Denied, "permission denied for function %s: only its owner or a superuser can change the privileges of PUBLIC", OneLine(o.Name))
	case !c.Revoke:
		return revoke(o, 0, 0, withoutExecute)
	case !c.Grantable:
		if o.Grants = granted(o.Grants, 0, 0, withoutExecute); o.Withheld != nil {
			revokeWithheld(o.Withheld, 0, c)
		}
	}
	return nil
}

// granted adds the privileges of c to a list of grants that is sorted by role and grantor.
func granted(list []*internalv1.Grant, role, grantor uint64, c *internalv1.ChangeGrants) []*internalv1.Grant {
	at, there := slices.BinarySearchFunc(list, role, func(g *internalv1.Grant, role uint64) int {
		return cmp.Or(cmp.Compare(g.Role, role), cmp.Compare(g.Grantor, grantor))
	})
	if !there {
		list = slices.Insert(list, at, &internalv1.Grant{Role: role, Grantor: grantor})
	}
	list[at].Privileges |= c.Privileges
	if c.Grantable {
		list[at].Grantable |= c.Privileges
	}
	return list
}

// revoke removes the privileges that grantor has granted to a role. If grantor is 0, the owner revokes those of all grantors. Privileges that the role
// has passed on with a lost grant option require CASCADE.
func revoke(o *internalv1.ObjectAccess, role, grantor uint64, c *internalv1.ChangeGrants) error {
	if o.Withheld != nil && grantor == 0 {
		revokeWithheld(o.Withheld, role, c)
	}
	var had, has uint32
	for _, g := range o.Grants {
		if g.Role != role {
			continue
		}
		had |= g.Grantable
		if grantor == 0 || g.Grantor == grantor {
			if g.Grantable &^= c.Privileges; !c.Grantable {
				g.Privileges &^= c.Privileges
			}
		}
		has |= g.Grantable
	}
	o.Grants = slices.DeleteFunc(o.Grants, func(g *internalv1.Grant) bool { return g.Privileges == 0 })
	lost := had &^ has // a grant option from another grantor remains, and so do the grants that depend on it
	if lost == 0 || role == 0 {
		return nil
	}
	for _, g := range slices.Clone(o.Grants) {
		if g.Grantor != role || g.Privileges&lost == 0 {
			continue
		}
		if !c.Cascade {
			return fault.SQL(fault.Conflict, sqlDependentGrants, "dependent privileges exist: the privileges on %q were granted onward to other roles; use CASCADE to revoke them too", o.Name).WithReason(ReasonDependents)
		}
		if err := revoke(o, g.Role, role, &internalv1.ChangeGrants{Privileges: lost, Cascade: true}); err != nil {
			return err
		}
	}
	return nil
}

func changeDefaultPrivileges(st *internalv1.ClusterState, acc *internalv1.Access, c *internalv1.ChangeGrants, to []uint64) error {
	for _, name := range c.DefaultsOf {
		owner := uint64(0)
		if name != "" {
			var err error
			if owner, err = roleID(st, acc, name); err != nil {
				return err
			}
		}
		// Extract this owner's defaults, change them like an object's grants, and store them again.
		var mine []*internalv1.Grant
		acc.Defaults = slices.DeleteFunc(acc.Defaults, func(d *internalv1.DefaultPrivileges) bool {
			if d.Owner != owner || d.Class != c.Class {
				return false
			}
			mine = append(mine, d.Grant)
			return true
		})
		for _, role := range to {
			if !c.Revoke {
				mine = granted(mine, role, 0, c)
				continue
			}
			o := &internalv1.ObjectAccess{Grants: mine}
			if err := revoke(o, role, 0, c); err != nil {
				return err
			}
			mine = o.Grants
		}
		for _, g := range mine {
			acc.Defaults = append(acc.Defaults, &internalv1.DefaultPrivileges{Owner: owner, Class: c.Class, Grant: g})
		}
	}
	if len(acc.Defaults) > maxGrants {
		return fault.New(fault.Exhausted, "there are more than %d default privileges; grant them to a group role instead", maxGrants)
	}
	return nil
}

// setOwner transfers an object to another role. The grants of the previous owner remain.
func setOwner(st *internalv1.ClusterState, priv *privileges, cmd header, c *internalv1.SetOwner) error {
	owner, err := roleID(st, priv.edit(), c.Owner)
	if err != nil {
		return err
	}
	on := c.Object
	if err := checkObjectExists(st, on.GetClass(), on.GetName()); err != nil {
		return err
	}
	transferOwnership(priv.entry(on.Class, on.Name), owner)
	if on.Class == access.Relation && cmd.has(changeStreamsFollowPrivileges) {
		followOwner(st, priv, on.Name)
	}
	return nil
}

func transferOwnership(o *internalv1.ObjectAccess, owner uint64) {
	o.Owner = owner
	o.Grants = slices.DeleteFunc(o.Grants, func(g *internalv1.Grant) bool { return g.Role == owner && owner != 0 })
	for _, g := range o.Grants {
		if g.Grantor == owner {
			g.Grantor = 0
		}
	}
	slices.SortStableFunc(o.Grants, func(a, b *internalv1.Grant) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Grantor, b.Grantor))
	})
	o.Grants = slices.CompactFunc(o.Grants, func(a, b *internalv1.Grant) bool { // merges duplicates
		same := a.Role == b.Role && a.Grantor == b.Grantor
		if same {
			a.Privileges, a.Grantable = a.Privileges|b.Privileges, a.Grantable|b.Grantable
		}
		return same
	})
}

func reassignOwned(st *internalv1.ClusterState, acc *internalv1.Access, c *internalv1.ReassignOwned) error {
	from, err := roleIDs(st, acc, c.From)
	if err != nil {
		return err
	}
	to, err := roleID(st, acc, c.To)
	if err != nil {
		return err
	}
	for _, o := range acc.Objects {
		if o.Owner != 0 && slices.Contains(from, o.Owner) {
			transferOwnership(o, to)
		}
	}
	return nil
}

// dropOwned drops the objects that the roles own, and removes their privileges and default privileges.
func dropOwned(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.DropOwned) error {
	roles, err := roleIDs(w.st, w.privileges.edit(), c.Roles)
	if err != nil {
		return err
	}
	mine := func(id uint64) bool { return id != 0 && slices.Contains(roles, id) }
	var relations, dashboards []string
	for _, o := range w.privileges.edit().Objects {
		if o.Class == access.Relation && mine(o.Owner) {
			relations = append(relations, o.Name)
		}
		if o.Class == access.Dashboard && mine(o.Owner) {
			dashboards = append(dashboards, o.Name)
		}
	}
	if err := dashboardsOf(w, res).drop(&internalv1.DropDashboard{Names: dashboards}); err != nil {
		return err
	}
	if err := dropObjects(w, cmd, res, &internalv1.DropObjects{Names: relations, Cascade: c.Cascade}); err != nil {
		return err
	}
	for _, o := range slices.Clone(w.privileges.edit().Objects) {
		if o.Class == access.Connection && mine(o.Owner) {
			if err := connectionsOf(w, res).dropConnection(depgraph.Of(w.st), &internalv1.DropConnection{Name: o.Name}); err != nil {
				return err
			}
		}
	}
	acc := w.privileges.edit()
	for _, o := range acc.Objects {
		for _, g := range allGrants(o) {
			if mine(g.Role) {
				all := &internalv1.ChangeGrants{Privileges: g.Privileges, Revoke: true, Cascade: true}
				if err := cmp.Or(revoke(o, g.Role, 0, all), changeColumnGrants(w.st, o, g.Role, 0, all)); err != nil {
					return err
				}
			}
		}
		if mine(o.Owner) { // schemas are kept
			o.Owner = 0
		}
	}
	acc.Defaults = slices.DeleteFunc(acc.Defaults, func(d *internalv1.DefaultPrivileges) bool { return mine(d.Owner) || mine(d.Grant.Role) })
	leavePolicies(w, mine)
	return nil
}

// roleDependencies describes the objects and privileges that prevent dropping a role.
func roleDependencies(st *internalv1.ClusterState, acc *internalv1.Access, role uint64) (out []string) {
	for _, o := range acc.Objects {
		on := (access.Object{Class: o.Class, Name: o.Name}).String()
		switch {
		case o.Owner == role:
			out = append(out, "owner of "+on)
		case slices.ContainsFunc(allGrants(o), func(g *internalv1.Grant) bool { return g.Role == role || g.Grantor == role }):
			out = append(out, "privileges for "+on)
		}
	}
	for _, v := range st.PlainViews {
		if slices.Contains(v.Policy.GetRoles(), role) {
			out = append(out, "target of policy "+quote(v.Policy.Name))
		}
	}
	if slices.ContainsFunc(acc.Defaults, func(d *internalv1.DefaultPrivileges) bool { return d.Owner == role || d.Grant.Role == role }) {
		out = append(out, "default privileges")
	}
	return out
}
