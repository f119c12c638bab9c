package project

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

// An apply takes time and can be interrupted, so no state on its way may let a role read more than both the old and the new state do. An object
// therefore gets its new rules, in one command, as soon as it has its new definition. Until then, its rules are only narrowed. See DESIGN.md.

// accessPhase is one of the points at which a migration changes access rules.
type accessPhase struct {
	*migration
	pending map[key]bool // the objects whose definitions are still to change
	last    bool         // the objects to drop have been dropped
	batch   []statement
}

// planEarlyAccess plans the changes of access that precede the deployment. It leaves the sandbox as it is.
func (m *migration) planEarlyAccess(ctx context.Context) error {
	if !m.access.isManaged() {
		return nil
	}
	defer m.box.restore(m.box.catalog())
	m.box.restore(m.prepared.Snapshot)
	var changing []uint64
	for _, c := range m.changes {
		if old, ok := m.prepared.byKey[c.key()]; ok && old.isQuery() && c.isQuery() {
			changing = append(changing, old.id)
		}
	}
	pending := m.withExtraColumns()
	for _, n := range m.prepared.Graph.Affected(depgraph.Input, changing...) {
		if o, ok := m.prepared.relation(n); ok {
			pending[o.key()] = true
		}
	}
	for _, q := range m.prepared.State.Queues {
		pending[key{name: q.Name}] = pending[key{name: m.prepared.QueueSource(q)}]
	}
	return (&accessPhase{migration: m, pending: pending}).plan(ctx, &m.protect)
}

// planSwitchedAccess plans the changes that directly follow the deployment. They release the objects that only the old policies use.
func (m *migration) planSwitchedAccess(ctx context.Context) error {
	return (&accessPhase{migration: m, pending: m.withExtraColumns()}).plan(ctx, &m.finish)
}

func (m *migration) planLastAccess(ctx context.Context) error {
	return (&accessPhase{migration: m, last: true}).plan(ctx, &m.finish)
}

// isManaged reports whether there is anything to compare.
func (a *desiredAccess) isManaged() bool {
	return len(a.exact)+len(a.owned)+len(a.shared)+len(a.members) > 0
}

// withExtraColumns returns the relations of the sandbox that are still to lose a column.
func (m *migration) withExtraColumns() map[key]bool {
	out := map[key]bool{}
	for _, o := range m.wanted {
		if have := m.box.catalog().ByName[o.name]; o.hasLog() && have != nil && !m.project.Keep {
			for _, f := range have.Columns {
				out[o.key()] = out[o.key()] || column(have, f.Name) != nil && column(m.desired.ByName[o.name], f.Name) == nil
			}
		}
	}
	return out
}

// plan runs the changes in the sandbox, and appends them to a phase of the migration.
func (p *accessPhase) plan(ctx context.Context, phase *[]statement) error {
	if !p.access.isManaged() {
		return nil
	}
	// A membership, or a privilege on a schema, opens many objects at once. It waits until all of them are as desired.
	in := p.inventory()
	settled := p.last || !slices.ContainsFunc(p.access.objects, p.mustWait) &&
		!slices.ContainsFunc(p.obsolete, func(o object) bool { return in.byKey[o.key()].id != 0 })
	if err := p.runAll(ctx, p.sharedChanges(p.box.catalog(), true)); err != nil {
		return err
	}
	var changes []ruleChange
	for _, o := range p.access.objects {
		if existing, ok := p.counterpart(in, o); ok {
			changes = append(changes, ruleChange{o: existing, want: p.rulesFor(o, existing, settled), isFinal: p.access.exact[o.key()] && !p.mustWait(o)})
		}
	}
	for _, step := range ruleSteps {
		for _, change := range changes {
			change.c = p.box.catalog()
			change.have = rulesOf(change.c, change.o)
			if change.o.implicit && !p.access.owned[change.o.key()] { // it may have followed the owner of its relation or queue
				change.want.owner = change.have.owner
			}
			maps.DeleteFunc(change.want.grants, func(who grantee, _ privileges) bool { return who.role == change.want.owner })
			for _, text := range step(change) {
				if err := p.runAll(ctx, []statementFor{{change.o, text}}); err != nil {
					return err
				}
			}
		}
	}
	if settled {
		if err := p.runAll(ctx, p.sharedChanges(p.box.catalog(), false)); err != nil {
			return err
		}
	}
	if len(p.batch) > 0 {
		*phase, p.batch = append(*phase, statement{batch: p.batch}), nil
	}
	err := p.runAll(ctx, p.moves(p.box.catalog(), false))
	*phase = append(*phase, p.batch...)
	return err
}

func (p *accessPhase) runAll(ctx context.Context, all []statementFor) error {
	for _, s := range all {
		st := statement{text: s.text, from: p.sources[s.key()]}
		if err := p.run(ctx, p.box.session, st); err != nil {
			return err
		}
		p.batch = append(p.batch, st)
	}
	return nil
}

