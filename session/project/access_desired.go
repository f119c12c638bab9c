package project

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

// desiredAccess is the result of the access statements of a project.
type desiredAccess struct {
	*catalogcache.Snapshot // the desired catalog after those statements

	objects     []object     // the desired ones that have an owner and privileges
	exact       map[key]bool // those of them whose privileges and policies the project manages
	statesRules bool         // it has a statement about the privileges or the protection of one that is not a function
	statesCalls bool         // it has one about who may call a function, or as whom a function runs
	owned       map[key]bool // it states the owner

	roles, groups []string              // that it creates or alters
	members       map[object]string     // the resource groups that it states for roles and views; the objects have no IDs
	shared        map[sharedGrant]level // including those that it has stated before, and now lacks
}

// states reports whether the project has a statement that makes it responsible for the rules of an object. GRANT EXECUTE covers only functions,
// because earlier releases ignored it.
func (a *desiredAccess) states(o object) bool {
	return a.statesRules || a.statesCalls && o.kind == syntax.ObjectFunction
}

func isFunctionGrant(s *source) bool {
	g, ok := s.parsed.(*syntax.Grant)
	return ok && g.Kind == syntax.GrantOnFunction
}

// accessRank orders the access statements. It is 0 for a statement that is not one, or that a project cannot contain.
func accessRank(st syntax.Statement) int {
	const roles, groups, owners, others = 1, 2, 3, 4
	rank, ok := others, false
	switch st := st.(type) {
	case *syntax.CreateRole:
		return roles
	case *syntax.ChangeResourceGroup:
		if ok = st.Verb != "DROP"; st.Verb == "CREATE" {
			rank = groups
		}
	case *syntax.ChangeOwner:
		return owners
	case *syntax.AlterFunction:
		rank, ok = owners, st.Owner != nil
	case *syntax.SetProtection, *syntax.GrantRoles, *syntax.Grant:
		ok = true
	case *syntax.ChangePolicy:
		ok = st.Verb == "CREATE"
	case *syntax.ControlView:
		ok = st.Action == syntax.SetViewGroup
	case *syntax.AlterRole:
		ok = st.Set != nil && st.Set.Name == syntax.OptionResourceGroup
	}
	if !ok {
		return 0
	}
	return rank
}

// namedRoles returns the roles that an access statement refers to.
func namedRoles(st syntax.Statement) []syntax.RoleRef {
	switch st := st.(type) {
	case *syntax.ChangeOwner:
		return []syntax.RoleRef{st.Owner}
	case *syntax.AlterFunction:
		return []syntax.RoleRef{*st.Owner}
	case *syntax.AlterRole:
		return []syntax.RoleRef{st.Role}
	case *syntax.GrantRoles:
		return slices.Concat(st.Roles, st.Members)
	case *syntax.Grant:
		return st.To
	case *syntax.ChangePolicy:
		return st.To
	}
	return nil
}

// checkAccessStatement rejects the parts of an access statement that a project cannot maintain.
func checkAccessStatement(st syntax.Statement) error {
	if slices.ContainsFunc(namedRoles(st), func(r syntax.RoleRef) bool { return r.Is == syntax.RoleCurrent || r.Is == syntax.RoleSession }) {
		return fault.SQL(fault.Unsupported, "0A000", "a project cannot refer to the role that applies it; use the name of a role")
	}
	if g, ok := st.(*syntax.Grant); ok && g.Defaults {
		return fault.SQL(fault.Unsupported, "0A000", "a project cannot contain default privileges; use GRANT ... ON ALL TABLES IN SCHEMA, which also covers the objects that you add later")
	}
	isSet := func(option *bool) bool { return option != nil && *option }
	if r, ok := st.(*syntax.CreateRole); ok && (slices.ContainsFunc([]*bool{r.Superuser, r.Login, r.CreateRole, r.BypassRLS}, isSet) ||
		r.Password != nil || r.ValidUntil != nil || r.MaxConnections != nil || len(r.MemberOf)+len(r.Members)+len(r.Admins) > 0) {
		return fault.SQL(fault.Unsupported, "0A000", "a role in a project has only a name; use GRANT for memberships, and run ALTER ROLE with millrace sql for its login and attributes")
	}
	return nil
}

