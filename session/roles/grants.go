package roles

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// grantClasses maps the object kinds of GRANT to privilege classes.
var grantClasses = map[syntax.GrantKind]access.Class{
	syntax.GrantOnRelation: access.Relation, syntax.GrantOnSchema: access.Schema, syntax.GrantOnConnection: access.Connection,
	syntax.GrantOnSequence: access.Relation, syntax.GrantOnDashboard: access.Dashboard,
}

// privilegesOf parses a list of privileges. An empty list means all privileges of the class.
func privilegesOf(names []string, class access.Class) (access.Privilege, error) {
	if len(names) == 0 {
		return access.All(class), nil
	}
	var out access.Privilege
	for _, name := range names {
		p := access.ParsePrivilege(name)
		switch {
		case p == 0:
			return 0, fault.SQL(fault.Invalid, "42601", "unrecognized privilege type %q; valid privileges are %s", name, access.All(class))
		case p&^access.All(class) != 0:
			return 0, fault.SQL(fault.Invalid, "0LP01", "invalid privilege type %s for a %s; valid privileges are %s", p, access.Object{Class: class}.Noun(), access.All(class))
		}
		out |= p
	}
	return out, nil
}

func (ex *Executor) Grant(ctx context.Context, st *syntax.Grant, out result.Output) (string, error) {
	tag := "GRANT"
	if st.Defaults {
		tag = "ALTER DEFAULT PRIVILEGES"
	} else if st.Revoke {
		tag = "REVOKE"
	}
	if st.Kind == syntax.GrantOnFunction { // an unknown function is no error, so this node's catalog must not lag
		if err := ex.catalog.Sync(ctx); err != nil {
			return "", err
		}
	}
	return ex.changeAccess(ctx, tag, out, func(c *request) error {
		if st.Kind == syntax.GrantOnFunction {
			return c.functionGrants(st)
		}
		class := grantClasses[st.Kind]
		privileges, err := privilegesOf(st.Privileges, class)
		if st.Kind == syntax.GrantOnSequence {
			privileges, err = sequencePrivileges(st.Privileges)
		}
		if err != nil {
			return err
		}
		to, err := c.refs(st.To)
		if err != nil {
			return err
		}
		if to = slices.DeleteFunc(to, c.isNoRole); len(to) == 0 {
			return nil
		}
		if st.GrantedBy != nil {
			if by, err := c.ref(*st.GrantedBy); err != nil || by != c.who.Name {
				return cmp.Or(err, error(fault.SQL(fault.Unsupported, "0A000", "grantor must be current user")))
			}
		}
		change := &internalv1.ChangeGrants{Privileges: uint32(privileges), To: to, Revoke: st.Revoke, Grantable: st.Option, Cascade: st.Cascade, Class: class}
		if err := c.columnGrants(st, to); err != nil || st.OnColumns != nil && st.Privileges == nil {
			return err
		}
		if st.Defaults {
			for _, name := range st.Schemas {
				if !ex.catalog.Snapshot().HasSchema(name) {
					return resolve.ErrNoSchema(name)
				}
				if name != syntax.PublicSchema {
					return fault.SQL(fault.Unsupported, "0A000", "default privileges for a single schema (%q) are not supported; omit IN SCHEMA", name)
				}
			}
			return c.defaults(change, st.By)
		}
		names := st.Names
		switch {
		case len(names) == 0:
			if names, err = c.allInSchemas(st.Kind, st.Schemas); err != nil || len(names) == 0 {
				return err
			}
		case st.Kind == syntax.GrantOnSequence:
			if names, err = ex.catalog.Snapshot().SequencesAmong(names); len(names) == 0 {
				return err
			}
		}
		return c.grants(change, names, len(st.Privileges) == 0 || len(st.Names) == 0)
	})
}

// columnGrants adds the changes for the privileges that have a list of columns.
func (c *request) columnGrants(st *syntax.Grant, to []string) error {
	for _, on := range st.OnColumns {
		privileges := access.ParsePrivilege(on.Name)
		if on.Name == "" {
			privileges = access.ColumnPrivileges
		}
		switch {
		case st.Defaults || st.Kind != syntax.GrantOnRelation || len(st.Names) == 0:
			return fault.SQL(fault.Invalid, "0LP01", "column privileges are only valid for relations that the statement names")
		case privileges&access.ColumnPrivileges == 0:
			return fault.SQL(fault.Invalid, "0LP01", "invalid privilege type %s for column; valid privileges are %s", strings.ToUpper(on.Name), access.ColumnPrivileges)
		case st.Option:
			return fault.SQL(fault.Unsupported, "0A000", "GRANT OPTION is not supported for columns; omit it")
		}
		change := &internalv1.ChangeGrants{Privileges: uint32(privileges), Columns: on.Columns, To: to, Revoke: st.Revoke}
		for _, name := range st.Names {
			if err := c.policy.Owns(c.who, access.Object{Class: access.Relation, Name: name}); err != nil {
				return err
			}
			change.Objects = append(change.Objects, &internalv1.ObjectName{Class: access.Relation, Name: name})
		}
		c.add(&internalv1.AccessChange{What: &internalv1.AccessChange_ChangeGrants{ChangeGrants: change}})
	}
	return nil
}

