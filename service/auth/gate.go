package auth

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/service/sso"
)

// Auditor records events in the audit log.
type Auditor interface {
	Refused(who access.Identity, action, object string, err error)
	Succeeded(who access.Identity, action, object string)
	Read(who access.Identity, relation string)
}

// Gate authenticates and authorizes clients. Every call and request passes it first.
type Gate struct {
	Applied   *catalogcache.Applied
	Scope     *lifetime.Scope
	Logins    *access.Logins
	Providers *sso.Verifier
	Coord     Coordinator
	Audit     Auditor
	Certs     *certs.Store // nil: the node has no certificates
	TLS       certs.Mode
}

// login verifies credentials and returns the client's identity.
func (g *Gate) login(ctx context.Context, s Credentials) (access.Identity, error) {
	if err := g.Logins.Ready(); err != nil { // a cookie is verified here, and the policy decides what a password is
		return access.Identity{}, err
	}
	switch {
	case s.token != "":
		return g.Logins.Token(ctx, s.From, s.token)
	case g.Applied.Policy().IsToken(s.password):
		return g.Logins.Token(ctx, s.From, s.password)
	case s.name != "" || s.password != "":
		return g.Logins.Password(ctx, s.From, s.name, s.password)
	case s.cookie != "":
		return g.byCookie(ctx, s)
	case s.Certificate != "":
		return g.Logins.Certificate(ctx, s.From, s.Certificate)
	}
	return g.Logins.Open(s.From, "")
}

// Admit authenticates a client and returns a context with its identity.
func (g *Gate) Admit(ctx context.Context, s Credentials) (context.Context, error) {
	who, err := g.login(ctx, s)
	if err != nil {
		return ctx, err
	}
	return g.admitted(ctx, s, who), nil
}

// AdmitOperator is Admit for the calls that diagnose and recover a cluster. It accepts the data directory's token on a node that is not ready.
func (g *Gate) AdmitOperator(ctx context.Context, s Credentials) (context.Context, error) {
	if who, ok := g.Logins.Operator(s.From, s.token); ok {
		return g.admitted(ctx, s, who), nil
	}
	return g.Admit(ctx, s)
}

func (g *Gate) admitted(ctx context.Context, s Credentials, who access.Identity) context.Context {
	return context.WithValue(access.With(ctx, who), callerKey{}, &caller{gate: g, credentials: s, who: who})
}

// Who returns the client of ctx. If authentication was turned on after the call began, it verifies the call's credentials first.
func (g *Gate) Who(ctx context.Context) (access.Identity, error) {
	c, ok := ctx.Value(callerKey{}).(*caller)
	if !ok {
		return access.From(ctx), nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.identity(ctx)
}

// Allow returns an error unless the client of ctx has a privilege, and records a denial or a read in the audit log.
func (g *Gate) Allow(ctx context.Context, want access.Privilege, on access.Object) error {
	err := g.Check(ctx, want, on)
	if err == nil && want == access.Select {
		who, _ := g.Who(ctx)
		g.Audit.Read(who, on.Name)
	}
	if fault.KindOf(err) == fault.Denied {
		who, _ := g.Who(ctx)
		action := "SELECT"
		if want == access.Insert {
			action = "APPEND"
		}
		g.Audit.Refused(who, action, on.Name, err)
	}
	return err
}

// AllowAppend is Allow of INSERT for a request that appends records. It reports whether they must be tested against the policies of a stream.
func (g *Gate) AllowAppend(ctx context.Context, on access.Object) (underPolicies bool, err error) {
	if underPolicies, err = g.CheckAppend(ctx, on); fault.KindOf(err) == fault.Denied {
		who, _ := g.Who(ctx)
		g.Audit.Refused(who, "APPEND", on.Name, err)
	}
	return underPolicies, err
}

// CheckAppend is AllowAppend without the audit log.
func (g *Gate) CheckAppend(ctx context.Context, on access.Object) (underPolicies bool, err error) {
	if err := g.Check(ctx, access.Insert, on); err == nil || !fault.HasReason(err, access.ReasonRowSecurity) {
		return false, err
	}
	who, err := g.Who(ctx)
	if err != nil {
		return false, err
	}
	return g.Applied.Policy().CheckAppend(who, on)
}

// Check is Allow without the audit log, for probing a privilege.
func (g *Gate) Check(ctx context.Context, want access.Privilege, on access.Object) error {
	if c, ok := ctx.Value(callerKey{}).(*caller); ok {
		return c.allow(ctx, want, on)
	}
	return g.Applied.Policy().Check(access.From(ctx), want, on)
}

// Relation returns a stream, table or view as the object of a privilege.
func (g *Gate) Relation(name string) access.Object {
	o := access.Object{Class: access.Relation, Name: name}
	if found := g.Applied.Snapshot().ByName[name]; found != nil {
		o.Kind = string(found.Kind)
	}
	return o
}

// RequireMonitor returns an error unless the client of ctx is a member of pg_monitor. what names the information in that error.
func (g *Gate) RequireMonitor(ctx context.Context, what string) error {
	who, err := g.Who(ctx)
	if err != nil {
		return err
	}
	return g.Applied.Policy().Monitor(who, what)
}

// RequireSuperuser returns an error unless the client of ctx is a superuser, and records a denial in the audit log.
func (g *Gate) RequireSuperuser(ctx context.Context, action, object string) error {
	who, err := g.Who(ctx)
	if err != nil {
		return err
	}
	if who.Role != 0 { // the role may have been dropped or demoted while this node was cut off
		if err := g.Applied.Sync(ctx); err != nil {
			return fault.Wrap(fault.KindOf(err), err, "the role's privileges cannot be verified; run the command with --data on a node's machine")
		}
	}
	err = g.Applied.Policy().Superuser(who, action)
	g.Audit.Refused(who, action, object, err)
	return err
}

// Succeeded records in the audit log that the client of ctx has performed an administrative action.
func (g *Gate) Succeeded(ctx context.Context, action, object string) {
	if who, err := g.Who(ctx); err == nil {
		g.Audit.Succeeded(who, action, object)
	}
}

// OwnerFor returns the role that owns the objects which a client creates, or 0 for none.
func OwnerFor(p *access.Policy, who access.Identity) uint64 {
	if who.Role != 0 {
		return who.Role
	}
	if who.How == access.ByFolder {
		return p.Role(access.Admin).GetId()
	}
	return 0
}
