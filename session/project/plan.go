package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/ddl"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// The actions of a plan.
const (
	actionCreate   = "create"
	actionAlter    = "alter"
	actionRebuild  = "rebuild"  // a new version is built beside the old one
	actionRecreate = "recreate" // the object is dropped, and then created
	actionDrop     = "drop"
	actionRename   = "rename"
	ActionDiffers  = "differs" // applying the project does not remove the difference
)

// change is what a plan does to one object.
type change struct {
	object
	action          string
	details, losses []string
	input           *size // that its new rows are computed from
}

// migration is the way from the current catalog to the desired one. It is planned by running it in a sandbox.
type migration struct {
	*comparison
	obstacles *obstacles
	box       *Sandbox
	prepared  *inventory             // the sandbox before the deployment
	switched  *catalogcache.Snapshot // the sandbox after the deployment; nil before
	listed    *inventory             // see the method inventory

	prepare    []statement
	protect    []statement            // the changes of access before the deployment; finish repeats them
	deployment *internalv1.Deployment // nil if no view or function changes
	deployed   []statement            // the same changes, for running them one by one
	viewLosses map[string][]ddl.Loss  // what the deployment discards, by the name of the view
	finish     []statement
	dropsFrom  []uint64 // the objects that are dropped, or lose or change a column

	dropsEarly     bool // prepare drops an object, a column or a constraint
	dropsProtected bool // see internalv1.Project
	differences    []*change
	warnings       []string
	audited        []string // the access statements

	changes []*change
	changed map[key]*change
}

// obstacles is what earlier attempts at a plan have learned.
type obstacles struct {
	dropFirst    map[key]string  // why an object must be dropped before anything else
	earlyColumns map[string]bool // the relations whose columns cannot wait to be dropped until the new views are in use
	suspended    map[string]bool // the relations whose policies must be dropped before anything else
}

// obstacle is an error after which planning starts again, because obstacles has grown.
type obstacle struct{}

func (*obstacle) Error() string { return "the project must be planned again" }

// plan waits for the jobs that change definitions, whose intermediate states mean nothing to a project, and then plans it.
func (ex *Executor) plan(ctx context.Context, project *internalv1.Project) (*migration, error) {
	x, err := ex.compareWhenStable(ctx, project)
	if err != nil {
		return nil, err
	}
	for known := (&obstacles{dropFirst: map[key]string{}, earlyColumns: map[string]bool{}, suspended: map[string]bool{}}); ; {
		m := &migration{comparison: x, obstacles: known, box: ex.newSandbox(x.current.Snapshot), changed: map[key]*change{}}
		m.box.ddl().UseCensus(m.census)
		err := m.plan(ctx)
		if _, again := errors.AsType[*obstacle](err); !again {
			return m, err
		}
	}
}

func (ex *Executor) compareWhenStable(ctx context.Context, project *internalv1.Project) (*comparison, error) {
	wait, cancel := retry.WithinDeadline(ctx, ex.Tx.Timeout())
	defer cancel()
	for {
		x, err := ex.compare(ctx, project, ex.Catalog.Snapshot())
		if err != nil {
			return nil, err
		}
		job := x.interferingJob()
		if job == nil {
			return x, nil
		}
		if ex.Catalog.AwaitState(wait, func(c *catalogcache.Snapshot) bool {
			return !slices.ContainsFunc(c.State.Jobs, func(j *internalv1.Job) bool { return j.Id == job.Id })
		}) != nil {
			return nil, fault.SQL(fault.Conflict, "55006", "%q is being changed by job %d; try again when that has finished (see SHOW JOBS)", job.Name, job.Id).
				WithReason(catalog.ReasonBeingReplaced)
		}
	}
}

func (x *comparison) interferingJob() *internalv1.Job {
	for _, job := range x.current.State.Jobs {
		if x.managed[key{name: job.Name}] && (catalog.CheckUnchanging(x.current.State, job.Object) != nil || x.current.Graph.Node(job.Object).Replaces != 0) {
			return job
		}
	}
	return nil
}