// allInSchemas expands ON ALL TABLES IN SCHEMA and ON ALL SEQUENCES IN SCHEMA.
func (c *request) allInSchemas(kind syntax.GrantKind, schemas []string) ([]string, error) {
	known := c.ex.catalog.Snapshot()
	for _, name := range schemas {
		if !known.HasSchema(name) {
			return nil, resolve.ErrNoSchema(name)
		}
	}
	var names []string
	if kind == syntax.GrantOnSequence {
		for _, sequence := range known.State.Sequences {
			names = append(names, sequence.Name)
		}
	} else {
		names = append(known.Names(), known.QueueNames()...)
		for _, sink := range c.state.Sinks {
			names = append(names, sink.Name)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool {
		schema, _ := known.Split(name)
		return !slices.Contains(schemas, schema)
	}), nil
}

// grants adds the grants that the current role may make. An owner or superuser grants as the owner, and other roles as themselves. With all, the
// statement did not list the privileges or objects, so those that the role cannot grant are skipped with a warning.
func (c *request) grants(change *internalv1.ChangeGrants, names []string, all bool) error {
	asOwner := &internalv1.ChangeGrants{}
	refused := 0
	var first error
	for _, name := range names {
		on := access.Object{Class: change.Class, Name: name}
		if change.Privileges == uint32(access.Execute) {
			on = access.Function(name)
		}
		object := &internalv1.ObjectName{Class: change.Class, Name: name}
		if c.policy.Owns(c.who, on) == nil {
			asOwner.Objects = append(asOwner.Objects, object)
			continue
		}
		if err := c.policy.Standing(c.who); err != nil {
			return err
		}
		want := access.Privilege(change.Privileges)
		_, grantable := c.policy.Privileges(c.who.Role, on)
		if grantable&want == 0 || !all && want&^grantable != 0 {
			first = cmp.Or(first, error(fault.New(fault.Denied, "permission denied for %s: only its owner, a superuser or a role with the grant option can grant %s", on, want&^grantable)))
			refused++
			continue
		}
		c.addGrants(change, uint32(want&grantable), c.who.Name, object)
	}
	switch {
	case refused > 0 && (!all || refused == len(names)):
		return first
	case refused > 0:
		c.notice = append(c.notice, syntax.Notice{State: "01007", Message: fmt.Sprintf("privileges on %d of %d objects were skipped: %v", refused, len(names), first)})
	}
	if len(asOwner.Objects) > 0 {
		c.addGrants(change, change.Privileges, "", asOwner.Objects...)
	}
	return nil
}

func (c *request) addGrants(like *internalv1.ChangeGrants, privileges uint32, grantor string, on ...*internalv1.ObjectName) {
	c.add(&internalv1.AccessChange{What: &internalv1.AccessChange_ChangeGrants{ChangeGrants: &internalv1.ChangeGrants{
		Objects: on, Privileges: privileges, To: like.To, Revoke: like.Revoke, Grantable: like.Grantable, Cascade: like.Cascade, Grantor: grantor,
	}}})
}

// defaults changes the default privileges of roles that the current role is a member of.
func (c *request) defaults(change *internalv1.ChangeGrants, of []syntax.RoleRef) error {
	names, err := c.refs(of)
	if err != nil {
		return err
	}
	if len(names) == 0 {
		names = []string{c.ownName()}
	}
	for _, name := range names {
		if err := c.mayActAs(name); err != nil {
			return err
		}
	}
	change.DefaultsOf = names
	c.add(&internalv1.AccessChange{What: &internalv1.AccessChange_ChangeGrants{ChangeGrants: change}})
	return nil
}

// ownName returns the role that owns what the current identity creates, or "" if there is none.
func (c *request) ownName() string {
	if r := c.policy.RoleByID(auth.OwnerFor(c.policy, c.who)); r != nil {
		return r.Name
	}
	return ""
}

// mayActAs requires membership in a role.
func (c *request) mayActAs(name string) error {
	if err := c.policy.Standing(c.who); err != nil || c.policy.IsSuperuser(c.who) {
		return err
	}
	if r := c.policy.Role(name); r != nil && !c.policy.Member(c.who.Role, r.Id) {
		return fault.New(fault.Denied, "permission denied: must be member of role %q", name)
	}
	return nil
}

// isNoRole reports whether a name is only the client's user name while authentication is off, and adds a notice if so.
func (c *request) isNoRole(name string) bool {
	if !c.ex.auth.IsOwnName(c.policy, name) {
		return false
	}
	c.notice = append(c.notice, syntax.Notice{State: "00000", Message: fmt.Sprintf("%q is not a role; authentication is off, so every client has all privileges", name)})
	return true
}

func (ex *Executor) ChangeOwner(ctx context.Context, st *syntax.ChangeOwner, out result.Output) (string, error) {
	on := &internalv1.ObjectName{Class: access.Relation, Name: st.Name}
	tag := "ALTER TABLE"
	switch {
	case st.Schema:
		on.Class, tag = access.Schema, "ALTER SCHEMA"
	case st.Kind == syntax.ObjectConnection:
		on.Class, tag = access.Connection, "ALTER CONNECTION"
	case st.Kind == syntax.ObjectDashboard:
		on.Class, tag = access.Dashboard, "ALTER DASHBOARD"
	case st.Kind != "":
		tag = "ALTER " + strings.ToUpper(string(st.Kind))
	}
	return ex.changeAccess(ctx, tag, out, func(c *request) error {
		found := true
		if _, err := ex.catalog.Snapshot().Dashboard(st.Name); on.Class == access.Dashboard && err != nil {
			if !st.IfExists {
				return err
			}
			c.notice = append(c.notice, syntax.Notice{State: "00000", Message: fmt.Sprintf("dashboard %q does not exist, skipping", st.Name)})
			return nil
		}
		if on.Class == access.Relation {
			kind, there := authz.KindOf(ex.catalog.Snapshot(), st.Name)
			found = there
			switch {
			case !there && st.IfExists:
				c.notice = append(c.notice, syntax.Notice{State: "00000", Message: fmt.Sprintf("relation %q does not exist, skipping", st.Name)})
				return nil
			case there && st.Kind != "" && kind != st.Kind:
				return fault.SQL(fault.Invalid, "42809", "%q is %s, not %s", st.Name, kind.One(), st.Kind.One())
			}
		}
		owner, err := c.ref(st.Owner)
		if err != nil {
			return err
		}
		if !found && ex.auth.IsOwnName(c.policy, owner) {
			return fault.SQL(fault.NotFound, "42P01", "relation %q does not exist", st.Name)
		}
		if c.isNoRole(owner) {
			return nil
		}
		if err := cmp.Or(c.policy.Owns(c.who, access.Object{Class: on.Class, Name: on.Name}), c.mayActAs(owner)); err != nil {
			return err
		}
		if r := c.policy.Role(owner); r != nil && !c.policy.IsSuperuser(c.who) {
			schema := syntax.PublicSchema
			if on.Class == access.Relation {
				schema, _ = ex.catalog.Snapshot().Split(on.Name)
			}
			if has, _ := c.policy.Privileges(r.Id, authz.SchemaObject(schema)); has&access.Create == 0 {
				return fault.New(fault.Denied, "permission denied for schema %s: role %q lacks the CREATE privilege on it", schema, owner)
			}
		}
		c.add(&internalv1.AccessChange{What: &internalv1.AccessChange_SetOwner{SetOwner: &internalv1.SetOwner{Object: on, Owner: owner}}})
		return nil
	})
}

func (ex *Executor) ReassignOwned(ctx context.Context, st *syntax.ReassignOwned, out result.Output) (string, error) {
	return ex.changeAccess(ctx, "REASSIGN OWNED", out, func(c *request) error {
		from, err := c.refs(st.From)
		if err != nil {
			return err
		}
		to, err := c.ref(st.To)
		if err != nil {
			return err
		}
		for _, name := range append(from, to) {
			if err := c.mayActAs(name); err != nil {
				return err
			}
		}
		c.add(&internalv1.AccessChange{What: &internalv1.AccessChange_ReassignOwned{ReassignOwned: &internalv1.ReassignOwned{From: from, To: to}}})
		return nil
	})
}

func (ex *Executor) DropOwned(ctx context.Context, st *syntax.DropOwned, out result.Output) (string, error) {
	return ex.changeAccess(ctx, "DROP OWNED", out, func(c *request) error {
		roles, err := c.refs(st.Roles)
		if err != nil {
			return err
		}
		for _, name := range roles {
			if err := c.mayActAs(name); err != nil {
				return err
			}
		}
		c.add(&internalv1.AccessChange{What: &internalv1.AccessChange_DropOwned{DropOwned: &internalv1.DropOwned{Roles: roles, Cascade: st.Cascade}}})
		return nil
	})
}

// sequencePrivileges maps the privileges of GRANT ON SEQUENCE to those of relations. USAGE is stored as INSERT.
func sequencePrivileges(names []string) (access.Privilege, error) {
	if len(names) == 0 {
		return access.Select | access.Insert | access.Update, nil
	}
	var out access.Privilege
	for _, name := range names {
		switch access.ParsePrivilege(name) {
		case access.Usage:
			out |= access.Insert
		case access.Select:
			out |= access.Select
		case access.Update:
			out |= access.Update
		default:
			return 0, fault.SQL(fault.Invalid, "0LP01", "invalid privilege type %s for sequence; valid privileges are USAGE, SELECT, UPDATE", strings.ToUpper(name))
		}
	}
	return out, nil
}
