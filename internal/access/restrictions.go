package access

import (
	"cmp"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
)

// A role is restricted on a relation if row-level security applies to it, or if it has a privilege only on some columns. Check refuses such a
// role, so that a path which knows nothing of restrictions cannot return hidden data. The planner calls CheckRestricted, and enforces them.

const (
	// RowPrivileges are those that row-level security restricts.
	RowPrivileges = Select | Insert | Update | Delete
	// ColumnPrivileges are those that can be granted on columns.
	ColumnPrivileges = Select | Insert | Update | References
)

// ReasonRowSecurity marks the refusal of a role because the request cannot apply its policies.
const ReasonRowSecurity = "ROW_SECURITY"

// Protection returns the entry of a relation, or nil. The caller must not modify it.
func (p *Policy) Protection(relation string) *internalv1.ObjectAccess {
	return p.objects[objectKey{Relation, relation}]
}

// RowSecurity reports whether the policies of a relation apply to a client.
func (p *Policy) RowSecurity(who Identity, relation string) bool {
	o := p.Protection(relation)
	if !o.GetRowSecurity() || p.IsSuperuser(who) || p.byID[who.Role].GetBypassRls() {
		return false
	}
	return !p.owns(who.Role, Object{Class: Relation, Name: relation}) || o.ForceRowSecurity && !who.maintains
}

// CheckAllRows refuses a client to which row-level security applies on a relation, or on one whose rows that relation exposes.
func (p *Policy) CheckAllRows(who Identity, want Privilege, on Object) error {
	for name := on.Name; name != "" && on.Class == Relation && want&RowPrivileges != 0; name = p.exposes[name] {
		if p.RowSecurity(who, name) {
			e := fault.New(fault.Denied, "permission denied for %s: role %s is subject to row-level security on %s, which this request cannot apply; "+
				"use SELECT, SUBSCRIBE, INSERT, UPDATE or DELETE on %[3]s, or a role with BYPASSRLS", on, Quoted(who.Name), Quoted(name))
			e.On = on.Name
			return e.WithReason(ReasonRowSecurity)
		}
	}
	return nil
}

// CheckAppend is Check of INSERT for a request that appends records, and that can test them against the policies of a stream. It reports whether
// the request must do so.
func (p *Policy) CheckAppend(who Identity, on Object) (underPolicies bool, err error) {
	if on.Kind != "stream" || !p.RowSecurity(who, on.Name) {
		return false, p.Check(who, Insert, on)
	}
	err = cmp.Or(p.Granted(who, Insert, on), p.CheckFilterable(who, Insert, on), p.Sources(Insert, on))
	return err == nil, err
}

// CheckRestricted is like Check, but accepts a restricted client.
func (p *Policy) CheckRestricted(who Identity, want Privilege, on Object) error {
	if err := p.Granted(who, want&^p.OnAnyColumn(who.Role, on), on); err != nil || p.IsSuperuser(who) {
		return err
	}
	return cmp.Or(p.CheckFilterable(who, want, on), p.refuseGaps(p.filteredGaps, want, on))
}

// CheckFilterable refuses a client whose policies cannot be applied even by the planner.
func (p *Policy) CheckFilterable(who Identity, want Privilege, on Object) error {
	if !who.maintains {
		on = Object{Class: Relation, Name: p.exposes[on.Name]}
	}
	return p.CheckAllRows(who, want, on)
}

// OnAnyColumn returns the privileges that a role has been granted on at least one column.
func (p *Policy) OnAnyColumn(role uint64, on Object) (has Privilege) {
	for _, c := range p.objects[objectKey{on.Class, on.Name}].GetColumns() {
		granted, _ := p.among(role, c.Grants)
		has |= granted
	}
	return has
}

// OnColumn is Privileges for one column of a relation.
func (p *Policy) OnColumn(role uint64, on Object, column string) (has, grantable Privilege) {
	has, grantable = p.Privileges(role, on)
	more, options := p.among(role, p.ColumnGrants(on.Name, column))
	return has | more, grantable | options
}

// ColumnGrants is Grants for one column of a relation.
func (p *Policy) ColumnGrants(relation, column string) []*internalv1.Grant {
	for _, c := range p.Protection(relation).GetColumns() {
		if c.Name == column {
			return c.Grants
		}
	}
	return nil
}

// CheckColumn refuses a client that has a privilege neither on a column nor on its relation.
func (p *Policy) CheckColumn(who Identity, want Privilege, on Object, column string) error {
	if has, _ := p.OnColumn(who.Role, on, column); want&^has == 0 || p.IsSuperuser(who) {
		return nil
	}
	return errNotGranted(who, want.OnColumns(column), on)
}

// among returns the privileges that a list of grants gives to a role.
func (p *Policy) among(role uint64, grants []*internalv1.Grant) (has, grantable Privilege) {
	for _, g := range grants {
		if g.Role == 0 || p.holds[role][g.Role] {
			has, grantable = has|Privilege(g.Privileges), grantable|Privilege(g.Grantable)
		}
	}
	return has, grantable
}

// AuditsReads reports whether the reads of any relation are audited.
func (p *Policy) AuditsReads() bool { return p.auditsReads }

// Audited returns the audited relation whose rows a relation has or exposes, or "".
func (p *Policy) Audited(relation string) string {
	for relation != "" && !p.Protection(relation).GetAuditReads() {
		relation = p.exposes[relation]
	}
	return relation
}
