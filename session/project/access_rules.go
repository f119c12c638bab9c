package project

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// accessRules is the access control of one object. It refers to roles by name, so that it can be compared across catalogs.
type accessRules struct {
	owner                     string // "" for the superusers
	grants, withheld          grants
	rowSecurity, force, audit bool
	policies                  map[string]policy // by name
}

// grantee is a role on a whole object, or on one column.
type grantee struct{ role, column string }

var everybody = grantee{role: access.PublicRole}

// privileges are those of a grantee, from all grantors.
type privileges struct{ held, grantable access.Privilege }

type grants map[grantee]privileges

type policy struct {
	id          uint64
	restrictive bool
	clauses     string // what follows the relation in CREATE POLICY
}

// accessObject returns the name under which an object has an owner and privileges. Its class is 0 if it has none.
func (o object) accessObject() access.Object {
	on := access.Object{Name: o.name, Kind: string(o.kind)}
	switch {
	case o.kind == syntax.ObjectSchema:
		on.Class = access.Schema
	case o.kind == syntax.ObjectConnection:
		on.Class = access.Connection
	case o.kind == syntax.ObjectDashboard:
		on.Class = access.Dashboard
	case o.key().space == "" && o.kind != syntax.ObjectIndex:
		on.Class = access.Relation
	}
	return on
}

// securables returns those of some objects that have an owner and privileges, and the sequences of their identity columns.
func (in *inventory) securables(objects []object) (out []object) {
	for _, o := range objects {
		if o.accessObject().Class != 0 {
			out = append(out, o)
		}
		if o.kind != syntax.ObjectTable {
			continue
		}
		for _, s := range in.State.Sequences {
			if s.OwnedBy == in.ByName[o.name].Stream.Id && identityOf(in.Snapshot, s) != nil {
				out = append(out, object{kind: syntax.ObjectSequence, name: s.Name, id: s.Id, on: o.name, implicit: true})
			}
		}
	}
	return out
}

// rulesOf returns the rules of an object. For an object without a name, they are those of a new one.
func rulesOf(c *catalogcache.Snapshot, o object) accessRules {
	on, r := o.accessObject(), accessRules{grants: grants{}, withheld: grants{}, policies: map[string]policy{}}
	if id := c.Policy.Owner(on); id != 0 {
		r.owner = authz.RoleName(c.Policy, id)
	}
	if o.kind == syntax.ObjectType || o.kind == syntax.ObjectDomain { // every role may use these
		return r
	}
	valid := access.All(on.Class)
	if o.kind == syntax.ObjectFunction {
		if valid = access.Execute; access.PublicExecutes(c.Policy.Grants(on)) {
			r.grants[everybody] = privileges{held: access.Execute}
		}
	}
	add := func(to grants, column string, list []*internalv1.Grant) {
		for _, g := range list {
			if who := (grantee{authz.RoleName(c.Policy, g.Role), column}); who.role != r.owner && access.Privilege(g.Privileges)&valid != 0 {
				to[who] = privileges{to[who].held | access.Privilege(g.Privileges)&valid, to[who].grantable | access.Privilege(g.Grantable)&valid}
			}
		}
	}
	if add(r.grants, "", c.Policy.Grants(on)); on.Class != access.Relation {
		return r
	}
	entry := c.Policy.Protection(o.name)
	if o.kind != syntax.ObjectFunction || entry.GetWithheld().GetTransaction() == applyTransaction {
		add(r.withheld, "", entry.GetWithheld().GetGrants())
	}
	for _, column := range entry.GetColumns() {
		add(r.grants, column.Name, column.Grants)
	}
	r.rowSecurity, r.force, r.audit = entry.GetRowSecurity(), entry.GetForceRowSecurity(), entry.GetAuditReads()
	for _, p := range c.Policies(o.name) {
		r.policies[p.Def.Name] = policy{p.View.ID, p.Def.Restrictive, policyClauses(c, c.ByName[o.name], p)}
	}
	return r
}

// isDefiner reports whether an object is a function with SECURITY DEFINER.
func isDefiner(c *catalogcache.Snapshot, o object) bool {
	def, f := c.Function(o.name)
	return o.kind == syntax.ObjectFunction && def != nil && f.Definer
}