// mustWait reports whether an existing object cannot get its desired rules yet.
func (p *accessPhase) mustWait(o object) bool {
	existing, ok := p.counterpart(p.inventory(), o)
	if !ok || p.last {
		return false
	}
	if p.pending[existing.key()] {
		return true
	}
	if o.key().space != "" || len(p.access.Policies(o.name)) == 0 {
		return false
	}
	want := rulesOf(p.access.Snapshot, o)
	for _, name := range otherPolicies(want, rulesOf(p.box.catalog(), existing)) {
		for _, n := range p.access.Graph.Required(depgraph.Input|depgraph.Calls, want.policies[name].id) {
			if input, listed := p.desired.relation(n); listed && (p.pending[input.key()] || p.inventory().byKey[input.key()].kind != input.kind) {
				return true
			}
		}
	}
	return false
}

// rulesFor returns the rules that the existing counterpart of a desired object gets in this phase.
func (p *accessPhase) rulesFor(o, existing object, settled bool) accessRules {
	have := rulesOf(p.box.catalog(), existing)
	want := p.desiredRules(o, have)
	if relation := p.box.catalog().ByName[existing.name]; relation != nil {
		want.grants = maps.Clone(want.grants)
		maps.DeleteFunc(want.grants, func(who grantee, _ privileges) bool {
			return who.column != "" && relation.Columns.Index(who.column) < 0
		})
	}
	if !p.mustWait(o) && (settled || o.kind != syntax.ObjectSchema) {
		return want
	}
	next := have
	next.grants, next.audit = have.grants.common(want.grants), have.audit || want.audit
	// A plain view or a function may read with the privileges of its owner.
	if owner := p.box.catalog().Policy.Role(want.owner); existing.isQuery() && !existing.isMaterialized() && owner != nil && !owner.Superuser {
		next.owner = want.owner
	}
	switch {
	case !want.rowSecurity:
		return next
	case existing.kind == syntax.ObjectPlainView: // its privileges would pass to the materialized view, which has no policies at first
		next.grants = nil
		return next
	case existing.hasLog() && len(have.grants) > 0: // its rows stay the same, so its old policies are safe; a new one has no readers to disturb
		return next
	}
	next.rowSecurity, next.force, next.policies = true, have.force || want.force, maps.Clone(have.policies)
	for _, name := range otherPolicies(have, want) {
		if !have.policies[name].restrictive {
			delete(next.policies, name)
		}
	}
	if slices.ContainsFunc(otherPolicies(want, have), func(name string) bool { return want.policies[name].restrictive }) {
		clear(next.policies) // without a policy, no row is visible
	}
	return next
}

// suspendPolicies makes the next attempt at the plan begin by dropping all policies of the relation that has some policy, and reports whether it may.
// Under row-level security, the relation then shows no rows until it has its new policies.
func (m *migration) suspendPolicies(g *depgraph.Graph, policy uint64) bool {
	relation := g.Node(g.Inputs(policy)[0]).Name
	if !m.restores(relation) {
		return false
	}
	m.obstacles.suspended[relation] = true
	return true
}

// suspendPoliciesOver is suspendPolicies for the policies that would keep some plain views, views or functions from being replaced.
func (m *migration) suspendPoliciesOver(in *inventory, replaced []uint64) error {
	known := len(m.obstacles.suspended)
	for _, n := range in.Graph.Dependents(depgraph.Input, replaced...) {
		if n.Class == depgraph.Policy {
			m.suspendPolicies(in.Graph, n.ID)
		}
	}
	if len(m.obstacles.suspended) > known {
		return &obstacle{}
	}
	return nil
}

func (m *migration) dropSuspendedPolicies(ctx context.Context) error {
	p := &accessPhase{migration: m}
	for _, name := range slices.Sorted(maps.Keys(m.obstacles.suspended)) {
		for _, policy := range m.current.Policies(name) {
			drop := statementFor{m.current.byKey[key{name: name}], "DROP POLICY " + syntax.NameText(policy.Def.Name) + " ON " + qualified(m.current.Snapshot, name)}
			if err := p.runAll(ctx, []statementFor{drop}); err != nil {
				return err
			}
		}
	}
	if len(p.batch) > 0 {
		m.prepare, m.dropsEarly = append(m.prepare, statement{batch: p.batch}), true
	}
	return nil
}

// applyTransaction is the Withheld.Transaction of a new SECURITY DEFINER function. Real transactions have odd IDs, so no COMMIT releases it.
const applyTransaction = 2

// withholdPrivileges keeps the new objects of the deployment from getting privileges before the project's rules apply to them.
func (m *migration) withholdPrivileges() {
	for _, change := range m.deployment.GetChanges() {
		function := object{kind: syntax.ObjectFunction, name: change.GetCreateFunction().GetDef().GetName()}
		if m.access.exact[function.key()] && isDefiner(m.desired.Snapshot, function) {
			change.Withhold = &internalv1.Withheld{Transaction: applyTransaction}
		} else if m.project.DropsProtected {
			change.Withhold = &internalv1.Withheld{ProtectedOrigin: true}
		}
	}
}