// defineAccess runs the access statements in the sandbox that has the desired objects.
func (x *comparison) defineAccess(ctx context.Context, box *Sandbox, all []*source) error {
	defined := slices.DeleteFunc(slices.Clone(x.desired.objects), func(o object) bool { return o.id < x.current.State.NextObjectId })
	a := &desiredAccess{
		Snapshot: x.desired.Snapshot, objects: x.desired.securables(defined), exact: map[key]bool{}, owned: map[key]bool{},
		members: map[object]string{}, shared: map[sharedGrant]level{},
	}
	x.access = a
	marked := func(o object) bool { return !x.project.Keep && x.isMarked(o.accessRecord()) }
	if len(all) > 0 || slices.ContainsFunc(a.objects, marked) {
		if err := box.set(x.withoutRules(box.catalog().State)); err != nil {
			return err
		}
		slices.SortStableFunc(all, func(a, b *source) int { return accessRank(a.parsed) - accessRank(b.parsed) })
		for _, s := range all {
			if err := x.runAccessStatement(ctx, box, s); err != nil {
				return err
			}
		}
		a.Snapshot = box.catalog()
	}
	for _, o := range a.objects {
		if a.states(o) || marked(o) {
			a.exact[o.key()] = true
		}
	}
	for g := range sharedGrants(x.current.Snapshot) {
		if _, stated := a.shared[g]; !stated && !x.project.Keep && x.isMarked(g.recordedAs()) {
			a.shared[g] = notGranted
		}
	}
	return nil
}

// withoutRules returns the state to which the access statements apply. The project's objects have their current owners, and nothing else that the
// project could have stated. With Keep, they have their current privileges and flags too.
func (x *comparison) withoutRules(desired *internalv1.ClusterState) *internalv1.ClusterState {
	st := catalog.Without(desired, nil)
	st.ResourceGroups = slices.DeleteFunc(slices.Clone(st.ResourceGroups), func(g *internalv1.ResourceGroupDef) bool { return x.sources[key{objectGroup, g.Name}] != nil })
	if st.Access == nil {
		return st
	}
	entriesOf := func(list []*internalv1.ObjectAccess) map[access.Object]*internalv1.ObjectAccess {
		out := map[access.Object]*internalv1.ObjectAccess{}
		for _, e := range list {
			out[access.Object{Class: e.Class, Name: e.Name}] = e
		}
		return out
	}
	st.Access = proto.CloneOf(st.Access)
	entries, current := entriesOf(st.Access.Objects), entriesOf(x.current.State.Access.GetObjects())
	for _, o := range x.access.objects {
		on := access.Object{Class: o.accessObject().Class, Name: o.name}
		entry := &internalv1.ObjectAccess{Owner: entries[on].GetOwner()}
		if old, ok := x.counterpart(x.current, o); ok {
			was := current[access.Object{Class: on.Class, Name: old.name}]
			if entry.Owner = was.GetOwner(); was != nil && x.project.Keep {
				entry = proto.CloneOf(was)
			}
			if w := entry.Withheld; w.GetTransaction() == applyTransaction && len(w.Grants) > 0 { // only the apply has closed the function
				entry.Grants = slices.DeleteFunc(entry.Grants, func(g *internalv1.Grant) bool { return access.Privilege(g.Privileges) == access.NoExecute })
			}
		}
		entry.Class, entry.Name, entry.Withheld, entries[on] = on.Class, on.Name, nil, entry
	}
	st.Access.Objects = slices.SortedFunc(maps.Values(entries), func(a, b *internalv1.ObjectAccess) int {
		return cmp.Or(cmp.Compare(a.Class, b.Class), cmp.Compare(a.Name, b.Name))
	})
	return st
}

// counterpart returns the object of another catalog that corresponds to a desired one. A changelog and the sequence of an identity column keep
// their names when their relation is renamed.
func (x *comparison) counterpart(in *inventory, o object) (object, bool) {
	if o.kind == syntax.ObjectSequence && o.implicit {
		for _, other := range in.securables([]object{in.byKey[key{name: o.on}]}) {
			if other.on == o.on && in.Sequences[other.name].OwnedColumn == x.desired.Sequences[o.name].OwnedColumn {
				return other, true
			}
		}
		return object{}, false
	}
	if of := x.desired.Streams[ids.StreamID(o.id)].GetChangelogOf(); of != 0 {
		if relation := in.ByName[x.desired.NameOf(of)]; relation != nil && relation.Changelog != "" {
			o.name = relation.Changelog
		}
	}
	other, ok := in.byKey[o.key()]
	return other, ok && other.accessObject().Class != 0
}