func roleText(name string) string {
	if name == access.PublicRole {
		return "PUBLIC"
	}
	return syntax.NameText(name)
}

func policyClauses(c *catalogcache.Snapshot, on *sql.Object, p *sql.RowPolicy) (text string) {
	if p.Def.Restrictive {
		text = " AS RESTRICTIVE"
	}
	if commands := access.Privilege(p.Def.Commands); commands != access.RowPrivileges {
		text += " FOR " + commands.String()
	}
	var roles []string
	for _, id := range p.Def.Roles {
		roles = append(roles, roleText(authz.RoleName(c.Policy, id)))
	}
	if slices.Sort(roles); !slices.Contains(p.Def.Roles, 0) {
		text += " TO " + strings.Join(slices.Compact(roles), ", ")
	}
	if p.Def.Using != "" {
		text += " USING (" + currentCondition(c, on, p, p.Def.Using) + ")"
	}
	if p.Def.Check != "" {
		text += " WITH CHECK (" + currentCondition(c, on, p, p.Def.Check) + ")"
	}
	return text
}

// currentCondition returns a condition of a policy with the current names of its relations and functions.
func currentCondition(c *catalogcache.Snapshot, on *sql.Object, p *sql.RowPolicy, condition string) string {
	const before, after = "CREATE VIEW p AS SELECT (", ")"
	view := *p.View
	view.Text = before + condition + after
	text := withCurrentCalls(c, view.ID, deparse.CurrentText(&view))
	for former, read := range view.Reads {
		if read.Object.ID == on.ID && c.ShortName(former) != on.Bare() {
			text = renameQualifier(text, c.ShortName(former), on.Bare())
		}
	}
	return text[len(before) : len(text)-len(after)]
}

// renameQualifier replaces the name before the columns of a relation. It changes nothing if a subquery could give either name another meaning.
func renameQualifier(text, from, to string) string {
	tokens, _ := token.Scan(text)
	out := text
	for i, t := range slices.Backward(tokens) {
		switch name := syntax.Identifier(text[t.From:t.To]); {
		case !t.IsName() || name != from && name != to:
		case name == to || i == 0 || i+1 == len(tokens) || tokens[i+1].Kind != token.Dot || tokens[i-1].Kind == token.Dot:
			return text
		default:
			out = out[:t.From] + syntax.NameText(to) + out[t.To:]
		}
	}
	return out
}

// without returns the privileges that other lacks.
func (g grants) without(other grants) grants {
	out := grants{}
	for who, p := range g {
		if rest := (privileges{p.held &^ other[who].held, p.grantable &^ other[who].grantable}); rest != (privileges{}) {
			out[who] = rest
		}
	}
	return out
}

// common returns the privileges that both give. One on a whole relation covers its columns.
func (g grants) common(other grants) grants {
	out := grants{}
	for _, pair := range [][2]grants{{g, other}, {other, g}} {
		for who, p := range pair[0] {
			same, whole := pair[1][who], pair[1][grantee{role: who.role}]
			if held := out[who].held | p.held&(same.held|whole.held); held != 0 {
				out[who] = privileges{held, p.grantable & same.grantable}
			}
		}
	}
	return out
}

// statements returns the GRANT or REVOKE statements for the privileges.
func (g grants) statements(c *catalogcache.Snapshot, o object, revoke bool) (out []string) {
	all := slices.SortedFunc(maps.Keys(g), func(a, b grantee) int { return cmp.Or(cmp.Compare(a.role, b.role), cmp.Compare(a.column, b.column)) })
	for len(all) > 0 {
		who, p, columns := all[0], g[all[0]], []string{}
		for ; len(all) > 0 && all[0].role == who.role && g[all[0]] == p && (all[0].column == "") == (who.column == ""); all = all[1:] {
			columns = append(columns, all[0].column)
		}
		add := func(privileges access.Privilege, before, after string) {
			if privileges != 0 {
				out = append(out, before+privilegesOn(c, o, privileges, columns)+after)
			}
		}
		role := roleText(who.role)
		if !revoke {
			add(p.held&^p.grantable, "GRANT ", " TO "+role)
			add(p.grantable, "GRANT ", " TO "+role+" WITH GRANT OPTION")
			continue
		}
		if p.grantable != 0 { // what the role has passed on is granted again if it is desired
			role += " CASCADE"
		}
		add(p.held, "REVOKE ", " FROM "+role)
		add(p.grantable&^p.held, "REVOKE GRANT OPTION FOR ", " FROM "+role)
	}
	return out
}

