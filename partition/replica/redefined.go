package replica

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A writer checks rows against the columns and constraints of its snapshot's tick. Once those have changed, its batches count as conflicts, so that
// it checks them again. A job that validates the rows can therefore not miss a write from a node that it cannot reach.

// definition identifies the columns and constraints that a table's writers obey.
type definition struct {
	rows   uint64   // the view with the table's current rows
	schema uint32   // of those rows
	keys   []uint64 // its UNIQUE constraints, and the foreign keys from and to it
	since  uint64   // a Raft index that is not below that of the last change
}

// definitionsOf returns the definitions of the users' tables.
func definitionsOf(st *internalv1.ClusterState, streams map[ids.StreamID]*internalv1.StreamDef) map[ids.StreamID]*definition {
	out := map[ids.StreamID]*definition{}
	for _, v := range st.Views {
		if log := ids.StreamID(v.Table); log != 0 && v.Replaces == 0 && v.ReplacedBy == 0 && !streams[log].GetInternal() {
			out[log] = &definition{rows: v.Id, schema: v.Schema}
		}
	}
	add := func(log, key uint64) {
		if d := out[ids.StreamID(log)]; d != nil {
			d.keys = append(d.keys, key)
		}
	}
	for _, s := range st.Streams {
		for _, u := range s.Uniques {
			add(s.Stream.Id, u.Id)
		}
		for _, ref := range s.References {
			add(s.Stream.Id, ref.Id)
			add(ref.Table, ref.Id)
		}
	}
	return out
}

// NoteRedefinitions compares the catalog of a Raft index with its predecessor. A table that the predecessor lacks counts as changed. Call it
// before Replica.Apply.
func (c *Catalog) NoteRedefinitions(before *Catalog, index uint64) {
	for log, d := range c.definitions {
		d.since = index
		if was := before.definitions[log]; was != nil && was.rows == d.rows && was.schema == d.schema && slices.Equal(was.keys, d.keys) {
			d.since = was.since
		}
		c.redefinedAt = max(c.redefinedAt, d.since)
	}
}

// updateDefinitions applies the tables that were created or dropped up to a Raft index. It does not modify the map, which earlier catalogs share.
func (c *Catalog) updateDefinitions(d catalog.Diff, index uint64) {
	if !slices.ContainsFunc(slices.Concat(d.CreatedViews, d.DroppedViews), func(v *internalv1.ViewDef) bool { return v.Table != 0 }) {
		return
	}
	c.definitions = maps.Clone(c.definitions)
	for _, v := range d.DroppedViews {
		delete(c.definitions, ids.StreamID(v.Table))
	}
	for log, def := range definitionsOf(&internalv1.ClusterState{Streams: d.CreatedStreams, Views: d.CreatedViews}, c.Streams) {
		c.definitions[log], def.since, c.redefinedAt = def, index, index
	}
}

// noteRedefinedTick records, for each table that has changed, the first tick that was issued after the change.
func (ct *conflictTracker) noteRedefinedTick(t ids.Tick, index uint64) {
	if ct.definedAt >= ct.log.cat.redefinedAt || index <= ct.definedAt {
		return
	}
	if ct.definedTicks == nil {
		ct.definedTicks = map[ids.StreamID]ids.Tick{}
	}
	ForgetDropped(ct.definedTicks, ct.log.cat)
	for log, d := range ct.log.cat.definitions {
		if ct.definedAt < d.since && d.since <= index {
			ct.definedTicks[log] = t
		}
	}
	ct.definedAt = index
}
