package replica

import (
	"cmp"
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
	keys   []uint64 // its UNIQUE constraints, and the foreign keys from and to it; sorted
	since  uint64   // a Raft index that is not below that of the last change
}

func (d *definition) equal(other *definition) bool {
	return other != nil && d.rows == other.rows && d.schema == other.schema && slices.Equal(d.keys, other.keys)
}

// eachKey visits the constraints that a log's definition declares, with each table that they concern. def may be nil.
func eachKey(def *internalv1.StreamDef, visit func(log, key uint64)) {
	for _, u := range def.GetUniques() {
		visit(def.Stream.Id, u.Id)
	}
	for _, ref := range def.GetReferences() {
		visit(def.Stream.Id, ref.Id)
		visit(ref.Table, ref.Id)
	}
}

// NoteRedefinitions compares the catalog of a Raft index with its predecessor. A table that the predecessor lacks counts as changed. Call it
// before Replica.Apply.
func (c *Catalog) NoteRedefinitions(before *Catalog, index uint64) {
	for log, d := range c.definitions {
		d.since = index
		if was := before.definitions[log]; d.equal(was) {
			d.since = was.since
		}
		c.redefinedAt = max(c.redefinedAt, d.since)
	}
}

// updateDefinitions applies the changes of the users' tables up to a Raft index. It modifies neither the map nor its entries, which earlier
// catalogs share.
func (c *Catalog) updateDefinitions(streams []catalog.Change[*internalv1.StreamDef], views []catalog.Change[*internalv1.ViewDef], index uint64) {
	edited := map[ids.StreamID]*definition{}
	edit := func(log uint64) *definition {
		id := ids.StreamID(log)
		if edited[id] == nil {
			was := cmp.Or(c.definitions[id], &definition{})
			edited[id] = &definition{rows: was.rows, schema: was.schema, keys: slices.Clone(was.keys), since: index}
		}
		return edited[id]
	}
	for _, s := range streams {
		eachKey(s.Old, func(log, key uint64) {
			d := edit(log)
			d.keys = slices.DeleteFunc(d.keys, func(k uint64) bool { return k == key })
		})
		eachKey(s.New, func(log, key uint64) {
			d := edit(log)
			d.keys = append(d.keys, key)
		})
	}
	for _, v := range views {
		if log := cmp.Or(v.Old, v.New).Table; log != 0 {
			if d := edit(log); v.New != nil && v.New.Replaces == 0 && v.New.ReplacedBy == 0 {
				d.rows, d.schema = v.ID, v.New.Schema
			}
		}
	}
	maps.DeleteFunc(edited, func(log ids.StreamID, d *definition) bool {
		slices.Sort(d.keys)
		return c.Streams[log] != nil && d.equal(c.definitions[log])
	})
	if len(edited) == 0 {
		return
	}
	if c.definitions = maps.Clone(c.definitions); c.definitions == nil {
		c.definitions = map[ids.StreamID]*definition{}
	}
	for log, d := range edited {
		if def := c.Streams[log]; def == nil || def.Internal || d.rows == 0 {
			delete(c.definitions, log)
		} else {
			c.definitions[log], c.redefinedAt = d, index
		}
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
	for _, l := range ct.log.cat.tableLocks {
		if ct.definedAt < l.Index && l.Index <= index {
			ct.definedTicks[ids.StreamID(l.Table)] = t
		}
	}
	ct.definedAt = index
}