// privilegesOn returns the privileges and the object of a GRANT. The only column is "" for the whole object.
func privilegesOn(c *catalogcache.Snapshot, o object, p access.Privilege, columns []string) string {
	switch {
	case columns[0] != "":
		list := " (" + syntax.NameList(columns) + ")"
		return strings.ReplaceAll(p.String(), ",", list+",") + list + " ON " + qualified(c, o.name)
	case o.key().space != "" || o.kind == syntax.ObjectFunction:
		return p.String() + " ON " + reference(c, o)
	case o.kind == syntax.ObjectSequence && p&^(access.Select|access.Insert|access.Update) == 0:
		return strings.Replace(p.String(), "INSERT", "USAGE", 1) + " ON " + reference(c, o)
	case p == access.All(access.Relation):
		return "ALL ON " + qualified(c, o.name)
	}
	return p.String() + " ON " + qualified(c, o.name)
}

// ruleChange generates the statements that give an object other rules. Each method is one step, and later steps must see the result of earlier
// ones: a REVOKE also affects columns, changelogs and the privileges that a role has passed on.
type ruleChange struct {
	c          *catalogcache.Snapshot
	o          object
	have, want accessRules
	isFinal    bool // want is what the project states, and not a step towards it
}

var ruleSteps = []func(ruleChange) []string{ruleChange.setOwner, ruleChange.revoke, ruleChange.protect, ruleChange.grant}

// statements returns the statements of all steps, which is exact only for an object without privileges.
func (r ruleChange) statements() (out []string) {
	for _, step := range ruleSteps {
		out = append(out, step(r)...)
	}
	return out
}

func (r ruleChange) setOwner() []string {
	if r.want.owner == r.have.owner {
		return nil
	}
	return []string{"ALTER " + reference(r.c, r.o) + " OWNER TO " + roleText(r.want.owner)}
}

func (r ruleChange) revoke() []string {
	out := r.have.grants.without(r.want.grants).statements(r.c, r.o, true)
	if r.want.rowSecurity != r.have.rowSecurity { // that releases the withheld default privileges
		out = append(out, r.have.withheld.statements(r.c, r.o, true)...)
	} else if r.o.kind == syntax.ObjectFunction && r.isFinal { // it no longer counts as new
		out = append(out, r.have.withheld.without(r.want.grants).statements(r.c, r.o, true)...)
	}
	return out
}

func (r ruleChange) protect() (out []string) {
	flag := func(have, want bool, on, off string) {
		if !want {
			on = off
		}
		if have != want {
			out = append(out, "ALTER "+reference(r.c, r.o)+" "+on)
		}
	}
	flag(r.have.rowSecurity, r.want.rowSecurity, "ENABLE ROW LEVEL SECURITY", "DISABLE ROW LEVEL SECURITY")
	flag(r.have.force, r.want.force, "FORCE ROW LEVEL SECURITY", "NO FORCE ROW LEVEL SECURITY")
	flag(r.have.audit, r.want.audit, "ENABLE READ AUDIT", "DISABLE READ AUDIT")
	for _, name := range otherPolicies(r.have, r.want) {
		out = append(out, "DROP POLICY "+syntax.NameText(name)+" ON "+qualified(r.c, r.o.name))
	}
	for _, name := range otherPolicies(r.want, r.have) {
		out = append(out, "CREATE POLICY "+syntax.NameText(name)+" ON "+qualified(r.c, r.o.name)+r.want.policies[name].clauses)
	}
	return out
}

func (r ruleChange) grant() []string {
	return r.want.grants.without(r.have.grants).statements(r.c, r.o, false)
}

// otherPolicies returns the names of the policies of a that b lacks, or defines differently.
func otherPolicies(a, b accessRules) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(a.policies)), func(name string) bool {
		other, ok := b.policies[name]
		return ok && sameSQL(a.policies[name].clauses, other.clauses)
	})
}
