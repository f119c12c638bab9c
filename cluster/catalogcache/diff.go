package catalogcache

import (
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
)

// withChanges returns the snapshot of another state. It derives the changed objects and those that refer to them, and shares all others with c.
// A change of a schema, a type, a function or a policy, or the name of a primary key that two tables have, makes it derive all objects.
func (c *Snapshot) withChanges(st *internalv1.ClusterState, clock func() time.Time) (*Snapshot, error) {
	if was := c.State; c.sharedKeyName || was.Version != st.Version || !slices.Equal(was.Schemas, st.Schemas) || !slices.Equal(was.Types, st.Types) ||
		!slices.Equal(was.Functions, st.Functions) {
		return derive(st, c, clock)
	}
	next := new(*c)
	next.State, next.Graph, next.Members = st, depgraph.Of(st), membersOf(st)
	next.Relations = sync.OnceValue(func() []pgcatalog.Relation { return next.Describe(nil) })
	if !slices.Equal(c.State.Sequences, st.Sequences) {
		next.Sequences = sequencesOf(st)
	}
	stale := next.staleSince(c.State)
	old, now := stale.in(c.State), stale.in(st)
	if slices.ContainsFunc(slices.Concat(old.plainViews, now.plainViews), func(v *internalv1.PlainViewDef) bool { return v.Policy != nil }) {
		return derive(st, c, clock)
	}
	next.ByName = maps.Clone(c.ByName)
	if len(old.streams)+len(now.streams) > 0 {
		next.Streams = maps.Clone(c.Streams)
	}
	if len(old.views)+len(now.views) > 0 {
		next.Views, next.Objects, next.indexes, next.Keys = maps.Clone(c.Views), maps.Clone(c.Objects), maps.Clone(c.indexes), maps.Clone(c.Keys)
	}
	next.derivedReads = maps.Clone(c.derivedReads)
	next.remove(old) // first, because an object may get the name of another one
	if err := next.add(now, c); err != nil {
		return nil, err
	}
	if next.sharedKeyName {
		return derive(st, c, clock)
	}
	if invariants.Enabled {
		next.checkComplete(c)
	}
	return next, nil
}

// definitions are some or all of the relations and policies of a state, in the order of their IDs.
type definitions struct {
	streams    []*internalv1.StreamDef
	views      []*internalv1.ViewDef
	plainViews []*internalv1.PlainViewDef
}

// idSet is a set of objects.
type idSet map[uint64]bool

// in returns the definitions that a state has of the objects.
func (s idSet) in(st *internalv1.ClusterState) (out definitions) {
	for _, id := range slices.Sorted(maps.Keys(s)) {
		if def := catalog.StreamByID(st, id); def != nil {
			out.streams = append(out.streams, def)
		} else if def := catalog.ViewByID(st, id); def != nil {
			out.views = append(out.views, def)
		} else if def := catalog.PlainViewByID(st, id); def != nil {
			out.plainViews = append(out.plainViews, def)
		}
	}
	return out
}

// add includes an object if a condition holds.
func (s idSet) add(id uint64, condition bool) {
	if condition && id != 0 {
		s[id] = true
	}
}

// staleSince returns the objects that have changed since an earlier state, and those that have copied anything from them or point to them.
func (c *Snapshot) staleSince(was *internalv1.ClusterState) idSet {
	stale, tables := idSet{}, false
	for _, s := range catalog.Changes(was.Streams, c.State.Streams) {
		stale[s.ID] = true
		stale.add(s.Old.GetChangelogOf(), true)
		stale.add(s.New.GetChangelogOf(), true)
		tables = tables || s.Old != nil && len(s.Old.Stream.PrimaryKey) > 0
	}
	if len(stale) > 0 { // an alias has its topic's name
		for _, s := range c.Aliases() {
			stale.add(s.Stream.Id, stale[s.Stream.Log])
		}
	}
	if tables { // the rows of a table have the constraints of its log, and the names of the tables that it refers to
		logs := maps.Clone(stale)
		for _, s := range c.referring() {
			logs.add(s.Stream.Id, slices.ContainsFunc(s.References, func(r *internalv1.ForeignKeyDef) bool { return stale[r.Table] }))
		}
		for _, v := range c.tableRows() {
			stale.add(v.Id, logs[v.Table])
		}
	}
	for _, v := range catalog.Changes(was.Views, c.State.Views) {
		stale[v.ID] = true
	}
	for _, v := range catalog.Changes(was.PlainViews, c.State.PlainViews) {
		stale[v.ID] = true
	}
	// A stale object gets a new pointer, so the objects that point to it become stale too, until none is added.
	isStale := func(f *internalv1.Former) bool { return stale[f.Object] }
	for known := 0; known < len(stale); {
		known = len(stale)
		for _, v := range c.linkedViews() {
			stale.add(v.Id, stale[v.Widening.GetFrom()] || slices.ContainsFunc(v.Reads, isStale))
		}
		for _, v := range c.State.PlainViews {
			stale.add(v.Id, v.Policy != nil && stale[depgraph.InputsOf(v)[0]] || slices.ContainsFunc(v.Reads, isStale))
		}
	}
	return stale
}

// remove deletes relations from the maps.
func (c *Snapshot) remove(defs definitions) {
	for _, s := range defs.streams {
		if delete(c.Streams, ids.StreamID(s.Stream.Id)); isNamedStream(s) {
			delete(c.ByName, s.Stream.Name)
		}
	}
	for _, v := range defs.views {
		if !Hidden(v) {
			if key, ok := keyNameOf(c.Objects[ids.StreamID(v.Id)]); ok {
				delete(c.Keys, key)
			}
			for _, ix := range v.Indexes {
				delete(c.indexes, ix.Name)
			}
			delete(c.ByName, v.Name)
		}
		delete(c.Views, ids.StreamID(v.Id))
		delete(c.Objects, ids.StreamID(v.Id))
		delete(c.derivedReads, v)
	}
	for _, v := range defs.plainViews {
		delete(c.ByName, v.Name)
	}
}

// checkComplete compares the snapshot with one that is derived from the whole state.
func (c *Snapshot) checkComplete(prev *Snapshot) {
	want, err := derive(c.State, prev, c.Time)
	same := func(a, b *sql.Object) bool {
		current := func(got, want sql.Former) bool {
			return got.Columns == want.Columns && got.Object == c.named(want.Object.ID)
		}
		return a.ID == b.ID && a.Name == b.Name && a.Text == b.Text && a.Changelog == b.Changelog && a.Topic == b.Topic && a.Unmigrated == b.Unmigrated &&
			maps.EqualFunc(a.Reads, b.Reads, current) && (a.Narrower == nil) == (b.Narrower == nil) && (a.Narrower == nil || a.Narrower == c.Objects[ids.StreamID(b.Narrower.ID)]) &&
			reflect.DeepEqual([]any{a.Columns, a.References, a.Uniques, a.Indexes}, []any{b.Columns, b.References, b.Uniques, b.Indexes})
	}
	if err != nil || !maps.Equal(c.Streams, want.Streams) || !maps.Equal(c.Views, want.Views) || !maps.Equal(c.Keys, want.Keys) ||
		!maps.Equal(c.indexes, want.indexes) || !maps.EqualFunc(c.ByName, want.ByName, same) || !maps.EqualFunc(c.Objects, want.Objects, same) {
		invariants.Failed("the catalog at index %d differs from the one that its state gives (%v)", c.State.Index, err)
	}
}