func (x *comparison) runAccessStatement(ctx context.Context, box *Sandbox, s *source) error {
	a := x.access
	for _, r := range namedRoles(s.parsed) {
		if x.Offline && r.Is == syntax.RoleNamed { // a test has none of the cluster's roles
			if err := x.requireRole(ctx, box, r.Name); err != nil {
				return s.blame(err)
			}
		}
	}
	switch st := s.parsed.(type) {
	case *syntax.CreateRole:
		return s.blame(x.requireRole(ctx, box, st.Name))
	case *syntax.ChangeResourceGroup:
		a.groups = append(a.groups, st.Name)
	case *syntax.AlterRole:
		a.members[object{kind: objectRole, name: st.Role.Name}] = st.Set.Value
	case *syntax.ControlView:
		if _, err := x.defined(access.Relation, st.Name); err != nil {
			return s.blame(err)
		}
		a.members[object{kind: st.Kind, name: st.Name}] = st.Group
	case *syntax.SetProtection: // it has no command if it changes nothing
		a.statesRules = true
	}
	box.access = nil
	err := x.run(ctx, box.session, statement{text: s.text, from: s})
	switch s.parsed.(type) {
	case *syntax.Grant, *syntax.ChangeOwner:
		if x.Offline && fault.KindOf(err) == fault.NotFound { // a test has no connections and no sinks
			return nil
		}
	}
	for i := 0; i < len(box.access) && err == nil; i++ {
		err = s.blame(x.noteAccessChange(s, box.access[i]))
	}
	return err
}

// requireRole creates a role, unless it exists.
func (x *comparison) requireRole(ctx context.Context, box *Sandbox, name string) error {
	if x.access.roles = append(x.access.roles, name); hasRole(box.catalog(), name) {
		return nil
	}
	return x.run(ctx, box.session, statement{text: "CREATE ROLE " + syntax.NameText(name)})
}

// noteAccessChange records what a statement has stated, and rejects a change of an object that the project does not define.
func (x *comparison) noteAccessChange(s *source, change *internalv1.AccessChange) (err error) {
	a := x.access
	switch c := change.What.(type) {
	case *internalv1.AccessChange_SetOwner:
		var o object
		o, err = x.defined(c.SetOwner.Object.Class, c.SetOwner.Object.Name)
		a.owned[o.key()], a.statesCalls = true, a.statesCalls || isDefiner(x.desired.Snapshot, o)
	case *internalv1.AccessChange_SetProtection:
		_, err = x.defined(access.Relation, c.SetProtection.Relation)
	case *internalv1.AccessChange_ChangePolicy:
		_, err = x.defined(access.Relation, c.ChangePolicy.Relation)
		a.statesRules = true
	case *internalv1.AccessChange_ChangeMembers:
		for _, role := range c.ChangeMembers.Roles {
			x.stateShared(sharedGrant{role: role}, c.ChangeMembers.Members, c.ChangeMembers.Revoke, c.ChangeMembers.Admin)
		}
	case *internalv1.AccessChange_ChangeGrants:
		g := c.ChangeGrants
		for _, on := range g.Objects {
			if on.Class == access.Schema && on.Name == syntax.PublicSchema {
				for _, p := range schemaPrivileges {
					if access.Privilege(g.Privileges)&p != 0 {
						x.stateShared(sharedGrant{privilege: p}, g.To, g.Revoke, g.Grantable)
					}
				}
				continue
			}
			a.statesCalls, a.statesRules = a.statesCalls || isFunctionGrant(s), a.statesRules || !isFunctionGrant(s)
			// ON ALL TABLES IN SCHEMA means those of the project.
			if len(s.parsed.(*syntax.Grant).Schemas) == 0 && err == nil {
				_, err = x.defined(on.Class, on.Name)
			}
		}
	}
	return err
}

// defined returns the object of the project that has privileges under a name.
func (x *comparison) defined(class access.Class, name string) (object, error) {
	for _, o := range x.access.objects {
		if o.name == name && o.accessObject().Class == class {
			return o, nil
		}
	}
	return object{}, fault.SQL(fault.Invalid, "42809", "the project does not define %s %q, so it cannot control the access to it", access.Object{Class: class}.Noun(), name)
}

// desiredRules returns the rules that an object with the rules have must get. What the project does not manage stays as it is.
func (x *comparison) desiredRules(o object, have accessRules) accessRules {
	want := rulesOf(x.access.Snapshot, o)
	if !x.access.owned[o.key()] {
		want.owner = have.owner
	}
	if !x.access.exact[o.key()] {
		have.owner = want.owner
		return have
	}
	maps.DeleteFunc(want.grants, func(who grantee, _ privileges) bool { return who.role == want.owner })
	if !x.current.Policy.IsSuperuser(x.Auth.Current()) {
		want.audit = have.audit
	}
	for name, p := range have.policies {
		if _, stated := want.policies[name]; !stated && x.project.Keep {
			want.policies[name] = p
		}
	}
	return want
}

// restores reports whether the project states all the policies that a relation is to have, so that they can be dropped and created again.
func (x *comparison) restores(relation string) bool {
	stated := rulesOf(x.access.Snapshot, object{kind: syntax.ObjectTable, name: relation}).policies
	for _, p := range x.current.Policies(relation) {
		if _, ok := stated[p.Def.Name]; !ok && x.project.Keep {
			return false
		}
	}
	return x.access.exact[key{name: relation}]
}