// restrictCalls returns the statement that must directly follow the creation of a function outside a deployment, if any.
func (m *migration) restrictCalls(o object) []string {
	if !m.access.exact[o.key()] || !isDefiner(m.desired.Snapshot, o) || rulesOf(m.access.Snapshot, o).grants[everybody].held != 0 {
		return nil
	}
	return grants{everybody: {held: access.Execute}}.statements(m.desired.Snapshot, o, true)
}

// runBatch runs access statements in a sandbox, and proposes their changes as one command.
func (ex *Executor) runBatch(ctx context.Context, batch []statement) error {
	box := ex.newSandbox(ex.Catalog.Snapshot())
	for _, st := range batch {
		if err := ex.run(ctx, box.session, st); err != nil {
			return err
		}
	}
	if len(box.access) == 0 {
		return nil
	}
	_, err := ex.Tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_ChangeAccess{ChangeAccess: &internalv1.ChangeAccess{Changes: box.access}}})
	return err
}

// noteAccess adds the differences between the current and the desired rules to the plan.
func (m *migration) noteAccess(context.Context) error {
	if !m.access.isManaged() {
		return nil
	}
	all, creates := slices.Concat(m.sharedChanges(m.current.Snapshot, true), m.sharedChanges(m.current.Snapshot, false)), false
	for _, o := range m.access.objects {
		old, existed := m.counterpart(m.current, o)
		if !existed {
			old = object{kind: o.kind}
		}
		change := ruleChange{c: m.desired.Snapshot, o: o, have: rulesOf(m.current.Snapshot, old)}
		change.want = m.desiredRules(o, change.have)
		losses := change.losses(m.project.Keep || m.isMarked(o.accessRecord()))
		change.have.withheld = nil // they are not in effect
		if creates = creates || !existed && m.access.exact[o.key()] && o.kind != syntax.ObjectFunction; old.implicit {
			change.o = old
		}
		for _, text := range change.statements() {
			all = append(all, statementFor{change.o, text})
		}
		if losses != nil {
			c := m.note(change.o, actionAlter)
			c.losses = append(c.losses, losses...)
		}
		if m.obstacles.suspended[o.name] && o.key().space == "" && m.note(o, actionAlter).action != actionRecreate {
			c := m.note(o, actionAlter)
			c.details = append(c.details, "its policies are dropped and created again, and admit no rows in between")
		}
	}
	for _, s := range append(all, m.moves(m.current.Snapshot, true)...) {
		c := m.note(s.object, actionAlter)
		c.details, m.audited = append(c.details, s.text), append(m.audited, s.text)
	}
	if len(all) > 0 && m.current.Policy.Open() && !m.Offline {
		m.warnings = append(m.warnings, "authentication is off, so privileges and policies restrict only sessions that use SET ROLE; give a role LOGIN to turn it on")
	}
	if creates && len(m.current.State.Access.GetDefaults()) > 0 && !m.dropsProtected {
		m.warnings = append(m.warnings, "default privileges do not apply to the relations that this plan creates, because the project states their privileges")
	}
	for _, o := range m.access.objects { // that withholds the default privileges
		m.dropsProtected = m.dropsProtected || m.access.exact[o.key()] && o.kind != syntax.ObjectFunction
	}
	return nil
}

// losses describes the protection that a change removes. Unless the project has managed the object's rules before, those may exist nowhere else.
func (r ruleChange) losses(managed bool) (out []string) {
	add := func(lost bool, text string) {
		if lost {
			out = append(out, text)
		}
	}
	add(r.have.rowSecurity && !r.want.rowSecurity, "its row-level security")
	add(r.have.force && !r.want.force, "the row-level security of its owner")
	add(r.have.audit && !r.want.audit, "the audit of its reads")
	isOpened := r.o.kind == syntax.ObjectFunction && r.want.grants[everybody].held&^(r.have.grants[everybody].held|r.have.withheld[everybody].held) != 0
	add(isOpened, "the restriction of its callers")
	for _, name := range otherPolicies(r.have, r.want) {
		_, stays := r.want.policies[name]
		add(r.have.policies[name].restrictive && !r.want.policies[name].restrictive || !stays && !managed, fmt.Sprintf("its policy %q", name))
	}
	var roles []string
	for who := range r.have.grants.without(r.want.grants) {
		if !managed && who.role != r.want.owner && (who != everybody || r.o.kind != syntax.ObjectFunction) { // that is revoked only by a statement
			roles = append(roles, roleText(who.role))
		}
	}
	slices.Sort(roles)
	add(roles != nil, "the privileges of "+strings.Join(slices.Compact(roles), ", ")+" that the project does not state")
	return out
}

// auditedAs returns the entry of the audit log for an access statement. The log has the commands of clients, but not those of jobs.
func auditedAs(text string) *internalv1.Origin {
	action, rest, _ := strings.Cut(text, " ")
	if policy, ok := strings.CutPrefix(rest, "POLICY "); ok {
		action, rest = action+" POLICY", policy
	}
	const maxObject = 200
	return &internalv1.Origin{Action: action, Object: strings.ToValidUTF8(rest[:min(len(rest), maxObject)], "")}
}
