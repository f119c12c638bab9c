package authz

import (
	"cmp"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
)

// Principal is the identity of a session: the role that logged in, and the role that SET ROLE has selected.
type Principal struct {
	Login      access.Identity // the authenticated identity
	User       string          // the name with which the client has logged in
	Alias      string          // a session_authorization from the startup message, which need not be a role
	TempSchema string          // the schema of the session's temporary objects; empty if it cannot have any
	Auditor    interface {
		Read(who access.Identity, relation string)
	} // may be nil

	// What SET SESSION AUTHORIZATION and SET ROLE have selected, or nil. The identities are immutable.
	Authorization, Role *access.Identity

	catalog *catalogcache.Applied
}

// New returns the principal of an authenticated client.
func New(catalog *catalogcache.Applied, who access.Identity) *Principal {
	return &Principal{catalog: catalog, Login: who, User: cmp.Or(who.Name, Anonymous)}
}

// CurrentUser returns the value of current_user.
func (pr *Principal) CurrentUser() string {
	if pr.Role != nil {
		return pr.Role.Name
	}
	return pr.SessionUser()
}

// SessionUser returns the value of session_user.
func (pr *Principal) SessionUser() string {
	if pr.Authorization != nil {
		return pr.Authorization.Name
	}
	return pr.User
}

// SetRole implements SET ROLE.
func (pr *Principal) SetRole(name string) error {
	if name == "none" || pr.IsOwnName(pr.catalog.Policy(), name) {
		pr.Role = nil
		return nil
	}
	id, err := pr.catalog.Policy().As(pr.Login, name)
	if err == nil && pr.Authorization != nil {
		_, err = pr.catalog.Policy().As(*pr.Authorization, name)
	}
	if err == nil {
		pr.Role = &id
	}
	return err
}

// SetAuthorization implements SET SESSION AUTHORIZATION, with which a superuser can act as any role.
func (pr *Principal) SetAuthorization(name string) error {
	p := pr.catalog.Policy()
	// Tools name their user, which need not be a role while authentication is off.
	if name == pr.Login.Name || name == pr.Alias || name == Anonymous || p.Open() && p.Role(name) == nil {
		pr.Authorization = nil
		return nil
	}
	if err := p.Superuser(pr.Login, "SET SESSION AUTHORIZATION"); err != nil {
		return err
	}
	id, err := p.As(pr.Login, name)
	if err == nil {
		pr.Authorization = &id
	}
	return err
}

// AsNode runs a function with the privileges of the node.
func (pr *Principal) AsNode(run func() error) error { return pr.as(access.Node, run) }

// ForMaintenance runs a function that must see all rows of a table, or fail; see access.Identity.ForMaintenance.
func (pr *Principal) ForMaintenance(run func() error) error {
	return pr.as(pr.Current().ForMaintenance(), run)
}

func (pr *Principal) as(who access.Identity, run func() error) error {
	acting := pr.Role
	pr.Role = &who
	defer func() { pr.Role = acting }()
	return run()
}

// Current returns the identity whose privileges apply to the session's statements.
func (pr *Principal) Current() access.Identity {
	return *cmp.Or(pr.Role, pr.Authorization, &pr.Login)
}

// Anonymous is the user name of a client that supplies none.
const Anonymous = "millrace"

// IsOwnName reports whether authentication is off and name is the client's user name. That name is not a role, but current_user returns it, so
// migrations and dumps use it in SET ROLE, GRANT and OWNER TO.
func (pr *Principal) IsOwnName(p *access.Policy, name string) bool {
	return p.Open() && p.Role(name) == nil && (name == pr.Login.Name || name == pr.Alias || name == Anonymous)
}

// IsTemporary reports whether a name belongs to the session's temporary schema.
func (pr *Principal) IsTemporary(name string) bool {
	return pr.TempSchema != "" && strings.HasPrefix(name, pr.TempSchema+".")
}
