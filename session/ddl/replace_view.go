package ddl

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/changelog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/skew"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// planReplacement completes the command of a replacement with the old view's comments, the new plans of its dependents, and the state that each
// keeps. It rejects a replacement that a reader could not follow, and returns nil if there is no view to replace.
func (ex *Executor) planReplacement(ctx context.Context, create *internalv1.CreateView, kind changeKind) (*succession, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return nil, err
	}
	c := ex.catalog.Snapshot()
	old := c.ByName[create.Def.Name]
	if old == nil {
		return nil, nil
	}
	return ex.planGroup(ctx, create, newSuccession(kind, ex.census(ctx, c, old.ID, depgraph.InputsOf(create.Def)...)))
}

// planGroup is planReplacement with a new succession.
func (ex *Executor) planGroup(ctx context.Context, create *internalv1.CreateView, s *succession) (*succession, error) {
	return ex.planGroupIn(ctx, ex.catalog.Snapshot(), create, s) // as late as possible, because the plans contain the next free IDs
}

func (ex *Executor) planGroupIn(ctx context.Context, before *catalogcache.Snapshot, create *internalv1.CreateView, s *succession) (*succession, error) {
	o := before.ByName[create.Def.Name]
	if o == nil || o.Kind != syntax.ObjectView && o.Kind != syntax.ObjectAlert {
		if create.Rebuilds != 0 {
			return nil, fault.SQL(fault.NotFound, "42P01", "%q was dropped or renamed concurrently", create.Def.Name)
		}
		return nil, nil
	}
	old := before.Views[ids.StreamID(o.ID)]
	keepComments(old, create.Def)
	// A failed view whose definition is unchanged would fail again on the same records.
	if old.StartNow && create.Def.StartNow && s.kind != revertQuery && !(ex.sameView(before, old, create.Def) && ex.hasFailed(ctx, old)) {
		create.Def.StartTick = cmp.Or(old.StartTick, old.CreatedTick)
	}
	_, _, err := catalog.Try(before.State, createViewCommand(create))
	if fault.HasReason(err, catalog.ReasonDependents) {
		create.FirstId, err = before.State.NextObjectId, catalog.CheckReplacementColumns(before.State, old, create.Def, create.ChangesColumns)
	}
	if err == nil {
		err = s.decide(before, old, create.Def, before.State.NextObjectId, false)
	}
	if err != nil || catalog.IsPatch(create.Def) {
		return s, err
	}
	after, err := preview(before, create.Def, old.Id, before.State.NextObjectId)
	if err == nil && create.FirstId != 0 {
		after, err = ex.replanDependents(ctx, create, catalog.Dependents(before.State, old.Id), after, s)
	}
	if err == nil {
		err = ex.checkReaders(create.Def.Name, before, after)
	}
	ex.findRedefinitions(before, s)
	for i := 0; i < len(s.outcomes) && s.kind != revertQuery; i++ {
		s.warnings = append(s.warnings, inputWarnings(before, before, s.outcomes[i].old.Id)...)
	}
	if s.keepForRevert(); err == nil {
		for i, r := range create.Dependents {
			r.RevertsTo = s.outcomes[i+1].def.RevertsTo
		}
	}
	return s, err
}

// keepComments gives a replacement the comments on the old view and on its remaining columns.
func keepComments(old, def *internalv1.ViewDef) {
	def.Comments = maps.Clone(old.Comments)
	maps.DeleteFunc(def.Comments, func(column, _ string) bool {
		return column != "" && catalogcache.SchemaOf(def.Columns).Index(column) < 0
	})
}

// preview returns the catalog as it will be when def has replaced a view.
func preview(c *catalogcache.Snapshot, def *internalv1.ViewDef, old, group uint64) (*catalogcache.Snapshot, error) {
	return catalogcache.New(catalog.Preview(c.State, def, old, group), c, c.Time)
}

