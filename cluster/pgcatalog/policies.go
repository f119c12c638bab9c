package pgcatalog

import (
	"encoding/json"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/sql"
)

// policyCommands has the values of polcmd and of cmd.
var policyCommands = map[access.Privilege][2]string{
	access.RowPrivileges: {"*", "ALL"}, access.Select: {"r", "SELECT"}, access.Insert: {"a", "INSERT"}, access.Update: {"w", "UPDATE"}, access.Delete: {"d", "DELETE"},
}

// fillPolicies fills pg_policy.
func fillPolicies(x *execution, add func(row)) {
	for _, r := range x.relations() {
		for _, p := range r.Policies {
			add(row{
				"oid": OID(p.View.ID), "polname": p.Def.Name, "polrelid": r.OID(), "polcmd": policyCommands[access.Privilege(p.Def.Commands)][0], "polpermissive": !p.Def.Restrictive,
				"polroles": policyRoles(p, 0, x.rights.roleOID), "polqual": policyCondition(p.Def.Using), "polwithcheck": policyCondition(p.Def.Check),
			})
		}
	}
}

// fillPolicyList fills pg_policies.
func fillPolicyList(x *execution, add func(row)) {
	for _, r := range x.relations() {
		for _, p := range r.Policies {
			add(row{
				"schemaname": r.schema(), "tablename": r.Name, "policyname": p.Def.Name, "cmd": policyCommands[access.Privilege(p.Def.Commands)][1],
				"permissive": map[bool]string{false: "PERMISSIVE", true: "RESTRICTIVE"}[p.Def.Restrictive],
				"roles":      policyRoles(p, access.PublicRole, x.rights.roleName), "qual": policyCondition(p.Def.Using), "with_check": policyCondition(p.Def.Check),
			})
		}
	}
}

func policyRoles[T any](p *sql.RowPolicy, public T, of func(role uint64) T) (roles []Value) {
	for _, role := range p.Def.Roles {
		if role == 0 {
			return []Value{public}
		}
		roles = append(roles, of(role))
	}
	return roles
}

func policyCondition(text string) Value {
	if text == "" {
		return nil
	}
	return text
}

// columnACL is acl for a column.
func (r *rights) columnACL(of *Relation, column string) Value {
	if grants := r.policy.ColumnGrants(of.Stored(), column); len(grants) > 0 {
		return r.aclItems(r.ownerName(of), grants)
	}
	return nil
}

func rowSecurityActive(x *execution, a []Value) (Value, error) {
	oid, err := x.toReg(a[0], oidRegclass)
	if err != nil {
		return nil, err
	}
	r := x.relation(oid)
	return r != nil && x.rights.policy.RowSecurity(x.rights.who, r.Stored()), nil
}

// jwtClaim returns a claim of the client's token as ->> would: a string without quotes, and any other value as JSON.
func jwtClaim(x *execution, a []Value) (Value, error) {
	claim := x.rights.who.User.Claim(text(a[0]))
	if claim == nil || string(claim) == "null" {
		return nil, nil
	}
	value := string(claim)
	_ = json.Unmarshal(claim, &value) // it changes only a string
	return value, nil
}
