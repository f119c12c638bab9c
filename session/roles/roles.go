package roles

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// request collects the changes of one statement.
type request struct {
	ex      *Executor
	policy  *access.Policy           // including the transaction's deferred changes
	state   *internalv1.ClusterState // likewise
	who     access.Identity          // the current identity
	changes []*internalv1.AccessChange
	notice  []syntax.Notice
}

// changeAccess runs a statement about roles or privileges.
func (ex *Executor) changeAccess(ctx context.Context, tag string, out result.Output, ask func(*request) error) (string, error) {
	if err := ex.tx.Writable(tag); err != nil {
		return "", err
	}
	c, res, err := ex.tryAccess(ask)
	if fault.KindOf(err) == fault.NotFound { // this node's catalog may lag
		if err := ex.catalog.Sync(ctx); err != nil {
			return "", err
		}
		c, res, err = ex.tryAccess(ask)
	}
	if err != nil {
		return "", err
	}
	for _, text := range result.Notices(res) {
		c.notice = append(c.notice, syntax.Notice{State: "00000", Message: text})
	}
	for _, n := range c.notice {
		if err := out.Notice(n.State, n.Message); err != nil {
			return "", err
		}
	}
	if len(c.changes) == 0 {
		return tag, nil
	}
	if ex.tx.InBlock() {
		return tag, ex.tx.DeferAccess(c.changes)
	}
	if err := ex.WarnBeforeCommit(c.changes, out); err != nil {
		return "", err
	}
	return tag, ex.Propose(ctx, c.changes)
}

// tryAccess computes a statement's changes and applies them to a copy of the catalog.
func (ex *Executor) tryAccess(ask func(*request) error) (*request, *internalv1.CommandResult, error) {
	c := &request{ex: ex, state: ex.catalog.Snapshot().State, who: ex.auth.Current()}
	if held := ex.tx.DeferredAccess(); len(held) > 0 {
		var err error
		if c.state, _, err = catalog.Try(c.state, ex.accessCommand(held)); err != nil {
			return nil, nil, err // a concurrent change conflicts with the deferred ones
		}
	}
	if c.policy = ex.catalog.Policy(); ex.tx.DeferredAccess() != nil {
		c.policy = access.NewPolicy(c.state.Access, c.state.Schemas...).By(ex.catalog.Snapshot().Time)
		if ex.catalog.Policy().Open() {
			c.who = access.Founder(c.who.From)
		}
	}
	if err := ask(c); err != nil || len(c.changes) == 0 {
		return c, &internalv1.CommandResult{}, err
	}
	cmd := ex.accessCommand(c.changes)
	cmd.GetChangeAccess().Open = false // a deferred change may have turned authentication on
	_, res, err := catalog.Try(c.state, cmd)
	return c, res, err
}

func (ex *Executor) accessCommand(changes []*internalv1.AccessChange) *internalv1.Command {
	return &internalv1.Command{Op: &internalv1.Command_ChangeAccess{ChangeAccess: &internalv1.ChangeAccess{
		Changes: changes, Secret: auth.NewSecret(), Open: ex.auth.Login.How == access.Unasked,
	}}}
}

// Propose commits changes to the catalog. A session that turns authentication on keeps superuser privileges.
func (ex *Executor) Propose(ctx context.Context, changes []*internalv1.AccessChange) error {
	before := ex.catalog.Snapshot()
	_, err := ex.tx.Propose(ctx, ex.accessCommand(changes))
	if err == nil && slices.ContainsFunc(changes, func(c *internalv1.AccessChange) bool { return c.GetDropOwned() != nil }) {
		err = ex.connectors.DropExternalObjects(ctx, before, nil)
	}
	if err == nil && ex.auth.Login.How == access.Unasked && !ex.catalog.Policy().Open() {
		ex.auth.Login = access.Founder(ex.auth.Login.From)
	}
	return err
}

// enablesAuthentication reports whether the changes turn authentication on.
func (ex *Executor) enablesAuthentication(changes []*internalv1.AccessChange) bool {
	st, _, err := catalog.Try(ex.catalog.Snapshot().State, ex.accessCommand(changes))
	return err == nil && ex.catalog.Policy().Open() && st.Access.GetClosed()
}

func (ex *Executor) warnAuthenticationOn(out result.Output) error {
	stays := ""
	if ex.tx.Interactive { // the connection outlives the statement
		stays = "; this session keeps superuser privileges"
	}
	if err := out.Notice("01000", "authentication is now on, and every client must log in before its next statement"+stays+
		". On a node's machine, millrace sql --data DIR with the node's data directory always has access"); err != nil {
		return err
	}
	if ex.hasTLS {
		return nil
	}
	return out.Notice("01000", "without TLS certificates, passwords and records are not encrypted on the network, and nodes do not authenticate each other; see millrace certs")
}