func (m *migration) plan(ctx context.Context) error {
	for _, phase := range []func(context.Context) error{
		m.forgetReplaced, m.planRoles, m.dropSuspendedPolicies, m.dropObstacles, m.planPreparation, m.planDeployment, m.planEarlyAccess, m.forgetReplaced,
		m.planSwitchedAccess, m.planFinish, m.planLastAccess, m.assess, m.noteAccess, m.noteRenames, m.compareOrder,
	} {
		if err := phase(ctx); err != nil {
			return err
		}
	}
	return nil
}

// replacedViews returns the hidden former versions of views, each before those that it reads.
func replacedViews(c *catalogcache.Snapshot) (out []uint64) {
	for _, v := range c.State.Views {
		if v.ReplacedBy != 0 && v.Table == 0 {
			out = append(out, v.Id)
		}
	}
	out = slices.DeleteFunc(c.Graph.InputsFirst(out), func(id uint64) bool { return !slices.Contains(out, id) })
	slices.Reverse(out)
	return out
}

// forgetReplaced drops the replaced views from the sandbox, as the job does when they are in its way.
func (m *migration) forgetReplaced(ctx context.Context) error {
	for _, id := range replacedViews(m.box.catalog()) {
		if _, err := m.box.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_DropReplaced{DropReplaced: &internalv1.DropReplaced{Id: id}}}); err != nil {
			return err
		}
	}
	return nil
}

// add runs statements about an object in the sandbox, and adds them to the current phase if all succeed.
func (m *migration) add(ctx context.Context, o object, texts ...string) error {
	var added []statement
	err := m.box.attempt(func() (err error) {
		for i := 0; i < len(texts) && err == nil; i++ {
			added = append(added, statement{text: texts[i], from: m.sources[o.key()]})
			err = m.run(ctx, m.box.session, added[i])
		}
		return err
	})
	switch {
	case err != nil:
	case m.switched == nil:
		m.prepare = append(m.prepare, added...)
		m.dropsEarly = m.dropsEarly || slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, "DROP ") })
	default:
		m.finish = append(m.finish, added...)
	}
	return err
}

// note records an action on an object. The first action stays, except that creating a dropped object recreates it.
func (m *migration) note(o object, action string, details ...string) *change {
	c := m.changed[o.key()]
	switch {
	case c == nil:
		c = &change{object: o, action: action}
		m.changes, m.changed[o.key()] = append(m.changes, c), c
	case c.action == actionDrop && action == actionCreate:
		c.object, c.action = o, actionRecreate
	}
	if c.action == action {
		c.details = append(c.details, details...)
	}
	return c
}

// all runs a function for some objects, in an order in which it succeeds.
func (m *migration) all(ctx context.Context, objects []object, run func(context.Context, object) error) error {
	_, errs := inRounds(ctx, objects, func(o object) error { return run(ctx, o) })
	return cmp.Or(errs...)
}

// planPreparation creates and alters what the new views may need. It drops only obstacles.
func (m *migration) planPreparation(ctx context.Context) error {
	early, have := m.calledByTables(), inventoryOf(m.box.catalog())
	var objects []object
	for _, o := range m.wanted {
		if old, ok := have.byKey[o.key()]; ok && old.kind != o.kind && (old.kind != syntax.ObjectPlainView || !o.isMaterialized()) {
			return m.dropFirst(o, "it is "+old.kind.One()+" now", old.id)
		}
		if early[o.id] || m.isPrepared(o, have) {
			objects = append(objects, o)
		}
	}
	if err := m.all(ctx, objects, func(ctx context.Context, o object) error { return m.reconcile(ctx, o, have) }); err != nil {
		return err
	}
	if err := m.all(ctx, objects, m.addForeignKeys); err != nil {
		return err
	}
	return m.planSeeds(ctx)
}

func (m *migration) isPrepared(o object, have *inventory) bool {
	switch o.kind {
	case syntax.ObjectQueue: // a view may read its dead letters
		_, exists := have.byKey[o.key()]
		source := m.desired.byKey[key{name: m.desired.QueueSource(m.desired.Queue(o.name))}]
		return !exists && source.hasLog() && !source.implicit
	case syntax.ObjectIndex: // a foreign key may need it
		return m.desired.ByName[o.on].Kind == syntax.ObjectTable
	case syntax.ObjectSink, syntax.ObjectDashboard, objectRules:
		return false
	}
	return !o.isQuery() && !o.implicit
}