// replanDependents adds a new plan for each dependent to the command. c must have the new view, and the result also has the rebuilt dependents.
func (ex *Executor) replanDependents(ctx context.Context, create *internalv1.CreateView, dependents []*internalv1.ViewDef, c *catalogcache.Snapshot, s *succession) (*catalogcache.Snapshot, error) {
	for _, def := range dependents {
		if err := ctx.Err(); err != nil {
			return nil, fault.Wrap(fault.KindOfContext(ctx), err, "planning the views that depend on %q", create.Def.Name)
		}
		view := c.Objects[ids.StreamID(def.Id)]
		rebuilt, err := ex.replanWith(c, view, create.ChangesColumns, sameChoices(view))
		if err != nil {
			return nil, errBreaksDependent(create.Def.Name, view, err)
		}
		next := catalog.Rebuilt(def, rebuilt)
		if err := s.decide(c, def, next, c.State.NextObjectId, true); err != nil {
			return nil, err
		}
		rebuilt.Plan, rebuilt.Inheritance = next.Plan, next.Inheritance
		create.Dependents = append(create.Dependents, rebuilt)
		if c, err = preview(c, next, def.Id, create.FirstId); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// replan plans a materialized view or alert again, with its owner's privileges.
func (ex *Executor) replan(c *catalogcache.Snapshot, view *sql.Object) (*internalv1.RebuiltView, error) {
	return ex.replanWith(c, view, false, sameChoices(view))
}

// planChoices has what the plan of a view depends on besides its text.
type planChoices struct {
	joins *tree.JoinOptions
	split func(*plan.Plan) // splits its groupings
}

// sameChoices returns the choices with which a new plan can take over the state of a view.
func sameChoices(view *sql.Object) planChoices {
	return planChoices{compile.SameJoins(view), skew.SplitsOf(view.Plan).Apply}
}

// replanWith is replan for a view whose columns may get other types, if retype is set.
func (ex *Executor) replanWith(c *catalogcache.Snapshot, view *sql.Object, retype bool, choices planChoices) (*internalv1.RebuiltView, error) {
	p, depends, err := compile.ReplanWith(view, ex.names.AsOwner(c, view), choices.joins)
	if err != nil {
		return nil, err
	}
	choices.split(p)
	if !slices.EqualFunc(p.Output, view.Columns, func(a, b record.Field) bool { return a.Name == b.Name && (retype || a.Type == b.Type) }) {
		return nil, fault.SQL(fault.Invalid, "42P16", "its columns would change; replace or drop it first")
	}
	if view.Kind == syntax.ObjectAlert && !slices.Equal(p.Key, view.Key) {
		return nil, fault.SQL(fault.Invalid, "42P16", "the labels that identify its instances would change; drop it first")
	}
	if err := runnable(view.Name, p); err != nil {
		return nil, err
	}
	reads, err := ex.names.CheckedReads(c, view)
	if err != nil {
		return nil, err
	}
	rebuilt := &internalv1.RebuiltView{Replaces: view.ID, DependsOn: depends, CheckedReads: reads}
	if !sameTypes(p.Output, view.Columns) {
		rebuilt.Columns = catalogcache.ColumnsOf(p.Output)
	}
	rebuilt.Plan, err = plan.Marshal(p)
	return rebuilt, err
}

// errBreaksDependent keeps the SQLSTATE of err, but not its position, which is in the dependent's text.
func errBreaksDependent(name string, dependent *sql.Object, err error) error {
	state := "0A000"
	if f := (*fault.Error)(nil); errors.As(err, &f) {
		state = f.GetSQLState()
	}
	return fault.SQL(fault.KindOf(err), state, "cannot replace %q because %s %q depends on it and could not be rebuilt: %v", name, dependent.Kind, dependent.Name, err)
}

// withoutPosition removes from an error its position, which is in a stored text.
func withoutPosition(err error) error {
	if f, ok := errors.AsType[*fault.Error](err); ok {
		return fault.SQL(f.Kind, f.GetSQLState(), "%v", err)
	}
	return err
}

// checkReaders rejects a replacement that would break a plain view, a sink or the Kafka topic of a view.
func (ex *Executor) checkReaders(name string, before, after *catalogcache.Snapshot) error {
	for i, v := range after.State.PlainViews {
		if v == before.State.PlainViews[i] {
			continue
		}
		if _, _, err := compile.Replan(after.PlainView(v), ex.alter.node.Names(after)); err != nil {
			if _, _, broken := compile.Replan(before.PlainView(v), ex.alter.node.Names(before)); broken == nil {
				return errBreaksDependent(name, after.PlainView(v), err)
			}
		}
	}
	return checkKeys(name, before, after)
}

// checkKeys rejects a replacement after which a sink or the Kafka topic of a view could not identify rows.
func checkKeys(name string, before, after *catalogcache.Snapshot) error {
	for i, s := range after.State.Sinks {
		if s == before.State.Sinks[i] || s.Connector.Options["key"] != "" {
			continue
		}
		was, now := before.SinkReads(before.State.Sinks[i]), after.SinkReads(s)
		if !slices.Equal(was.Key, now.Key) || len(now.Key) == 0 && !now.Plan.IsAppendOnly() {
			return fault.SQL(fault.Conflict, "2BP01", "cannot replace %q because the key of %q would change, by which sink %q identifies rows in its target; "+
				"keep the key, or drop the sink first", name, now.Name, s.Name)
		}
	}
	for _, s := range catalog.Changes(before.State.Streams, after.State.Streams) {
		view := after.Objects[ids.StreamID(s.New.GetStream().GetTopic().GetLaneOf())]
		if view != nil && !changelog.HasLog(changelog.Source{Plan: view.Plan}) {
			return fault.SQL(fault.Conflict, "2BP01", "cannot replace %q because %q would have no key, which its Kafka topic needs for tombstones; "+
				"keep a key, or delete the topic first with kafka-topics", name, view.Name)
		}
	}
	return nil
}
