package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// This file has the rules for owners and privileges. As in GRANT, objects are identified by name.

const sqlDependentGrants = "2BP01"

// findObject returns the index of an object's entry, or the index at which to insert it.
func (a *application) findObject(class internalv1.ObjectClass, name string) (int, bool) {
	return slices.BinarySearchFunc(a.st.Access.GetObjects(), name, func(o *internalv1.ObjectAccess, name string) int {
		return cmp.Or(cmp.Compare(o.Class, class), cmp.Compare(o.Name, name))
	})
}

// entry returns an object's entry for modification, and creates it if necessary.
func (a *application) entry(class internalv1.ObjectClass, name string) *internalv1.ObjectAccess {
	acc := a.access()
	at, there := a.findObject(class, name)
	if !there {
		o := &internalv1.ObjectAccess{Class: class, Name: name}
		if class == access.Schema && name == access.Public.Name { // the implicit privilege of all roles, which REVOKE can remove
			o.Grants = []*internalv1.Grant{{Privileges: uint32(access.Usage)}}
		}
		acc.Objects = slices.Insert(acc.Objects, at, o)
	}
	return acc.Objects[at]
}

// own makes the proposing role the owner of a new object, and applies that role's default privileges.
func (a *application) own(class internalv1.ObjectClass, name string) {
	if a.cmd.By == 0 && len(a.st.Access.GetDefaults()) == 0 {
		return
	}
	o := a.entry(class, name)
	o.Owner, o.Grants, o.Withheld = a.cmd.By, nil, nil
	for _, d := range a.st.Access.GetDefaults() {
		if d.Owner == a.cmd.By && d.Class == class {
			o.Grants = append(o.Grants, proto.CloneOf(d.Grant))
		}
	}
}

// disown removes the owners and privileges of dropped objects.
func (a *application) disown(class internalv1.ObjectClass, names ...string) {
	for _, name := range names {
		if _, there := a.findObject(class, name); there {
			acc := a.access()
			at, _ := a.findObject(class, name)
			acc.Objects = slices.Delete(acc.Objects, at, at+1)
		}
	}
}

// renameOwned moves the owner and the privileges to an object's new name.
func (a *application) renameOwned(class internalv1.ObjectClass, name, to string) {
	if _, there := a.findObject(class, name); !there {
		return
	}
	was := a.entry(class, name)
	a.disown(class, name)
	a.entry(class, to)
	at, _ := a.findObject(class, to)
	was.Name, a.st.Access.Objects[at] = to, was
}