// ref returns the name of the role that a reference such as CURRENT_USER means.
func (c *request) ref(r syntax.RoleRef) (string, error) {
	who := c.who
	switch r.Is {
	case syntax.RoleNamed:
		return r.Name, nil
	case syntax.RolePublic:
		return access.PublicRole, nil
	case syntax.RoleSession:
		who = c.ex.auth.Login
	}
	return who.Name, nil
}

func (c *request) refs(list []syntax.RoleRef) ([]string, error) {
	out := make([]string, len(list))
	for i, r := range list {
		var err error
		if out[i], err = c.ref(r); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (c *request) add(change *internalv1.AccessChange) { c.changes = append(c.changes, change) }

// mayManage requires the privilege to alter a role or grant membership in it.
func (c *request) mayManage(name, what string) error {
	if c.policy.IsSuperuser(c.who) {
		return nil
	}
	r := c.policy.Role(name)
	if r.GetSuperuser() {
		return fault.New(fault.Denied, "permission denied to %s role %q: it is a superuser, so only superusers may do that", what, name)
	}
	id := r.GetId()
	if r == nil {
		if id = access.BuiltinRole(name); id == 0 {
			return nil // the catalog reports the unknown role
		}
	}
	if !c.policy.Administers(c.who.Role, id) {
		return fault.New(fault.Denied, "permission denied to %s role %q: the ADMIN OPTION for that role is required, which a superuser can grant", what, name)
	}
	return nil
}

func (c *request) createsRoles(what string) error {
	if err := c.policy.Standing(c.who); err != nil || c.policy.IsSuperuser(c.who) || c.policy.RoleByID(c.who.Role).GetCreateRole() {
		return err
	}
	return fault.New(fault.Denied, "permission denied to %s: a superuser or a role with CREATEROLE is required", what)
}

// Passwords returns the SCRAM verifiers for a password, which may already be given as verifiers.
func Passwords(text string) (sha256, sha512 string, err error) {
	if text == "" {
		return "", "", nil
	}
	if sha256, sha512, ok := verifiers(text); ok {
		return sha256, sha512, nil
	}
	if strings.HasPrefix(text, "md5") && len(text) == 35 {
		return "", "", fault.SQL(fault.Unsupported, "0A000", "MD5 passwords are not supported; set password_encryption to scram-sha-256")
	}
	a, err := access.NewVerifier(access.SHA256, text)
	if err != nil {
		return "", "", err
	}
	b, err := access.NewVerifier(access.SHA512, text)
	return a.String(), b.String(), err
}

// verifiers parses one verifier, or one for each mechanism separated by a space.
func verifiers(text string) (sha256, sha512 string, ok bool) {
	for _, part := range strings.Split(text, " ") {
		v, ok := access.ParseVerifier(part)
		switch {
		case ok && v.Mechanism == access.SHA256 && sha256 == "":
			sha256 = part
		case ok && v.Mechanism == access.SHA512 && sha512 == "":
			sha512 = part
		default:
			return "", "", false
		}
	}
	return sha256, sha512, true
}

func (ex *Executor) CreateRole(ctx context.Context, st *syntax.CreateRole, out result.Output) (string, error) {
	sha256, sha512, err := password(st.Password) // only once, because the salt is random
	if err != nil {
		return "", err
	}
	return ex.changeAccess(ctx, "CREATE ROLE", out, func(c *request) error {
		if err := c.createsRoles("create role"); err != nil {
			return err
		}
		if st.Superuser != nil && *st.Superuser && !c.policy.IsSuperuser(c.who) {
			return fault.New(fault.Denied, "permission denied to create role: only superusers can set the SUPERUSER attribute")
		}
		if err := c.maySetBypassRLS(st.Name, st.BypassRLS, "create"); err != nil {
			return err
		}
		if st.IfNotExists && c.policy.Role(st.Name) != nil {
			c.notice = append(c.notice, syntax.Notice{State: "42710", Message: fmt.Sprintf("role %q already exists, skipping", st.Name)})
			return nil
		}
		def := &internalv1.RoleDef{Name: st.Name, Password: sha256, Password_512: sha512}
		setIfGiven(&def.Superuser, st.Superuser)
		setIfGiven(&def.Login, st.Login)
		setIfGiven(&def.BypassRls, st.BypassRLS)
		setIfGiven(&def.CreateRole, st.CreateRole)
		setIfGiven(&def.ValidUntilUs, st.ValidUntil)
		setIfGiven(&def.MaxConnections, st.MaxConnections)
		role := &internalv1.CreateRole{Def: def}
		var err error
		if role.MemberOf, err = c.refs(st.MemberOf); err != nil {
			return err
		}
		for _, of := range role.MemberOf {
			if err := c.mayManage(of, "grant membership in"); err != nil {
				return err
			}
		}
		if role.Members, err = c.refs(st.Members); err != nil {
			return err
		}
		if role.Admins, err = c.refs(st.Admins); err != nil {
			return err
		}
		if !c.policy.IsSuperuser(c.who) { // the creator must be able to administer the role
			role.Admins = append(role.Admins, c.who.Name)
		}
		c.ignored(st.Ignored)
		c.add(&internalv1.AccessChange{What: &internalv1.AccessChange_CreateRole{CreateRole: role}})
		return nil
	})
}

// maySetBypassRLS lets only superusers change a role's BYPASSRLS. Anyone may repeat its current value, as dumps do.
func (c *request) maySetBypassRLS(role string, given *bool, verb string) error {
	if given == nil || *given == c.policy.Role(role).GetBypassRls() || c.policy.IsSuperuser(c.who) {
		return nil
	}
	return fault.New(fault.Denied, "permission denied to %s role: only superusers can change the BYPASSRLS attribute", verb)
}

func (c *request) ignored(options []string) {
	if len(options) > 0 {
		c.notice = append(c.notice, syntax.Notice{State: "01000", Message: strings.Join(options, ", ") + " has no effect in Millrace"})
	}
}

func setIfGiven[T any](to *T, value *T) {
	if value != nil {
		*to = *value
	}
}

func password(text *string) (sha256, sha512 string, err error) {
	if text == nil {
		return "", "", nil
	}
	return Passwords(*text)
}

func (ex *Executor) AlterRole(ctx context.Context, st *syntax.AlterRole, out result.Output) (string, error) {
	sha256, sha512, err := password(st.Password)
	if err != nil {
		return "", err
	}
	return ex.changeAccess(ctx, "ALTER ROLE", out, func(c *request) error {
		name, err := c.ref(st.Role)
		if err != nil {
			return err
		}
		alter := &internalv1.AlterRole{
			Name: name, Superuser: st.Superuser, Login: st.Login, CreateRole: st.CreateRole, ValidUntilUs: st.ValidUntil, MaxConnections: st.MaxConnections,
			SetPassword: st.Password != nil, Password: sha256, Password_512: sha512,
		}
		if st.Rename != "" {
			alter.Rename = &st.Rename
		}
		limits, err := c.roleSettings(alter, st.Set)
		if err != nil {
			return err
		}
		if err := c.maySetBypassRLS(name, st.BypassRLS, "alter"); err != nil {
			return err
		}
		if c.policy.IsSuperuser(c.who) { // another role's repetition must not undo a concurrent change
			alter.BypassRls = st.BypassRLS
		}
		own := c.isOwnRole(name) && !limits && st.Rename == "" &&
			st.Superuser == nil && st.Login == nil && st.CreateRole == nil && st.ValidUntil == nil && st.MaxConnections == nil
		if !own { // every role may change its own password and settings
			if err := cmp.Or(c.createsRoles("alter role"), c.mayManage(name, "alter")); err != nil {
				return err
			}
		}
		if st.Superuser != nil && !c.policy.IsSuperuser(c.who) {
			return fault.New(fault.Denied, "permission denied to alter role: only superusers can set the SUPERUSER attribute")
		}
		c.ignored(st.Ignored)
		c.add(&internalv1.AccessChange{What: &internalv1.AccessChange_AlterRole{AlterRole: alter}})
		return nil
	})
}

// roleLimits are the parameters of ALTER ROLE ... SET that are limits, which the role cannot override in a session.
var roleLimits = map[string]func(*internalv1.AlterRole, *int64){
	"append_rate":  func(a *internalv1.AlterRole, v *int64) { a.AppendRate = v },
	"query_memory": func(a *internalv1.AlterRole, v *int64) { a.QueryMemory = v },
}

// roleSettings applies ALTER ROLE ... SET and RESET. limits reports that the parameter is a limit.
func (c *request) roleSettings(to *internalv1.AlterRole, set *syntax.Set) (limits bool, err error) {
	switch {
	case set == nil:
		return false, nil
	case set.Name == syntax.OptionResourceGroup:
		if to.ResourceGroup = new(string); !set.Default {
			to.ResourceGroup = &set.Value
		}
		return true, c.policy.Superuser(c.who, "ALTER ROLE ... SET resource_group")
	case roleLimits[set.Name] != nil:
		var v int64
		if !set.Default {
			if v, err = syntax.ByteSize(set.Value); err != nil {
				return true, result.BadSetting(set.Name, set.Value, "a number of bytes, such as 100MB, or 0 for no limit")
			}
		}
		roleLimits[set.Name](to, &v)
		return true, nil
	case set.Default && set.Name == "all":
		to.ResetAll = true
	case set.Default:
		to.Reset_ = []string{set.Name}
	case set.Name == "role" || set.Name == "session_authorization":
		return false, fault.SQL(fault.Invalid, "55P02", "setting %q cannot be set for a role", set.Name)
	default:
		if err := c.ex.settings.CheckSetting(set.Name, set.Value); err != nil {
			return false, err
		}
		to.Set = map[string]string{set.Name: set.Value}
	}
	return false, nil
}

func (ex *Executor) DropRole(ctx context.Context, st *syntax.DropRole, out result.Output) (string, error) {
	return ex.changeAccess(ctx, "DROP ROLE", out, func(c *request) error {
		names, err := c.refs(st.Roles)
		if err != nil {
			return err
		}
		for _, name := range names {
			if err := cmp.Or(c.createsRoles("drop role"), c.mayManage(name, "drop")); err != nil {
				return err
			}
			if name == c.who.Name && c.who.Role != 0 || name == ex.auth.Login.Name && ex.auth.Login.Role != 0 {
				return fault.SQL(fault.Conflict, "55006", "current user cannot be dropped")
			}
			c.add(&internalv1.AccessChange{What: &internalv1.AccessChange_DropRole{DropRole: &internalv1.DropRole{Name: name, IfExists: st.IfExists}}})
		}
		return nil
	})
}

func (ex *Executor) GrantRoles(ctx context.Context, st *syntax.GrantRoles, out result.Output) (string, error) {
	tag := "GRANT ROLE"
	if st.Revoke {
		tag = "REVOKE ROLE"
	}
	return ex.changeAccess(ctx, tag, out, func(c *request) error {
		roles, err := c.refs(st.Roles)
		if err != nil {
			return err
		}
		members, err := c.refs(st.Members)
		if err != nil {
			return err
		}
		for _, name := range roles {
			if err := c.mayManage(name, "grant membership in"); err != nil {
				return err
			}
		}
		c.add(&internalv1.AccessChange{What: &internalv1.AccessChange_ChangeMembers{ChangeMembers: &internalv1.ChangeMembers{
			Roles: roles, Members: members, Revoke: st.Revoke, Admin: st.Admin,
		}}})
		return nil
	})
}

func (ex *Executor) CreateToken(ctx context.Context, st *syntax.CreateToken, out result.Output) (string, error) {
	const tag = "CREATE TOKEN"
	if ex.tx.InBlock() {
		return "", fault.SQL(fault.Conflict, "25001", "CREATE TOKEN cannot run inside a transaction block: the token is returned immediately")
	}
	token, sum := access.NewToken()
	_, err := ex.changeAccess(ctx, tag, out, func(c *request) error {
		if err := c.mayHaveTokens(st.For); err != nil {
			return err
		}
		def := &internalv1.TokenDef{Name: st.Name, Sha256: sum, ValidUntilUs: st.ValidUntil}
		if st.For == c.who.Name || st.For == ex.auth.Login.Name {
			def.Creator, def.Parent = c.who.Lineage()
		}
		c.add(&internalv1.AccessChange{What: &internalv1.AccessChange_CreateToken{CreateToken: &internalv1.CreateToken{Role: st.For, Def: def}}})
		return nil
	})
	if err != nil {
		return "", err
	}
	t := result.NewTable(tokenFields...)
	t.Add(st.Name, token)
	return tag, t.Write(out)
}

// tokenFields is the result of CREATE TOKEN, the only place where the token is shown.
var tokenFields = record.Schema{result.Text("name"), result.Text("token")}

func (c *request) mayHaveTokens(role string) error {
	if c.isOwnRole(role) {
		return nil
	}
	return cmp.Or(c.createsRoles("create or drop tokens of another role"), c.mayManage(role, "create or drop tokens of"))
}

func (ex *Executor) DropTokens(ctx context.Context, st *syntax.Drop, out result.Output) (string, error) {
	return ex.changeAccess(ctx, "DROP TOKEN", out, func(c *request) error {
		for _, name := range st.Names {
			for _, r := range c.policy.Roles() {
				if !slices.ContainsFunc(r.Tokens, func(t *internalv1.TokenDef) bool { return t.Name == name }) {
					continue
				}
				if err := c.mayHaveTokens(r.Name); err != nil {
					return err
				}
			}
			c.add(&internalv1.AccessChange{What: &internalv1.AccessChange_DropToken{DropToken: &internalv1.DropToken{Name: name, IfExists: st.IfExists}}})
		}
		return nil
	})
}
