package authz

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

func objectOf(o *sql.Object) access.Object {
	return access.Object{Class: access.Relation, Name: o.Name, Kind: string(o.Kind)}
}

// Allow implements sql.Guard.
func (pr *Principal) Allow(o *sql.Object, want access.Privilege, through *sql.Object) error {
	c := pr.catalog.Snapshot()
	if user := pr.within(c, through); user != nil {
		if o.Kind != syntax.ObjectFunction {
			return user.Check(want, objectOf(o))
		}
		if !c.Policy.RestrictsCalls() {
			return nil
		}
		return c.Policy.CheckCall(user.Current(), access.Function(c.SignatureOf(o.ID)))
	}
	if c.Sink(through.Name) != nil { // a sink's dead letters are governed by the privileges on the sink
		return nil
	}
	owner := c.Policy.OwnerOf(objectOf(through))
	return cmp.Or(ownerHas(c.Policy, owner, want, o, through), c.Policy.CheckAllRows(owner, want, objectOf(o)))
}

// within returns the current user within a function, or pr if through is nil. It returns nil for a plain view. A function that is no longer a
// SECURITY DEFINER has the privileges of the session.
func (pr *Principal) within(c *catalogcache.Snapshot, through *sql.Object) *Principal {
	if through == nil {
		return pr
	}
	if through.Kind != syntax.ObjectFunction {
		return nil
	}
	if function, ok := c.Definer(through.ID); ok {
		return New(pr.catalog, c.Policy.OwnerOf(function))
	}
	return pr
}

// DefinerName is sql.DefinerCatalog.DefinerName in a catalog. The functions of the superusers run as admin, if that role exists.
func DefinerName(c *catalogcache.Snapshot, function *sql.Object) string {
	on, ok := c.Definer(function.ID)
	if !ok {
		return ""
	}
	return cmp.Or(c.Policy.RoleByID(c.Policy.Owner(on)), c.Policy.Role(access.Admin)).GetName()
}

// ownerHas requires privileges of a plain view's owner. As in PostgreSQL, it needs no USAGE on the schema.
func ownerHas(p *access.Policy, owner access.Identity, want access.Privilege, o, view *sql.Object) error {
	if has, _ := p.Privileges(owner.Role, objectOf(o)); owner.Role == 0 || want&^has == 0 {
		return nil
	}
	return fault.New(fault.Denied, "permission denied for %s %s: view %q reads it with the privileges of its owner, who lacks them; GRANT %s ON %s TO %s", o.Kind, o.Name, view.Name,
		want, syntax.Quoted(o.Name), syntax.Quoted(RoleName(p, owner.Role)))
}

// Restrict is sql.RestrictingGuard.Restrict in a catalog. Behind a plain view or a SECURITY DEFINER function, the policies of its owner apply.
func (pr *Principal) Restrict(c *catalogcache.Snapshot, o *sql.Object, want access.Privilege, through *sql.Object) (_ *sql.Restriction, err error) {
	p, on := c.Policy, objectOf(o)
	var who access.Identity
	if user := pr.within(c, through); user != nil {
		who = user.Current()
		err = p.CheckRestricted(who, want, on)
	} else {
		who = p.OwnerOf(objectOf(through))
		err = cmp.Or(ownerHas(p, who, want&^p.OnAnyColumn(who.Role, on), o, through), p.CheckFilterable(who, want, on))
	}
	if err != nil {
		return nil, err
	}
	limits := &sql.Restriction{RowSecurity: p.RowSecurity(who, o.Name), Column: func(name string, want access.Privilege) error { return p.CheckColumn(who, want, on, name) }}
	if limits.RowSecurity {
		limits.Policies = policiesOf(c, who, o.Name)
	}
	return limits, nil
}

// policiesOf returns the policies of a relation that are for a role.
func policiesOf(c *catalogcache.Snapshot, who access.Identity, relation string) (out []*sql.RowPolicy) {
	for _, policy := range c.Policies(relation) {
		if slices.ContainsFunc(policy.Def.Roles, func(role uint64) bool { return role == 0 || c.Policy.Member(who.Role, role) }) {
			out = append(out, policy)
		}
	}
	return out
}

// CheckRestricted is Check for a request that returns and changes no rows, or that enforces restrictions.
func (pr *Principal) CheckRestricted(want access.Privilege, on access.Object) error {
	if pr.Check(want, on) == nil {
		return nil
	}
	return pr.catalog.Policy().CheckRestricted(pr.Current(), want, on)
}

// MayQuery is like MayRead, but accepts a restricted role.
func (pr *Principal) MayQuery(name string) error {
	on, err := pr.relation(name)
	if err != nil {
		return err
	}
	return pr.CheckRestricted(access.Select, on)
}

// NoteRead reports an authorized read to the audit log, under the identity that has logged in.
func (pr *Principal) NoteRead(relation string) {
	if pr.Auditor != nil {
		pr.Auditor.Read(pr.Login, relation)
	}
}

// RedactViolation removes the values from the error of a constraint, if they may be of a row or column that is hidden from the role.
func (pr *Principal) RedactViolation(err error) error {
	e, ok := errors.AsType[*fault.Error](err)
	if !ok || e.Rule == nil || e.Rule.Constraint == "" {
		return err
	}
	p, who, rule := pr.catalog.Policy(), pr.Current(), *e.Rule
	on := access.Object{Class: access.Relation, Name: syntax.StoredName(rule.Schema, rule.Table)}
	if !p.RowSecurity(who, on.Name) && (p.OnAnyColumn(who.Role, on) == 0 || p.Granted(who, access.Select, on) == nil) {
		return err
	}
	rule.Message, rule.Detail = cmp.Or(rule.Message, fmt.Sprintf("a row of %q violates constraint %q", rule.Table, rule.Constraint)), ""
	return fault.SQL(e.Kind, e.GetSQLState(), "%s", rule.Message).WithReason(e.GetReason()).WithRule(rule)
}
