package catalog

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// dropSet has the IDs of the objects that a command drops.
type dropSet map[uint64]bool

func (d dropSet) ids() []uint64 { return slices.Sorted(maps.Keys(d)) }

func (d dropSet) add(nodes []depgraph.Node) {
	for _, n := range nodes {
		d[n.ID] = true
	}
}

// objectsToDrop returns the objects that a DROP names, and checks their kind. missing is the SQLSTATE for an unknown name.
func objectsToDrop(st *internalv1.ClusterState, res *internalv1.CommandResult, names []string, kind internalv1.ObjectKind, missing string, ifExists bool) (dropSet, error) {
	drop := dropSet{}
	var notices []string
	for _, name := range names {
		o, ok, _ := findObject(st, name)
		switch {
		case !ok && ifExists:
			notices = append(notices, kindWord(kind)+" "+quote(OneLine(name))+" does not exist, skipping")
		case !ok:
			return nil, fault.SQL(fault.NotFound, missing, "%s %q does not exist", kindWord(kind), OneLine(name))
		case kind != internalv1.ObjectKind_OBJECT_KIND_UNSPECIFIED && o.kind != kind:
			return nil, fault.SQL(fault.Invalid, sqlWrongObjectType, "%q is %s, not %s; use DROP %s",
				name, aKind(o.kind), aKind(kind), strings.ToUpper(kindWord(o.kind)))
		default:
			drop[o.id] = true
		}
	}
	setNotices(res, notices)
	return drop, nil
}

func dropObjects(w *workingState, cmd header, res *internalv1.CommandResult, d *internalv1.DropObjects) error {
	missing := sqlUndefined
	if d.Kind == kindFunction {
		missing = sqlNoFunction
	}
	named, err := objectsToDrop(w.st, res, d.Names, d.Kind, missing, d.IfExists)
	if err != nil || len(named) == 0 {
		return err
	}
	g, drop := depgraph.Of(w.st), dropSet{}
	drop.add(g.Belongings(depgraph.Part, named.ids()...))
	for _, id := range replacedViews(w.st, cmd, g) { // a replaced view is invisible, so it must not block the DROP
		if slices.ContainsFunc(g.Inputs(id), func(input uint64) bool { return drop[input] }) {
			drop[id] = true
		}
	}
	if addQueueStreams(w.st, drop); d.Cascade {
		for more := true; more; more = addQueueStreams(w.st, drop) {
			drop.add(g.Affected(depgraph.Input, drop.ids()...))
		}
	} else if err := checkNoDependents(g, drop); err != nil {
		return err
	}
	// List dependents first. They have higher IDs than their inputs, except for replaced plain views. Owned sequences are listed last.
	for _, id := range slices.Backward(drop.ids()) {
		if n := g.Node(id); n.IsRelation() && (n.Class != depgraph.Sequence || named[id]) {
			res.Dropped = append(res.Dropped, n.Name)
		}
	}
	eachObject(w.st, func(o object) {
		if drop[o.id] {
			releaseName(w, o)
		}
	})
	addHiddenViews(w.st, cmd, g, drop)
	return removeObjects(w, cmd, res, g, drop, d.Cascade)
}

// replacedViews lists the replaced views, each after those that it reads.
func replacedViews(st *internalv1.ClusterState, cmd header, g *depgraph.Graph) (out []uint64) {
	for _, v := range st.Views {
		if v.ReplacedBy != 0 {
			out = append(out, v.Id)
		}
	}
	if !cmd.has(replacedViewsInInputOrder) {
		return out
	}
	return slices.DeleteFunc(g.InputsFirst(out), func(id uint64) bool { return g.Node(id).ReplacedBy == 0 })
}

// checkNoDependents rejects a DROP whose objects are inputs of others.
func checkNoDependents(g *depgraph.Graph, drop dropSet) error {
	for _, id := range drop.ids() {
		users := describe(slices.DeleteFunc(g.Readers(id), func(n depgraph.Node) bool { return drop[n.ID] }))
		if len(users) == 0 {
			continue
		}
		verb := "depends"
		if len(users) > 1 {
			verb = "depend"
		}
		return fault.SQL(fault.Conflict, sqlDependents, "cannot drop %v because %s %s on it; drop that first, or use CASCADE",
			g.Node(id), strings.Join(users, ", "), verb).WithReason(ReasonDependents)
	}
	return nil
}

// addHiddenViews adds to drop the hidden versions of its views, and the hidden views that lose an input. A replacement group that loses a member whose old
// view stays could no longer switch as a whole, so it is dropped too.
func addHiddenViews(st *internalv1.ClusterState, cmd header, g *depgraph.Graph, drop dropSet) {
	if !cmd.has(replacementGroups) {
		drop.add(g.Dependents(depgraph.Version, drop.ids()...))
		drop.add(g.Belongings(depgraph.Part, drop.ids()...))
		return
	}
	for had := 0; had < len(drop); {
		had = len(drop)
		drop.add(g.Belongings(depgraph.Owns, drop.ids()...))
		drop.add(slices.DeleteFunc(g.Dependents(depgraph.Input, drop.ids()...), func(n depgraph.Node) bool { return !n.Hidden() }))
		for _, v := range st.Views {
			if group := v.ReplacementGroup; group != 0 && (drop[group] || drop[v.Id] && !drop[v.Replaces]) {
				drop[v.Id], drop[group] = true, true
			}
		}
	}
}

// removeObjects deletes objects from the state, with their privileges. Foreign keys and defaults that refer to them require cascade. Columns and
// constraints that need a type or a function always make it fail.
func removeObjects(w *workingState, cmd header, res *internalv1.CommandResult, g *depgraph.Graph, drop dropSet, cascade bool) error {
	if err := dropReferencesTo(w, g, drop, cascade); err != nil {
		return err
	}
	w.st.Streams = exceptByID(w.st.Streams, drop, streamID)
	w.st.Views, w.st.PlainViews = except(w.st.Views, drop), except(w.st.PlainViews, drop)
	w.st.Sinks, w.st.Silences, w.st.Queues = except(w.st.Sinks, drop), except(w.st.Silences, drop), except(w.st.Queues, drop)
	for _, id := range drop.ids() {
		if n := g.Node(id); n.IsRelation() {
			w.privileges.disown(access.Relation, n.Name)
		}
	}
	w.changed = true
	return cmp.Or(removeSequences(w, cmd, res, drop, 0, cascade), removeTypes(w, res, drop), removeFunctions(w, drop))
}

// except returns a copy of a list without the dropped definitions.
func except[T interface{ GetId() uint64 }](defs []T, drop dropSet) []T {
	return exceptByID(defs, drop, T.GetId)
}

func exceptByID[T any](defs []T, drop dropSet, idOf func(T) uint64) []T {
	defs = slices.Clone(defs)
	for id := range drop {
		if at := indexByID(defs, id, idOf); at >= 0 {
			defs = slices.Delete(defs, at, at+1)
		}
	}
	return defs
}
