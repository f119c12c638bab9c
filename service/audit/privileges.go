package audit

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// maxChanges bounds the changes of roles and privileges that are listed for one transaction, and maxNamed the names in one list. The
	// bounds matter because recent changes are part of the cluster state.
	maxChanges = 50
	maxNamed   = 50
)

// originOfAccess describes changes of roles and privileges in SQL's terms, without passwords.
func originOfAccess(changes []*internalv1.AccessChange) *internalv1.Origin {
	var all []*internalv1.Origin
	for i, c := range changes {
		if i == maxChanges {
			all = append(all, &internalv1.Origin{Action: "OTHERS", Object: fmt.Sprintf("%d further changes of roles and privileges", len(changes)-i)})
			break
		}
		action, object := describeChange(c)
		all = append(all, &internalv1.Origin{Action: action, Object: object})
	}
	if len(all) == 0 {
		return &internalv1.Origin{}
	}
	all[0].Also = all[1:]
	return all[0]
}

func describeChange(c *internalv1.AccessChange) (action, object string) {
	switch c := c.GetWhat().(type) {
	case *internalv1.AccessChange_CreateRole:
		d := c.CreateRole.Def
		text := syntax.Quoted(d.Name) + has(d.Superuser, "SUPERUSER") + has(d.Login, "LOGIN") + has(d.CreateRole, "CREATEROLE") + has(d.BypassRls, "BYPASSRLS")
		if d.Password != "" || d.Password_512 != "" {
			text += " PASSWORD ***"
		}
		return "CREATE ROLE", text + namesAfter(" IN ROLE ", c.CreateRole.MemberOf) + namesAfter(" ROLE ", c.CreateRole.Members) + namesAfter(" ADMIN ", c.CreateRole.Admins)
	case *internalv1.AccessChange_AlterRole:
		return "ALTER ROLE", alteredRole(c.AlterRole)
	case *internalv1.AccessChange_DropRole:
		return "DROP ROLE", syntax.Quoted(c.DropRole.Name)
	case *internalv1.AccessChange_ChangeMembers:
		m := c.ChangeMembers
		return granted(m.Revoke, m.Admin, "ADMIN", namesAfter("", m.Roles), m.Members)
	case *internalv1.AccessChange_ChangeGrants:
		g := c.ChangeGrants
		what := access.Privilege(g.Privileges).OnColumns(g.Columns...)
		if len(g.DefaultsOf) > 0 {
			action, object = granted(g.Revoke, g.Grantable, "GRANT", what, g.To)
			return "ALTER DEFAULT PRIVILEGES", strings.TrimSpace(namesAfter("FOR ROLE ", slices.DeleteFunc(slices.Clone(g.DefaultsOf), func(name string) bool { return name == "" })) + " " + action + " " + object)
		}
		var on []string
		var class string
		for _, o := range g.Objects {
			on, class = append(on, o.Name), classPrefix(o)
		}
		return granted(g.Revoke, g.Grantable, "GRANT", what+namesAfter(" ON "+class, on), g.To)
	case *internalv1.AccessChange_SetOwner:
		return "ALTER OWNER", classPrefix(c.SetOwner.Object) + syntax.Quoted(c.SetOwner.Object.GetName()) + namesAfter(" TO ", []string{c.SetOwner.Owner})
	case *internalv1.AccessChange_ReassignOwned:
		return "REASSIGN OWNED", namesAfter("", c.ReassignOwned.From) + namesAfter(" TO ", []string{c.ReassignOwned.To})
	case *internalv1.AccessChange_ReleaseDefaults:
		return "GRANT", "the default privileges on the relations that the transaction has created"
	case *internalv1.AccessChange_DropOwned:
		return "DROP OWNED", namesAfter("", c.DropOwned.Roles)
	case *internalv1.AccessChange_CreateToken:
		return "CREATE TOKEN", syntax.Quoted(c.CreateToken.Def.GetName()) + " FOR " + syntax.Quoted(c.CreateToken.Role)
	case *internalv1.AccessChange_DropToken:
		return "DROP TOKEN", syntax.Quoted(c.DropToken.Name)
	case *internalv1.AccessChange_SetProtection:
		return "ALTER TABLE", describeProtection(c.SetProtection)
	case *internalv1.AccessChange_ChangePolicy:
		return describePolicy(c.ChangePolicy)
	case *internalv1.AccessChange_ChangeProvider:
		if p := c.ChangeProvider; p.Def != nil {
			return "CREATE IDENTITY PROVIDER", truncateText(syntax.Quoted(p.Name) + " for " + p.Def.Options["issuer"] + namesAfter(" TO ", p.Roles))
		}
		return "DROP IDENTITY PROVIDER", syntax.Quoted(c.ChangeProvider.Name)
	}
	return "CHANGE ACCESS", ""
}

