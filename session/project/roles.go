package project

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/sql/syntax"
)

// Roles and resource groups belong to the cluster, and projects share them. A project creates those that are missing, and never drops one.

// hasRole reports whether a role exists. The first change of privileges creates admin, which must not be mistaken for an ordinary role.
func hasRole(c *catalogcache.Snapshot, name string) bool {
	return c.Policy.Role(name) != nil || access.BuiltinRole(name) != 0 || name == access.Admin && c.State.Access == nil
}

// sharedGrant is a membership, or a privilege on the schema public. No project defines its object, so a project revokes only those that it has
// stated before.
type sharedGrant struct {
	role      string           // "" for a privilege
	privilege access.Privilege // one of schemaPrivileges
	to        string
}

var schemaPrivileges = []access.Privilege{access.Create, access.Usage}

// level says whether a sharedGrant exists, and whether its grantee may pass it on.
type level uint8

const (
	notGranted level = iota
	granted
	grantedWithOption
)

func levelOf(option bool) level {
	if option {
		return grantedWithOption
	}
	return granted
}

func (g sharedGrant) String() string {
	if g.role != "" {
		return syntax.NameText(g.role)
	}
	return g.privilege.String() + " ON SCHEMA " + syntax.PublicSchema
}

// recordedAs returns the grant's key in ClusterState.ProjectObjects.
func (g sharedGrant) recordedAs() string { return "grant:" + g.String() + " TO " + roleText(g.to) }

// statement returns the statement that changes the level of the grant.
func (g sharedGrant) statement(have, want level) string {
	option, cascade := "ADMIN OPTION", ""
	if g.role == "" {
		if option = "GRANT OPTION"; have == grantedWithOption {
			cascade = " CASCADE"
		}
	}
	switch {
	case want == notGranted:
		return "REVOKE " + g.String() + " FROM " + roleText(g.to) + cascade
	case want < have:
		return "REVOKE " + option + " FOR " + g.String() + " FROM " + roleText(g.to) + cascade
	case want == grantedWithOption:
		return "GRANT " + g.String() + " TO " + roleText(g.to) + " WITH " + option
	}
	return "GRANT " + g.String() + " TO " + roleText(g.to)
}

func sharedGrants(c *catalogcache.Snapshot) map[sharedGrant]level {
	out := map[sharedGrant]level{}
	for _, r := range c.Policy.Roles() {
		for _, of := range r.MemberOf {
			out[sharedGrant{role: authz.RoleName(c.Policy, of.Role), to: r.Name}] = levelOf(of.Admin)
		}
	}
	for _, g := range c.Policy.Grants(access.Public) {
		for _, p := range schemaPrivileges {
			if shared := (sharedGrant{privilege: p, to: authz.RoleName(c.Policy, g.Role)}); access.Privilege(g.Privileges)&p != 0 {
				out[shared] = max(out[shared], levelOf(access.Privilege(g.Grantable)&p != 0))
			}
		}
	}
	delete(out, publicUsage)
	return out
}

// publicUsage is in effect whatever is granted or revoked.
var publicUsage = sharedGrant{privilege: access.Usage, to: access.PublicRole}

func sortedGrants(all map[sharedGrant]level) []sharedGrant {
	return slices.SortedFunc(maps.Keys(all), func(a, b sharedGrant) int {
		return cmp.Or(cmp.Compare(a.to, b.to), cmp.Compare(a.role, b.role), cmp.Compare(a.privilege, b.privilege))
	})
}

// stateShared records a GRANT or REVOKE of the project.
func (x *comparison) stateShared(g sharedGrant, to []string, revoke, option bool) {
	for _, g.to = range to {
		was, stated := x.access.shared[g]
		switch {
		case g == publicUsage, g.role == "" && g.to == authz.RoleName(x.current.Policy, x.current.Policy.Owner(access.Public)) && g.to != access.PublicRole:
		case !revoke:
			x.access.shared[g] = max(was, levelOf(option))
		case !option:
			x.access.shared[g] = notGranted
		case stated:
			x.access.shared[g] = min(was, granted)
		default:
			x.access.shared[g] = min(sharedGrants(x.current.Snapshot)[g], granted)
		}
	}
}

