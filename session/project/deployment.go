package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/ddl"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// draft plans the deployment of a migration: its new and changed views, alerts and functions, and the views above those.
type draft struct {
	*migration
	before  *inventory
	wanted  map[string]object
	visited map[string]bool
	defined map[uint64]bool // the objects that the deployment has defined so far
}

func (m *migration) planDeployment(ctx context.Context) error {
	d := &draft{migration: m, before: m.inventory(), wanted: map[string]object{}, visited: map[string]bool{}, defined: map[uint64]bool{}}
	var names []string
	for _, o := range m.wanted {
		if o.isQuery() {
			d.wanted[o.name], names = o, append(names, o.name)
		}
	}
	m.prepared = d.before
	if err := m.suspendPoliciesOver(d.before, append(d.conflicting(), d.reshaped()...)); err != nil {
		return err
	}
	deployment, st := catalog.BeginDraft(d.before.State, d.conflicting())
	for _, o := range m.obsolete {
		if deployment.Leaving = append(deployment.Leaving, o.id); o.isQuery() {
			d.visited[o.name] = true
		}
	}
	for _, v := range st.Views {
		names = append(names, v.Name)
	}
	err := m.box.set(st)
	m.box.draft = deployment
	m.box.ddl().BeginDraft()
	for i := 0; i < len(names) && err == nil; i++ {
		err = d.visit(ctx, names[i])
	}
	m.box.draft = nil
	m.viewLosses = m.box.ddl().EndDraft()
	if m.box.restore(d.before.Snapshot); err == nil && len(deployment.Changes)+len(deployment.Removed) > 0 {
		if st, err = catalog.EndDraft(d.before.State, deployment, uint64(m.box.tick), m.box.by); err == nil {
			m.deployment, err = deployment, m.box.set(st)
		}
	}
	m.switched = m.box.catalog()
	return err
}

// conflicting returns the plain views and functions that cannot be replaced, and the obsolete functions that calls could prefer to a desired one.
func (d *draft) conflicting() (removed []uint64) {
	for _, old := range d.before.objects {
		o, wanted := d.wanted[old.name]
		conflicts := old.kind == syntax.ObjectPlainView && wanted && o.kind != old.kind
		if old.kind == syntax.ObjectFunction && d.managed[old.key()] {
			_, was := d.before.Function(old.name)
			_, is := d.desired.Function(old.name)
			conflicts = wanted && ddl.CheckSameShape(was, is) != nil || !wanted && len(d.desired.MadeFunctions(syntax.FunctionOf(old.name))) > 0
		}
		if conflicts {
			removed = append(removed, old.id)
		}
	}
	return removed
}

// reshaped returns the views that lose or change a column.
func (d *draft) reshaped() (views []uint64) {
	for name := range d.wanted {
		if was, is := d.before.ByName[name], d.desired.ByName[name]; was != nil && is != nil && !keepsColumns(was, is) {
			views = append(views, was.ID)
		}
	}
	return views
}

// visit plans an object after its inputs. A view outside the project is rebuilt if it reads one that is replaced.
func (d *draft) visit(ctx context.Context, name string) error {
	if d.visited[name] {
		return nil
	}
	d.visited[name] = true
	g, o := d.desired.Graph, d.wanted[name]
	if o.id == 0 {
		g, o = d.before.Graph, d.before.byKey[key{name: name}]
	}
	for _, input := range g.Inputs(o.id) {
		if err := d.visit(ctx, g.Node(input).Name); err != nil {
			return err
		}
	}
	if _, wanted := d.wanted[name]; wanted {
		return d.define(ctx, o)
	}
	input := ddl.ReplacedInput(d.box.catalog(), o.id)
	if input == "" || !o.isMaterialized() {
		return nil
	}
	d.note(o, actionRebuild, fmt.Sprintf("it is not part of the project, but reads %q", input))
	return d.sources[key{name: input}].blame(d.box.ddl().DraftRebuild(ctx, d.box.catalog().ByName[name]))
}

var errUnchanged = errors.New("the definition is unchanged")

// define adds an object of the project to the deployment, unless it is unchanged.
func (d *draft) define(ctx context.Context, o object) error {
	old, existed := d.before.byKey[o.key()]
	s, was := d.sources[o.key()], d.box.catalog()
	err := d.box.attempt(func() error {
		if err := d.run(ctx, d.box.session, statement{text: s.text, from: s}); err != nil {
			return err
		}
		return d.describe(old, o, was)
	})
	if errors.Is(err, errUnchanged) || !existed && fault.KindOf(err) == fault.NotFound { // what reads a new changelog or queue is created afterwards
		return nil
	}
	d.deployed = append(d.deployed, statement{text: s.text, from: s})
	var outputs []uint64 // the sinks and queues of the old view
	for _, n := range d.before.Graph.Readers(old.id) {
		if n.Class == depgraph.Sink || d.before.Streams[ids.StreamID(n.ID)].GetForQueue() {
			outputs = append(outputs, n.ID)
		}
	}
	if len(outputs) > 0 && o.isMaterialized() && (fault.KindOf(err) == fault.Conflict || err == nil && !keepsColumns(d.before.ByName[o.name], d.box.catalog().ByName[o.name])) {
		return d.dropFirst(o, "its columns or its key change", outputs...)
	}
	return err
}

func keepsColumns(was, is *sql.Object) bool {
	return len(is.Columns) >= len(was.Columns) && slices.EqualFunc(was.Columns, is.Columns[:len(was.Columns)], func(a, b record.Field) bool {
		return a.Name == b.Name && a.TypeName() == b.TypeName()
	})
}

// describe notes what the definition of o has just changed, or returns errUnchanged. was is the sandbox before it.
func (d *draft) describe(old, o object, was *catalogcache.Snapshot) error {
	c := d.box.catalog()
	if c == was {
		return errUnchanged
	}
	function, _ := c.Function(o.name)
	id, view := function.GetId(), c.ByName[o.name]
	if view != nil {
		id = view.ID
	}
	reason, inputChanges, err := d.reason(old, o, id)
	switch {
	case err != nil:
		return err
	case old.id == 0:
		d.note(o, actionCreate)
	case o.isMaterialized() && id == old.id:
		d.note(o, actionAlter, "its notifications change")
		return nil
	case o.isMaterialized():
		d.note(o, actionRebuild, cmp.Or(reason, inputChanges, "an object that it uses has changed since it was built"))
	case reason != "":
		d.note(o, actionAlter, reason)
	case inputChanges == "": // otherwise it is bound again, which is not worth reporting
		return errUnchanged
	}
	d.defined[id] = true
	return nil
}

// reason says how an object differs from its old version, and which of its inputs is deployed with it. Either may be empty.
func (d *draft) reason(old, o object, id uint64) (own, input string, _ error) {
	if old.id == 0 {
		return "", "", nil
	}
	c := d.box.catalog()
	for _, e := range c.Graph.From(id, depgraph.Input|depgraph.Calls) {
		if d.defined[e.Target] || e.Target > d.box.draft.Group {
			input = fmt.Sprintf("it uses %q", c.Graph.Node(e.Target).Name)
		}
	}
	was, err := definition(d.before.Snapshot, old)
	is, other := definition(c, o)
	view, former := c.ByName[o.name], d.before.ByName[o.name]
	if view != nil && !sameSQL(was, is) {
		was, err = d.before.viewDefinition(former)
	}
	switch {
	case !sameSQL(was, is):
		own = "its definition changes"
	case view != nil && !(keepsColumns(view, former) && keepsColumns(former, view)):
		own = "its columns change"
	}
	return own, input, cmp.Or(err, other)
}