func (a *application) hasObject(class internalv1.ObjectClass, name string) error {
	there := false
	switch class {
	case access.Relation:
		_, there = objectNamed(objects(a.st), name)
	case access.Connection:
		there = a.connection(name) >= 0
	case access.Dashboard:
		there = a.dashboard(name) >= 0
	case access.Schema:
		there = name == access.Public.Name || a.schema(name) >= 0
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

func (a *application) changeGrants(c *internalv1.ChangeGrants) error {
	to, err := a.rolesOf(c.To)
	if err != nil {
		return err
	}
	for i, role := range to {
		if role == 0 && c.Grantable && !c.Revoke {
			return fault.SQL(fault.Invalid, "0LP01", "grant options can only be granted to roles, not to %s", c.To[i])
		}
	}
	if len(c.DefaultsOf) > 0 {
		return a.changeDefaults(c, to)
	}
	grantor := uint64(0)
	if c.Grantor != "" {
		if grantor, err = a.role(c.Grantor); err != nil {
			return err
		}
	}
	for _, on := range a.withChangeStreams(c) {
		if err := a.hasObject(on.Class, on.Name); err != nil {
			return err
		}
		o := a.entry(on.Class, on.Name)
		for _, role := range to {
			if role != 0 && role == o.Owner { // the owner has all privileges
				continue
			}
			if err := a.changeColumnGrants(o, role, grantor, c); err != nil {
				return err
			}
			if len(c.Columns) > 0 {
				continue
			}
			if c.Revoke {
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

func (a *application) changeDefaults(c *internalv1.ChangeGrants, to []uint64) error {
	acc := a.access()
	for _, name := range c.DefaultsOf {
		owner := uint64(0)
		if name != "" {
			var err error
			if owner, err = a.role(name); err != nil {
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
func (a *application) setOwner(c *internalv1.SetOwner) error {
	owner, err := a.role(c.Owner)
	if err != nil {
		return err
	}
	on := c.Object
	if err := a.hasObject(on.GetClass(), on.GetName()); err != nil {
		return err
	}
	a.transferOwnership(a.entry(on.Class, on.Name), owner)
	if on.Class == access.Relation && a.cmd.Version > release03 {
		a.followOwner(on.Name)
	}
	return nil
}

func (a *application) transferOwnership(o *internalv1.ObjectAccess, owner uint64) {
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

func (a *application) reassignOwned(c *internalv1.ReassignOwned) error {
	from, err := a.rolesOf(c.From)
	if err != nil {
		return err
	}
	to, err := a.role(c.To)
	if err != nil {
		return err
	}
	for _, o := range a.access().Objects {
		if o.Owner != 0 && slices.Contains(from, o.Owner) {
			a.transferOwnership(o, to)
		}
	}
	return nil
}

// dropOwned drops the objects that the roles own, and removes their privileges and default privileges.
func (a *application) dropOwned(c *internalv1.DropOwned) error {
	roles, err := a.rolesOf(c.Roles)
	if err != nil {
		return err
	}
	mine := func(id uint64) bool { return id != 0 && slices.Contains(roles, id) }
	var relations, dashboards []string
	for _, o := range a.access().Objects {
		if o.Class == access.Relation && mine(o.Owner) {
			relations = append(relations, o.Name)
		}
		if o.Class == access.Dashboard && mine(o.Owner) {
			dashboards = append(dashboards, o.Name)
		}
	}
	if err := a.dropDashboards(&internalv1.DropDashboard{Names: dashboards}); err != nil {
		return err
	}
	if err := a.dropObjects(&internalv1.DropObjects{Names: relations, Cascade: c.Cascade}); err != nil {
		return err
	}
	for _, o := range slices.Clone(a.access().Objects) {
		if o.Class == access.Connection && mine(o.Owner) {
			if err := a.dropConnection(&internalv1.DropConnection{Name: o.Name}); err != nil {
				return err
			}
		}
	}
	acc := a.access()
	for _, o := range acc.Objects {
		for _, g := range allGrants(o) {
			if mine(g.Role) {
				all := &internalv1.ChangeGrants{Privileges: g.Privileges, Revoke: true, Cascade: true}
				if err := cmp.Or(revoke(o, g.Role, 0, all), a.changeColumnGrants(o, g.Role, 0, all)); err != nil {
					return err
				}
			}
		}
		if mine(o.Owner) { // schemas are kept
			o.Owner = 0
		}
	}
	acc.Defaults = slices.DeleteFunc(acc.Defaults, func(d *internalv1.DefaultPrivileges) bool { return mine(d.Owner) || mine(d.Grant.Role) })
	a.leavePolicies(mine)
	return nil
}

// dependenciesOf describes the objects and privileges that prevent dropping a role.
func (a *application) dependenciesOf(role uint64) (out []string) {
	for _, o := range a.access().Objects {
		on := (access.Object{Class: o.Class, Name: o.Name}).String()
		switch {
		case o.Owner == role:
			out = append(out, "owner of "+on)
		case slices.ContainsFunc(allGrants(o), func(g *internalv1.Grant) bool { return g.Role == role || g.Grantor == role }):
			out = append(out, "privileges for "+on)
		}
	}
	for _, v := range a.st.PlainViews {
		if slices.Contains(v.Policy.GetRoles(), role) {
			out = append(out, "target of policy "+quote(v.Policy.Name))
		}
	}
	if slices.ContainsFunc(a.access().Defaults, func(d *internalv1.DefaultPrivileges) bool { return d.Owner == role || d.Grant.Role == role }) {
		out = append(out, "default privileges")
	}
	return out
}
