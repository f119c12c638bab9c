package erasure

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

// deleteRestored deletes the rows of a restored table that were erased after its backup, and hides their versions. Their offsets may differ from
// those that the statement found, because compaction moves rows.
func (j *job) deleteRestored(ctx context.Context) error {
	def := j.c.Streams[ids.StreamID(j.e.Log)]
	if def == nil {
		return nil
	}
	keys := map[keyHash]bool{}
	for key := range slices.Chunk(j.e.Keys, len(keyHash{})) {
		keys[keyHash(key)] = true
	}
	if err := j.appendTombstones(ctx, def, keys); err != nil {
		return err
	}
	// A foreign key without an action may be violated now: the original cluster had deleted or changed its rows after the backup.
	inspect := &internalv1.UpdateErasure{}
	for _, table := range j.c.Graph.Affected(depgraph.ForeignKey, j.e.Log) {
		if table.ID != j.e.Log || refersToItself(j.c, table.ID) {
			inspect.Inspect = append(inspect.Inspect, table.ID)
		}
	}
	err := j.update(ctx, inspect)
	if err == nil {
		err = j.hideVersions(ctx, def, keys)
	}
	if err != nil && fault.KindOf(err) == fault.TooLarge { // repeating the step would not help, and queries wait for it
		return j.report(ctx, remains(placeHistory, def.Stream.Name, "the restored rows are deleted, but have too many versions; run the statement again in parts"))
	}
	return err
}

func (j *job) hideVersions(ctx context.Context, def *internalv1.StreamDef, keys map[keyHash]bool) error {
	h := newHistory(def, def.Stream.PrimaryKey, j.e.Id)
	h.want(keys)
	deleted, err := uint64(0), h.load(ctx, j.Service)
	for _, versions := range h.keys {
		reused := slices.ContainsFunc(versions, func(v version) bool { return uint64(v.order) > j.e.Tick && !v.deletes })
		for _, v := range versions {
			if !reused || uint64(v.order) <= j.e.Tick {
				deleted, err = max(deleted, uint64(v.order)), cmp.Or(err, h.found.add(v.position))
			}
		}
	}
	if err == nil && deleted > j.e.Tick { // the attempt that appended the tombstones may have ended before it recorded their tick
		err = j.update(ctx, &internalv1.UpdateErasure{DeletedTick: deleted})
	}
	if err := cmp.Or(err, h.addAborted(ctx, j.Service, keys)); err != nil {
		return err
	}
	return j.hide(ctx, def.Stream.Id, &h.found)
}

// appendTombstones bypasses DELETE, which a foreign key could refuse. It spares the keys that have a row which the erasing cluster never saw.
func (j *job) appendTombstones(ctx context.Context, def *internalv1.StreamDef, keys map[keyHash]bool) error {
	keys = maps.Clone(keys)
	later, err := j.newSearch(def.Stream, fmt.Sprintf("%s > %d AND NOT %s", plan.ColTick, j.e.Tick, plan.ColDeleted))
	if err != nil {
		return err
	}
	err = later.each(ctx, def.Stream.PrimaryKey, func(_ position, key []record.Value) error {
		delete(keys, hashKey(j.e.Id, key))
		return nil
	})
	current, invalid := j.newSearch(def.Stream, "true")
	if err := cmp.Or(err, invalid); err != nil {
		return err
	}
	var tombstones [][]record.Value
	err = current.rows(ctx, def.Stream.PrimaryKey, func(key []record.Value) error {
		if keys[hashKey(j.e.Id, key)] {
			key = slices.Clone(key)
			for i := range key {
				key[i].Bytes = bytes.Clone(key[i].Bytes)
			}
			tombstones = append(tombstones, key)
		}
		return nil
	})
	if err != nil || len(tombstones) == 0 {
		return err
	}
	tick, err := j.SQL.DeleteKeys(ctx, def.Stream, tombstones)
	if err != nil {
		return err
	}
	return j.update(ctx, &internalv1.UpdateErasure{DeletedTick: uint64(tick)})
}
