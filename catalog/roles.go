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

// access returns the roles and privileges for modification, and clones them on first use.
func (a *application) access() *internalv1.Access {
	if !a.ownAccess {
		a.ownAccess = true
		if a.st.Access == nil {
			a.st.Access = &internalv1.Access{NextRole: access.FirstRole}
		} else {
			a.st.Access = proto.CloneOf(a.st.Access)
		}
	}
	return a.st.Access
}

func (a *application) changeAccess(c *internalv1.ChangeAccess) error {
	if c.Open && a.st.Access.GetClosed() {
		return fault.New(fault.Unauthenticated, "authentication has just been turned on; log in and try again")
	}
	if a.st.Access == nil && !slices.ContainsFunc(c.Changes, func(x *internalv1.AccessChange) bool { return x.GetCreateRole().GetDef().GetName() == access.Admin }) {
		if _, err := a.addRole(&internalv1.RoleDef{Name: access.Admin, Superuser: true, Login: true}); err != nil {
			return err
		}
	}
	var notices []string
	for _, change := range c.Changes {
		a.res.Notice = ""
		if err := a.applyAccessChange(change); err != nil {
			return err
		}
		if a.res.Notice != "" {
			notices = append(notices, a.res.Notice)
		}
	}
	a.setNotices(notices)
	a.enableAuthentication(c.Secret)
	a.changed = true
	return nil
}

func (a *application) applyAccessChange(change *internalv1.AccessChange) error {
	switch c := change.What.(type) {
	case *internalv1.AccessChange_CreateRole:
		return a.createRole(c.CreateRole)
	case *internalv1.AccessChange_AlterRole:
		return a.alterRole(c.AlterRole)
	case *internalv1.AccessChange_DropRole:
		return a.dropRole(c.DropRole)
	case *internalv1.AccessChange_ChangeMembers:
		return a.changeMembers(c.ChangeMembers)
	case *internalv1.AccessChange_ChangeGrants:
		return a.changeGrants(c.ChangeGrants)
	case *internalv1.AccessChange_SetOwner:
		return a.setOwner(c.SetOwner)
	case *internalv1.AccessChange_ReassignOwned:
		return a.reassignOwned(c.ReassignOwned)
	case *internalv1.AccessChange_DropOwned:
		return a.dropOwned(c.DropOwned)
	case *internalv1.AccessChange_CreateToken:
		return a.createToken(c.CreateToken)
	case *internalv1.AccessChange_DropToken:
		return a.dropToken(c.DropToken)
	case *internalv1.AccessChange_ReleaseDefaults:
		a.releaseDefaults(c.ReleaseDefaults)
		return nil
	case *internalv1.AccessChange_SetProtection:
		return a.setProtection(c.SetProtection)
	case *internalv1.AccessChange_ChangePolicy:
		return a.changePolicy(c.ChangePolicy)
	case *internalv1.AccessChange_ChangeProvider:
		return a.changeProvider(c.ChangeProvider)
	case *internalv1.AccessChange_EndSession:
		return a.endSession(c.EndSession)
	}
	return fault.New(fault.Internal, "the role change has no operation")
}

// enableAuthentication turns authentication on as soon as admin has a password or another role can log in.
func (a *application) enableAuthentication(secret []byte) {
	acc := a.access()
	if acc.Closed && len(acc.Secret) == 0 { // a restored cluster has no secret
		acc.Secret = secret
	}
	if acc.Closed || !slices.ContainsFunc(acc.Roles, func(r *internalv1.RoleDef) bool { return r.Login && (r.Name != access.Admin || r.Password != "") }) {
		return
	}
	acc.Closed, acc.Secret = true, secret
}

// role returns the ID of a role, which may be a built-in one.
func (a *application) role(name string) (uint64, error) {
	if r := a.roleNamed(name); r != nil {
		return r.Id, nil
	}
	if id := access.BuiltinRole(name); id != 0 {
		if name == access.JavaScriptRole && !ReachedVersion17(a.st) { // earlier releases rejected the command, so its replay must
			return id, RequireUpgrade(a.st, "role "+name)
		}
		return id, nil
	}
	return 0, fault.SQL(fault.NotFound, sqlNoRole, "role %q does not exist", OneLine(name))
}

