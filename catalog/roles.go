package catalog

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// This file has the rules for roles, memberships and tokens. The node that received the statement has already authorized it.

// Limits on roles and privileges.
const (
	maxRoles       = 10_000
	maxTokens      = 100  // per role
	maxMemberships = 1000 // memberships per role
	maxGrants      = 1000 // per object, and for default privileges
	maxSettings    = 16 << 10
)

const (
	sqlRoleExists  = "42710"
	sqlNoRole      = sqlNoObject
	sqlReserved    = "42939"
	sqlMemberCycle = "0LP01"
)

// roleID returns the ID of a role, which may be a built-in one.
func roleID(st *internalv1.ClusterState, acc *internalv1.Access, name string) (uint64, error) {
	if r := roleNamed(acc, name); r != nil {
		return r.Id, nil
	}
	if id := access.BuiltinRole(name); id != 0 {
		if name == access.JavaScriptRole && !stateHas(st, javaScriptRole) {
			return id, RequireUpgrade(st, "role "+name)
		}
		return id, nil
	}
	return 0, fault.SQL(fault.NotFound, sqlNoRole, "role %q does not exist", OneLine(name))
}

func roleIDs(st *internalv1.ClusterState, acc *internalv1.Access, names []string) ([]uint64, error) {
	out := make([]uint64, len(names))
	for i, name := range names {
		if name == access.PublicRole {
			continue
		}
		var err error
		if out[i], err = roleID(st, acc, name); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func roleNamed(acc *internalv1.Access, name string) *internalv1.RoleDef {
	for _, r := range acc.Roles {
		if r.Name == name {
			return r
		}
	}
	return nil
}

func roleByID(acc *internalv1.Access, id uint64) *internalv1.RoleDef {
	for _, r := range acc.Roles {
		if r.Id == id {
			return r
		}
	}
	return nil
}

// checkRoleName rejects a role name that is invalid, reserved or in use.
func checkRoleName(acc *internalv1.Access, name string) error {
	if err := checkNameLength(name, MaxName); err != nil {
		return err
	}
	switch {
	case strings.HasPrefix(name, "pg_"), name == access.PublicRole, name == "none":
		return fault.SQL(fault.Invalid, sqlReserved, "role name %q is reserved", name)
	case roleNamed(acc, name) != nil:
		return fault.SQL(fault.Exists, sqlRoleExists, "role %q already exists", name)
	}
	return nil
}

func addRole(acc *internalv1.Access, res *internalv1.CommandResult, def *internalv1.RoleDef) (*internalv1.RoleDef, error) {
	if err := checkRoleName(acc, def.Name); err != nil {
		return nil, err
	}
	if len(acc.Roles) >= maxRoles {
		return nil, fault.New(fault.Exhausted, "the limit of %d roles has been reached; drop some first", len(acc.Roles))
	}
	r := proto.CloneOf(def)
	r.Id, r.MemberOf, r.Tokens = acc.NextRole, nil, nil
	acc.NextRole++
	acc.Roles = append(acc.Roles, r)
	res.ObjectId = r.Id
	return r, checkSettings(r)
}

func checkSettings(r *internalv1.RoleDef) error {
	size := 0
	for name, value := range r.Settings {
		size += len(name) + len(value)
	}
	if size > maxSettings {
		return fault.New(fault.TooLarge, "the settings of role %q have %d bytes, but the limit is %d", r.Name, size, maxSettings)
	}
	return nil
}

func createRole(st *internalv1.ClusterState, acc *internalv1.Access, res *internalv1.CommandResult, c *internalv1.CreateRole) error {
	r, err := addRole(acc, res, c.GetDef())
	if err != nil {
		return err
	}
	if err := changeMemberships(st, acc, res, &internalv1.ChangeMembers{Roles: c.MemberOf, Members: []string{r.Name}}); err != nil {
		return err
	}
	if err := changeMemberships(st, acc, res, &internalv1.ChangeMembers{Roles: []string{r.Name}, Members: c.Members}); err != nil {
		return err
	}
	return changeMemberships(st, acc, res, &internalv1.ChangeMembers{Roles: []string{r.Name}, Members: c.Admins, Admin: true})
}

func alterRole(st *internalv1.ClusterState, acc *internalv1.Access, c *internalv1.AlterRole) error {
	r := roleNamed(acc, c.Name)
	if r == nil {
		if access.BuiltinRole(c.Name) != 0 {
			return fault.SQL(fault.Invalid, sqlReserved, "role %q is built in and cannot be altered", c.Name)
		}
		return fault.SQL(fault.NotFound, sqlNoRole, "role %q does not exist", OneLine(c.Name))
	}
	if c.Rename != nil {
		if err := checkRoleName(acc, *c.Rename); err != nil {
			return err
		}
		r.Name = *c.Rename
	}
	set(&r.Superuser, c.Superuser)
	set(&r.Login, c.Login)
	set(&r.BypassRls, c.BypassRls)
	set(&r.CreateRole, c.CreateRole)
	set(&r.ValidUntilUs, c.ValidUntilUs)
	set(&r.MaxConnections, c.MaxConnections)
	set(&r.AppendRate, c.AppendRate)
	set(&r.QueryMemory, c.QueryMemory)
	if err := checkResourceGroup(st, c.GetResourceGroup()); err != nil {
		return err
	}
	set(&r.ResourceGroup, c.ResourceGroup)
	if c.SetPassword {
		r.Password, r.Password_512 = c.Password, c.Password_512
	}
	if c.ResetAll {
		r.Settings = nil
	}
	for _, name := range c.Reset_ {
		delete(r.Settings, name)
	}
	for name, value := range c.Set {
		if r.Settings == nil {
			r.Settings = map[string]string{}
		}
		r.Settings[name] = value
	}
	return checkSettings(r)
}

func set[T any](to *T, value *T) {
	if value != nil {
		*to = *value
	}
}

// dropRole drops a role that has no objects or privileges, and removes its memberships.
func dropRole(st *internalv1.ClusterState, acc *internalv1.Access, res *internalv1.CommandResult, c *internalv1.DropRole) error {
	r := roleNamed(acc, c.Name)
	switch {
	case r != nil:
	case access.BuiltinRole(c.Name) != 0:
		return fault.SQL(fault.Invalid, sqlReserved, "role %q is built in and cannot be dropped", c.Name)
	case !c.IfExists:
		return fault.SQL(fault.NotFound, sqlNoRole, "role %q does not exist", OneLine(c.Name))
	default:
		res.Notice = "role " + quote(OneLine(c.Name)) + " does not exist, skipping"
		return nil
	}
	if users := providersUsing(acc, r.Id, ""); len(users) > 0 {
		return used("role", r.Name, users)
	}
	if has := roleDependencies(st, acc, r.Id); len(has) > 0 {
		const told = 10
		if more := len(has) - told; more > 0 {
			has = append(has[:told], "and more")
		}
		return fault.SQL(fault.Conflict, sqlDependents, "role %q cannot be dropped because some objects depend on it: %s; REASSIGN OWNED BY %s TO another role, then DROP OWNED BY %s",
			r.Name, strings.Join(has, ", "), access.Quoted(r.Name), access.Quoted(r.Name)).WithReason(ReasonDependents)
	}
	acc.Roles = slices.DeleteFunc(acc.Roles, func(x *internalv1.RoleDef) bool { return x.Id == r.Id })
	for _, x := range acc.Roles {
		x.MemberOf = slices.DeleteFunc(x.MemberOf, func(m *internalv1.Membership) bool { return m.Role == r.Id })
	}
	return nil
}

func changeMemberships(st *internalv1.ClusterState, acc *internalv1.Access, res *internalv1.CommandResult, c *internalv1.ChangeMembers) error {
	for _, of := range c.Roles {
		role, err := roleID(st, acc, of)
		if err != nil {
			return err
		}
		for _, name := range c.Members {
			if err := changeMembership(st, acc, res, c, of, role, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// changeMembership grants or revokes the membership of the role called name in another role.
func changeMembership(st *internalv1.ClusterState, acc *internalv1.Access, res *internalv1.CommandResult, c *internalv1.ChangeMembers, of string, role uint64, name string) error {
	r := roleNamed(acc, name)
	if r == nil {
		if _, err := roleID(st, acc, name); err != nil {
			return err
		}
		return fault.SQL(fault.Invalid, sqlReserved, "role %q is built in and cannot be a member of another role", name)
	}
	at, there := slices.BinarySearchFunc(r.MemberOf, role, func(m *internalv1.Membership, id uint64) int { return cmp.Compare(m.Role, id) })
	switch {
	case c.Revoke && !there:
		res.Notice = "role " + quote(name) + " is not a member of role " + quote(of)
	case c.Revoke && c.Admin:
		r.MemberOf[at].Admin = false
	case c.Revoke:
		r.MemberOf = slices.Delete(r.MemberOf, at, at+1)
	case there:
		if c.Admin && !r.MemberOf[at].Admin {
			r.MemberOf[at].Admin = true
		} else {
			res.Notice = "role " + quote(name) + " is already a member of role " + quote(of)
		}
	// A cycle would give each of its roles the privileges of all others.
	case isRoleMember(acc, role, r.Id):
		return fault.SQL(fault.Invalid, sqlMemberCycle, "role %q is a member of role %q", of, name)
	case len(r.MemberOf) >= maxMemberships:
		return fault.New(fault.Exhausted, "role %q is a member of %d roles, which is the limit", name, len(r.MemberOf))
	default:
		r.MemberOf = slices.Insert(r.MemberOf, at, &internalv1.Membership{Role: role, Admin: c.Admin})
	}
	return nil
}

// isRoleMember reports whether role is the role of, or a direct or indirect member of it.
func isRoleMember(acc *internalv1.Access, role, of uint64) bool {
	seen := map[uint64]bool{}
	for todo := []uint64{role}; len(todo) > 0; {
		next := todo[len(todo)-1]
		if todo = todo[:len(todo)-1]; next == of {
			return true
		}
		if seen[next] {
			continue
		}
		seen[next] = true
		for _, m := range roleByID(acc, next).GetMemberOf() {
			todo = append(todo, m.Role)
		}
	}
	return false
}