// sharedChanges returns the statements that lower, or else raise, the shared grants of a catalog to the desired levels.
func (x *comparison) sharedChanges(c *catalogcache.Snapshot, lower bool) (out []statementFor) {
	have := sharedGrants(c)
	for _, g := range sortedGrants(x.access.shared) {
		if want := x.access.shared[g]; want != have[g] && want < have[g] == lower {
			out = append(out, statementFor{object{kind: objectRole, name: g.to}, g.statement(have[g], want)})
		}
	}
	return out
}

// statementFor is a statement, and the object under which a plan lists it.
type statementFor struct {
	object
	text string
}

// planRoles creates the missing roles, and gives the resource groups their limits.
func (m *migration) planRoles(ctx context.Context) error {
	for _, name := range m.access.roles {
		if o := (object{kind: objectRole, name: name}); !hasRole(m.box.catalog(), name) {
			if err := m.add(ctx, o, "CREATE "+reference(m.box.catalog(), o)); err != nil {
				return err
			}
			m.note(o, actionCreate)
		}
	}
	for _, name := range m.access.groups {
		o, action := object{kind: objectGroup, name: name}, actionAlter
		have := catalog.ResourceGroup(m.box.catalog().State, name)
		if have == nil && name != resource.DefaultGroup {
			action = actionCreate
		}
		texts := groupStatements(name, action == actionCreate, have.GetLimits(), catalog.ResourceGroup(m.access.State, name).GetLimits())
		if err := m.add(ctx, o, texts...); err != nil {
			return err
		}
		if len(texts) > 0 {
			m.note(o, action, texts...)
		}
	}
	return nil
}

// groupStatements returns the statements that change the limits of a resource group.
func groupStatements(name string, create bool, have, want map[string]int64) (out []string) {
	var set, reset []string
	for _, o := range resource.Options {
		switch value := want[o.Name]; {
		case value == have[o.Name]:
		case value == 0:
			reset = append(reset, o.Name)
		case o.Name == resource.OptionHold:
			set = append(set, o.Name+" = "+syntax.LiteralText(periodText(value)))
		default:
			set = append(set, o.Name+" = "+strconv.FormatInt(value, 10))
		}
	}
	group := "RESOURCE GROUP " + syntax.NameText(name)
	switch {
	case create && set == nil:
		out = []string{"CREATE " + group}
	case create:
		out = []string{"CREATE " + group + " WITH (" + strings.Join(set, ", ") + ")"}
	case set != nil:
		out = []string{"ALTER " + group + " SET (" + strings.Join(set, ", ") + ")"}
	}
	if reset != nil {
		out = append(out, "ALTER "+group+" RESET ("+strings.Join(reset, ", ")+")")
	}
	return out
}

// groupOf returns the resource group of a role, a materialized view or an alert. ok is false if that does not exist.
func groupOf(c *catalogcache.Snapshot, o object) (group string, ok bool) {
	if o.kind == objectRole {
		return c.Policy.Role(o.name).GetResourceGroup(), hasRole(c, o.name)
	}
	if view := c.ByName[o.name]; view != nil && view.Kind == o.kind {
		return c.Views[ids.StreamID(view.ID)].GetResourceGroup(), true
	}
	return "", false
}

// moveStatement returns the statement that moves a role or a view to a resource group, or with "" to the default one.
func moveStatement(c *catalogcache.Snapshot, o object, group string) string {
	action := "SET " + syntax.OptionResourceGroup + " = " + syntax.LiteralText(group)
	if group == "" {
		action = "RESET " + syntax.OptionResourceGroup
	}
	if o.kind != objectRole {
		action = strings.Replace(action, " ", " (", 1) + ")"
	}
	return "ALTER " + reference(c, o) + " " + action
}

// moves returns the statements that put roles and views in their resource groups. Unless all is set, it omits those that do not exist.
func (x *comparison) moves(c *catalogcache.Snapshot, all bool) (out []statementFor) {
	for o, want := range x.access.members {
		if have, exists := groupOf(c, o); have != want && (exists || all) {
			out = append(out, statementFor{o, moveStatement(x.desired.Snapshot, o, want)})
		}
	}
	slices.SortFunc(out, func(a, b statementFor) int { return cmp.Compare(a.text, b.text) })
	return out
}