func (a *application) rolesOf(names []string) ([]uint64, error) {
	out := make([]uint64, len(names))
	for i, name := range names {
		if name == access.PublicRole {
			continue
		}
		var err error
		if out[i], err = a.role(name); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (a *application) roleNamed(name string) *internalv1.RoleDef {
	for _, r := range a.access().Roles {
		if r.Name == name {
			return r
		}
	}
	return nil
}

func (a *application) roleByID(id uint64) *internalv1.RoleDef {
	for _, r := range a.access().Roles {
		if r.Id == id {
			return r
		}
	}
	return nil
}

// checkRoleName rejects a role name that is invalid, reserved or in use.
func (a *application) checkRoleName(name string) error {
	if err := checkNameLength(name, MaxName); err != nil {
		return err
	}
	switch {
	case strings.HasPrefix(name, "pg_"), name == access.PublicRole, name == "none":
		return fault.SQL(fault.Invalid, sqlReserved, "role name %q is reserved", name)
	case a.roleNamed(name) != nil:
		return fault.SQL(fault.Exists, sqlRoleExists, "role %q already exists", name)
	}
	return nil
}

func (a *application) addRole(def *internalv1.RoleDef) (*internalv1.RoleDef, error) {
	acc := a.access()
	if err := a.checkRoleName(def.Name); err != nil {
		return nil, err
	}
	if len(acc.Roles) >= maxRoles {
		return nil, fault.New(fault.Exhausted, "the limit of %d roles has been reached; drop some first", len(acc.Roles))
	}
	r := proto.CloneOf(def)
	r.Id, r.MemberOf, r.Tokens = acc.NextRole, nil, nil
	acc.NextRole++
	acc.Roles = append(acc.Roles, r)
	a.res.ObjectId = r.Id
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

func (a *application) createRole(c *internalv1.CreateRole) error {
	r, err := a.addRole(c.GetDef())
	if err != nil {
		return err
	}
	if err := a.changeMembers(&internalv1.ChangeMembers{Roles: c.MemberOf, Members: []string{r.Name}}); err != nil {
		return err
	}
	if err := a.changeMembers(&internalv1.ChangeMembers{Roles: []string{r.Name}, Members: c.Members}); err != nil {
		return err
	}
	return a.changeMembers(&internalv1.ChangeMembers{Roles: []string{r.Name}, Members: c.Admins, Admin: true})
}

func (a *application) alterRole(c *internalv1.AlterRole) error {
	r := a.roleNamed(c.Name)
	if r == nil {
		if access.BuiltinRole(c.Name) != 0 {
			return fault.SQL(fault.Invalid, sqlReserved, "role %q is built in and cannot be altered", c.Name)
		}
		return fault.SQL(fault.NotFound, sqlNoRole, "role %q does not exist", OneLine(c.Name))
	}
	if c.Rename != nil {
		if err := a.checkRoleName(*c.Rename); err != nil {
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
	if err := a.checkResourceGroup(c.GetResourceGroup()); err != nil {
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
func (a *application) dropRole(c *internalv1.DropRole) error {
	r := a.roleNamed(c.Name)
	switch {
	case r != nil:
	case access.BuiltinRole(c.Name) != 0:
		return fault.SQL(fault.Invalid, sqlReserved, "role %q is built in and cannot be dropped", c.Name)
	case !c.IfExists:
		return fault.SQL(fault.NotFound, sqlNoRole, "role %q does not exist", OneLine(c.Name))
	default:
		a.res.Notice = "role " + quote(OneLine(c.Name)) + " does not exist, skipping"
		return nil
	}
	if users := a.providersUsing(r.Id, ""); len(users) > 0 {
		return used("role", r.Name, users)
	}
	if has := a.dependenciesOf(r.Id); len(has) > 0 {
		const told = 10
		if more := len(has) - told; more > 0 {
			has = append(has[:told], "and more")
		}
		return fault.SQL(fault.Conflict, sqlDependents, "role %q cannot be dropped because some objects depend on it: %s; REASSIGN OWNED BY %s TO another role, then DROP OWNED BY %s",
			r.Name, strings.Join(has, ", "), access.Quoted(r.Name), access.Quoted(r.Name)).WithReason(ReasonDependents)
	}
	acc := a.access()
	acc.Roles = slices.DeleteFunc(acc.Roles, func(x *internalv1.RoleDef) bool { return x.Id == r.Id })
	for _, x := range acc.Roles {
		x.MemberOf = slices.DeleteFunc(x.MemberOf, func(m *internalv1.Membership) bool { return m.Role == r.Id })
	}
	return nil
}

func (a *application) changeMembers(c *internalv1.ChangeMembers) error {
	for _, of := range c.Roles {
		role, err := a.role(of)
		if err != nil {
			return err
		}
		for _, name := range c.Members {
			if err := a.changeMember(c, of, role, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// changeMember grants or revokes the membership of the role called name in another role.
func (a *application) changeMember(c *internalv1.ChangeMembers, of string, role uint64, name string) error {
	r := a.roleNamed(name)
	if r == nil {
		if _, err := a.role(name); err != nil {
			return err
		}
		return fault.SQL(fault.Invalid, sqlReserved, "role %q is built in and cannot be a member of another role", name)
	}
	at, there := slices.BinarySearchFunc(r.MemberOf, role, func(m *internalv1.Membership, id uint64) int { return cmp.Compare(m.Role, id) })
	switch {
	case c.Revoke && !there:
		a.res.Notice = "role " + quote(name) + " is not a member of role " + quote(of)
	case c.Revoke && c.Admin:
		r.MemberOf[at].Admin = false
	case c.Revoke:
		r.MemberOf = slices.Delete(r.MemberOf, at, at+1)
	case there:
		if c.Admin && !r.MemberOf[at].Admin {
			r.MemberOf[at].Admin = true
		} else {
			a.res.Notice = "role " + quote(name) + " is already a member of role " + quote(of)
		}
	// A cycle would give each of its roles the privileges of all others.
	case a.isMember(role, r.Id):
		return fault.SQL(fault.Invalid, sqlMemberCycle, "role %q is a member of role %q", of, name)
	case len(r.MemberOf) >= maxMemberships:
		return fault.New(fault.Exhausted, "role %q is a member of %d roles, which is the limit", name, len(r.MemberOf))
	default:
		r.MemberOf = slices.Insert(r.MemberOf, at, &internalv1.Membership{Role: role, Admin: c.Admin})
	}
	return nil
}

// isMember reports whether role is the role of, or a direct or indirect member of it.
func (a *application) isMember(role, of uint64) bool {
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
		for _, m := range a.roleByID(next).GetMemberOf() {
			todo = append(todo, m.Role)
		}
	}
	return false
}

func (a *application) createToken(c *internalv1.CreateToken) error {
	r := a.roleNamed(c.Role)
	name := c.Def.GetName()
	switch {
	case r == nil:
		return fault.SQL(fault.NotFound, sqlNoRole, "role %q does not exist", OneLine(c.Role))
	case !r.Login:
		return fault.SQL(fault.Invalid, "28000", "role %q is not permitted to log in, so it cannot have a token; run ALTER ROLE ... LOGIN first", r.Name)
	case len(r.Tokens) >= maxTokens:
		return fault.New(fault.Exhausted, "role %q has %d tokens, which is the limit; drop some first", r.Name, len(r.Tokens))
	case len(c.Def.GetSha256()) != 32:
		return fault.New(fault.Invalid, "the token has no hash")
	}
	if err := checkNameLength(name, MaxName); err != nil {
		return err
	}
	acc := a.access()
	if holder, _ := a.token(name); holder != nil {
		return fault.SQL(fault.Exists, sqlRoleExists, "token %q already exists", name)
	}
	def := proto.CloneOf(c.Def)
	def.Id, def.CreatedUs = acc.NextRole, int64(a.cmd.TimeUs)
	acc.NextRole++
	r.Tokens = append(r.Tokens, def)
	return nil
}

// token returns the role that has the named token and the token's index, or nil.
func (a *application) token(name string) (*internalv1.RoleDef, int) {
	for _, r := range a.access().Roles {
		if at := slices.IndexFunc(r.Tokens, func(t *internalv1.TokenDef) bool { return t.Name == name }); at >= 0 {
			return r, at
		}
	}
	return nil, 0
}

func (a *application) dropToken(c *internalv1.DropToken) error {
	r, at := a.token(c.Name)
	if r == nil {
		return a.reportMissing("token", c.Name, c.IfExists)
	}
	r.Tokens = slices.Delete(r.Tokens, at, at+1)
	return nil
}