func describeProtection(c *internalv1.SetProtection) string {
	action := func(value *bool, on, off, what string) string {
		return has(value != nil && *value, on+what) + has(value != nil && !*value, off+what)
	}
	return syntax.Quoted(c.Relation) + action(c.RowSecurity, "ENABLE", "DISABLE", " ROW LEVEL SECURITY") +
		action(c.ForceRowSecurity, "FORCE", "NO FORCE", " ROW LEVEL SECURITY") + action(c.AuditReads, "ENABLE", "DISABLE", " READ AUDIT")
}

func describePolicy(c *internalv1.ChangePolicy) (action, object string) {
	p := c.Policy
	action, object = "ALTER POLICY", syntax.Quoted(cmp.Or(c.OldName, p.GetName()))+" ON "+syntax.Quoted(c.Relation)+namesAfter(" TO ", c.Roles)
	if p == nil {
		return "DROP POLICY", object
	}
	if c.OldName == "" {
		action = "CREATE POLICY"
	}
	return action, truncateText(object + has(p.Using != "", "USING ("+p.Using+")") + has(p.Check != "", "WITH CHECK ("+p.Check+")"))
}

// classPrefix distinguishes a dashboard from a relation of the same name.
func classPrefix(o *internalv1.ObjectName) string {
	if o.GetClass() == access.Dashboard {
		return "DASHBOARD "
	}
	return ""
}

func alteredRole(a *internalv1.AlterRole) string {
	text := syntax.Quoted(a.Name) + changed(a.Superuser, "SUPERUSER") + changed(a.Login, "LOGIN") + changed(a.CreateRole, "CREATEROLE") + changed(a.BypassRls, "BYPASSRLS")
	if a.Rename != nil {
		text += " RENAME TO " + syntax.Quoted(*a.Rename)
	}
	switch {
	case a.SetPassword && a.Password == "" && a.Password_512 == "":
		text += " PASSWORD NULL"
	case a.SetPassword:
		text += " PASSWORD ***"
	}
	if a.ValidUntilUs != nil {
		text += " VALID UNTIL"
	}
	if a.MaxConnections != nil {
		text += fmt.Sprintf(" CONNECTION LIMIT %d", *a.MaxConnections)
	}
	if a.QueryMemory != nil {
		text += fmt.Sprintf(" SET query_memory = %d", *a.QueryMemory)
	}
	if a.ResourceGroup != nil {
		text += fmt.Sprintf(" SET resource_group = %q", *a.ResourceGroup)
	}
	for name := range a.Set {
		text += " SET " + name
	}
	if a.ResetAll {
		text += " RESET ALL"
	}
	return text + namesAfter(" RESET ", a.Reset_)
}

func has(option bool, name string) string {
	if !option {
		return ""
	}
	return " " + name
}

// changed formats a role attribute, with the prefix NO if it is removed. It returns "" if the attribute is unchanged.
func changed(value *bool, name string) string {
	switch {
	case value == nil:
		return ""
	case !*value:
		return " NO" + name
	}
	return " " + name
}

// granted formats a GRANT or REVOKE. option means WITH GRANT OPTION or GRANT OPTION FOR, or the same with ADMIN.
func granted(revoke, option bool, name, what string, to []string) (action, object string) {
	if revoke {
		if option {
			what = name + " OPTION FOR " + what
		}
		return "REVOKE", what + namesAfter(" FROM ", to)
	}
	what += namesAfter(" TO ", to)
	if option {
		what += " WITH " + name + " OPTION"
	}
	return "GRANT", what
}

// namesAfter formats a list of names after a keyword, or returns "" if the list is empty.
func namesAfter(word string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	more := ""
	if len(names) > maxNamed {
		names, more = names[:maxNamed], fmt.Sprintf(" and %d more", len(names)-maxNamed)
	}
	out := make([]string, len(names))
	for i, name := range names {
		out[i] = syntax.Quoted(name)
	}
	return word + strings.Join(out, ", ") + more
}
