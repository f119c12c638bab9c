package project

import (
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/sql/syntax"
)

// The files of a dump that have access statements. They are separate, so that a project can do without them.
const (
	accessDirectory = "access/"
	rolesFile       = accessDirectory + "roles.sql"
	groupsFile      = accessDirectory + "resource_groups.sql"
)

// accessDump collects the access statements of a dump.
type accessDump struct {
	*inventory
	who       access.Identity
	superuser bool // only a superuser can apply audits, memberships and resource groups
	whole     bool // the dump is not limited to some schemas

	files         map[string][]string
	roles, groups map[string]bool // that the statements need
	warnings      []string
}

// dumpAccess returns the access statements for the dumped objects by file, and warnings about what they omit.
func (ex *Executor) dumpAccess(project *internalv1.Project, in *inventory, dumped []object) (map[string][]string, []string) {
	d := &accessDump{
		inventory: in, who: ex.Auth.Current(), superuser: in.Policy.IsSuperuser(ex.Auth.Current()), whole: len(project.Schemas) == 0,
		files: map[string][]string{}, roles: map[string]bool{}, groups: map[string]bool{},
	}
	objects := slices.DeleteFunc(in.securables(dumped), in.isUnreadChangelog)
	// If others can use nothing that reads with the privileges of its owner, the owners do not matter, and the dump suits any role.
	statesOwners := d.superuser || slices.ContainsFunc(objects, func(o object) bool {
		return len(rulesOf(in.Snapshot, o).grants) > 0 && (o.kind != syntax.ObjectFunction || isDefiner(in.Snapshot, o))
	})
	for _, o := range objects {
		d.addObject(o, statesOwners)
	}
	if d.superuser {
		d.addSharedGrants(d.whole || slices.Contains(project.Schemas, syntax.PublicSchema))
	}
	d.addRoles()
	d.addGroups()
	if !d.superuser && len(d.roles) > 0 {
		d.warnings = append(d.warnings, "only the dump of a superuser has the memberships of roles, the audit of reads, and resource groups")
	}
	if len(in.Policy.Defaults()) > 0 || slices.ContainsFunc(in.Policy.Roles(), func(r *internalv1.RoleDef) bool { return r.Login && d.roles[r.Name] && r.Name != access.Admin }) {
		d.warnings = append(d.warnings, "a project has no default privileges, and no passwords, attributes or settings of roles; on another cluster, set those with SQL")
	}
	return d.files, d.warnings
}

func (in *inventory) isUnreadChangelog(o object) bool {
	return o.implicit && in.Graph.Node(o.id).Class == depgraph.ChangeStream && len(in.Graph.Readers(o.id)) == 0
}

// timeLiteral matches the text of a policy that may contain a date or a time.
var timeLiteral = regexp.MustCompile(`'[^']*\d[-/:.]\d`)

func (d *accessDump) addObject(o object, statesOwner bool) {
	change := ruleChange{c: d.Snapshot, o: o, have: rulesOf(d.Snapshot, object{kind: o.kind}), want: rulesOf(d.Snapshot, o)}
	want, file := &change.want, accessDirectory+d.pathOf(o)
	if owner := d.Policy.Role(want.owner); !statesOwner || owner.GetSuperuser() || o.implicit && o.kind != syntax.ObjectSequence {
		want.owner = ""
	}
	want.audit = want.audit && d.superuser
	// These keep their names when their relation is renamed, but a project derives the names from it.
	if of := d.Streams[ids.StreamID(o.id)].GetChangelogOf(); of != 0 {
		change.o.name = d.NameOf(of) + "_changelog"
	} else if o.kind == syntax.ObjectSequence && o.implicit {
		change.o.name = d.BesideTable(o.on, d.Sequences[o.name].OwnedColumn)
	}
	statements := change.statements()
	if change.o.name != o.name && d.Taken(change.o.name) && len(statements) > 0 {
		d.warnings = append(d.warnings, fmt.Sprintf("the dump omits the privileges on %v, whose name on another cluster is not known", o))
		return
	}
	if group, _ := groupOf(d.Snapshot, o); group != "" && d.superuser {
		statements, d.groups[group] = append(statements, moveStatement(d.Snapshot, o, group)), true
	}
	if len(statements) == 0 {
		return
	}
	d.files[file], d.roles[want.owner] = append(d.files[file], statements...), true
	for who := range want.grants {
		d.roles[who.role] = true
	}
	for name := range want.policies {
		p := d.Policies(o.name)[slices.Index(slices.Sorted(maps.Keys(want.policies)), name)].Def
		for _, id := range p.Roles {
			d.roles[authz.RoleName(d.Policy, id)] = true
		}
		if p.UsingLocale != "" && timeLiteral.MatchString(p.Using) || p.CheckLocale != "" && timeLiteral.MatchString(p.Check) {
			d.warnings = append(d.warnings, fmt.Sprintf("policy %q on %v was written in another time zone or date style, but a project reads its times in UTC and ISO style", name, o))
		}
	}
}

// addSharedGrants adds the memberships that lead to or from the roles of the dump. A missing one could free a role from a restrictive policy.
func (d *accessDump) addSharedGrants(publicSchema bool) {
	for _, r := range d.Policy.Roles() {
		if d.whole && !r.Superuser {
			d.roles[r.Name] = true
		}
	}
	rest, added := sharedGrants(d.Snapshot), map[sharedGrant]level{}
	for known := -1; known < len(added); {
		known = len(added)
		for g, level := range rest {
			isUsed := g.role == "" && publicSchema || g.role != "" && (d.roles[g.role] || d.roles[g.to])
			if isUsed && !d.Policy.Role(g.to).GetSuperuser() {
				added[g], d.roles[g.role], d.roles[g.to] = level, true, true
			}
		}
	}
	for _, g := range sortedGrants(added) {
		d.files[rolesFile] = append(d.files[rolesFile], g.statement(notGranted, added[g]))
	}
}

func (d *accessDump) addRoles() {
	maps.DeleteFunc(d.roles, func(name string, _ bool) bool { return d.Policy.Role(name) == nil })
	var created []string
	for _, name := range slices.Sorted(maps.Keys(d.roles)) {
		o := object{kind: objectRole, name: name}
		created = append(created, "CREATE "+reference(d.Snapshot, o))
		if group, _ := groupOf(d.Snapshot, o); group != "" && d.superuser {
			created, d.groups[group] = append(created, moveStatement(d.Snapshot, o, group)), true
		}
	}
	d.files[rolesFile] = append(created, d.files[rolesFile]...)
}

func (d *accessDump) addGroups() {
	for _, g := range d.State.ResourceGroups {
		if d.superuser && (d.whole || d.groups[g.Name]) {
			d.files[groupsFile] = append(d.files[groupsFile], groupStatements(g.Name, g.Name != resource.DefaultGroup, nil, g.Limits)...)
		}
	}
}
