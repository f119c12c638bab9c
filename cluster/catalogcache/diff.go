package catalogcache

import (
	"maps"
	"reflect"
	"slices"
	"sync"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
)

// diffTo returns the difference to a state, if withDiff can apply it.
func (c *Snapshot) diffTo(st *internalv1.ClusterState) (d catalog.Diff, ok bool) {
	if c == nil || c.sharedKeyName || len(c.Incomplete) > 0 || !slices.Equal(c.State.PlainViews, st.PlainViews) || !slices.Equal(c.State.Schemas, st.Schemas) ||
		!slices.Equal(c.State.Types, st.Types) || !slices.Equal(c.State.Functions, st.Functions) {
		return d, false
	}
	d, ok = catalog.DiffOf(c.State, st)
	// The text of a replaced view may name a view on which it does not depend, and which can therefore be dropped first.
	if len(d.DroppedViews) > 0 && slices.ContainsFunc(st.Views, func(v *internalv1.ViewDef) bool { return v.ReplacedBy != 0 && len(v.Reads) > 0 }) {
		return d, false
	}
	return d, ok && !slices.ContainsFunc(d.CreatedViews, func(v *internalv1.ViewDef) bool { return len(v.Reads)+len(v.Calls) > 0 })
}

// withDiff returns the snapshot of a state that differs from c's by d. It shares all other objects with c.
func (c *Snapshot) withDiff(st *internalv1.ClusterState, d catalog.Diff) (*Snapshot, error) {
	next := new(*c)
	next.State, next.Graph, next.Members, next.ByName = st, depgraph.Of(st), membersOf(st), maps.Clone(c.ByName)
	next.Relations = sync.OnceValue(func() []pgcatalog.Relation { return next.Describe(nil) })
	if !slices.Equal(c.State.Sequences, st.Sequences) {
		next.Sequences = sequencesOf(st)
	}
	if len(d.CreatedStreams)+len(d.DroppedStreams) > 0 {
		next.Streams = maps.Clone(c.Streams)
	}
	if len(d.CreatedViews)+len(d.DroppedViews) > 0 {
		next.Views, next.Objects, next.indexes, next.Keys = maps.Clone(c.Views), maps.Clone(c.Objects), maps.Clone(c.indexes), maps.Clone(c.Keys)
	}
	next.removeDropped(d) // first, because a new object may have the name of a dropped one
	for _, s := range d.CreatedStreams {
		next.addStream(s, nil)
	}
	for _, v := range d.CreatedViews {
		if err := next.addView(v, "", nil); err != nil {
			return nil, err
		}
	}
	next.setPrivileges(c)
	if invariants.Enabled {
		next.checkComplete()
	}
	return next, nil
}

func (c *Snapshot) removeDropped(d catalog.Diff) {
	for _, s := range d.DroppedStreams {
		if delete(c.Streams, ids.StreamID(s.Stream.Id)); isNamedStream(s) {
			delete(c.ByName, s.Stream.Name)
		}
	}
	for _, v := range d.DroppedViews {
		if key, ok := keyNameOf(c.Objects[ids.StreamID(v.Id)]); ok {
			delete(c.Keys, key)
		}
		for _, ix := range v.Indexes {
			delete(c.indexes, ix.Name)
		}
		delete(c.Views, ids.StreamID(v.Id))
		delete(c.Objects, ids.StreamID(v.Id))
		delete(c.ByName, v.Name)
	}
}

// checkComplete compares the snapshot with one that is derived from the whole state.
func (c *Snapshot) checkComplete() {
	want, err := derive(c.State, c, c.Time)
	same := func(a, b *sql.Object) bool {
		return a.ID == b.ID && a.Name == b.Name && a.Changelog == b.Changelog && a.Topic == b.Topic && len(a.Reads) == len(b.Reads) &&
			(a.Narrower == nil) == (b.Narrower == nil) && reflect.DeepEqual(a.References, b.References)
	}
	if err != nil || !maps.Equal(c.Streams, want.Streams) || !maps.Equal(c.Views, want.Views) || !maps.Equal(c.Keys, want.Keys) ||
		!maps.Equal(c.indexes, want.indexes) || !maps.EqualFunc(c.ByName, want.ByName, same) || !maps.EqualFunc(c.Objects, want.Objects, same) {
		invariants.Failed("the catalog at index %d differs from the one that its state gives (%v)", c.State.Index, err)
	}
}