// calledByTables returns the IDs of the desired functions that columns and constraints call.
func (m *migration) calledByTables() map[uint64]bool {
	var logs []uint64
	for _, s := range m.desired.State.Streams {
		logs = append(logs, s.Stream.Id)
	}
	out := map[uint64]bool{}
	for _, n := range m.desired.Graph.Required(depgraph.Calls, logs...) {
		out[n.ID] = n.Class == depgraph.Function
	}
	return out
}

// planSeeds runs the INSERT statements of the relations that have never had a record, in one transaction.
func (m *migration) planSeeds(ctx context.Context) error {
	var inserts []statement
	for _, o := range m.wanted {
		if !o.hasLog() || o.implicit || len(m.seeds[o.name]) == 0 {
			continue
		}
		if log := m.box.catalog().LogOf(m.box.catalog().ByName[o.name].Stream).Id; log < m.current.State.NextObjectId {
			ends, _, err := m.Logs.Ends(ctx, log)
			if err != nil {
				return err
			}
			if slices.Max(ends) > 0 {
				if was, ok := m.adoptionOf(o); ok && was.seeds() != m.seedDigest(o) {
					m.warnings = append(m.warnings, fmt.Sprintf("the initial rows of %v have changed, but it has had rows, which stay as they are; change them with millrace sql", o))
				}
				continue
			}
		}
		for _, s := range m.seeds[o.name] {
			if order := m.otherOrder(o); order != "" && s.parsed.(*syntax.Insert).Columns == nil {
				return s.blame(fault.SQL(fault.Invalid, "42P16", "the columns of %v have another order in the cluster (%s); list the columns in INSERT", o, order))
			}
			inserts = append(inserts, statement{text: s.text, from: s})
		}
		m.note(o, actionAlter, "insert the initial rows")
	}
	if len(inserts) > 0 {
		m.prepare = slices.Concat(m.prepare, []statement{{text: "BEGIN"}}, inserts, []statement{{text: "COMMIT"}})
	}
	return nil
}

// planFinish drops what the project lacks, and does what needs the new views.
func (m *migration) planFinish(ctx context.Context) error {
	obsolete := slices.Clone(m.obsolete)
	slices.Reverse(obsolete)
	// Some can be dropped only when a sink or a column no longer needs them.
	obsolete, _ = inRounds(ctx, obsolete, func(o object) error { return m.drop(ctx, o) })
	if err := m.forgetReplaced(ctx); err != nil {
		return err
	}
	have := inventoryOf(m.box.catalog())
	err := m.all(ctx, m.wanted, func(ctx context.Context, o object) error {
		if _, deployed := have.byKey[o.key()]; deployed && o.isQuery() {
			return nil
		}
		return m.reconcile(ctx, o, have)
	})
	if err == nil {
		err = m.all(ctx, m.wanted, m.setAttributes)
	}
	if err == nil { // a relation that loses a column keeps its old policies until the end
		var remaining []uint64
		for _, o := range obsolete {
			remaining = append(remaining, o.id)
		}
		err = m.suspendPoliciesOver(m.inventory(), remaining)
	}
	if err == nil {
		err = m.all(ctx, obsolete, m.drop)
	}
	return err
}

// write returns the changes as the result of a statement.
func (m *migration) write(out result.Output) error {
	for _, text := range m.warnings {
		if err := out.Notice("01000", text); err != nil {
			return err
		}
	}
	t := result.NewTable(planFields...)
	for _, c := range slices.Concat(m.changes, m.differences) {
		var rows, bytes any
		if c.input != nil {
			rows, bytes = int64(c.input.rows), int64(c.input.bytes)
		}
		t.Add(c.action, string(c.kind), c.name, result.OrNull(strings.Join(c.details, "; ")), rows, bytes, result.OrNull(strings.Join(c.losses, "; ")),
			result.OrNull(m.sources[c.key()].place()))
	}
	return t.Write(out)
}
