package ddl

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// maxErasedKeys bounds the keys of one view that an erasure computes again, because their hashes are part of one Raft entry.
const maxErasedKeys = 10_000

// RecomputeErased implements erasure.SQL.
func (ex *Executor) RecomputeErased(ctx context.Context, c *catalogcache.Snapshot, view *sql.Object, streams []uint64, firstClean uint64) error {
	r, err := newRecomputation(c, view, view.Plan.Key)
	switch {
	case err != nil:
		return err
	case len(r.Columns) == 0 || len(r.Hashes) > 0:
		return errCannotRecompute(view.Name, "it has no key, or has set keys aside")
	case r.old.Inheritance.GetContinuedTick() != 0 || len(r.old.Inheritance.GetValidity()) > 0:
		return errCannotRecompute(view.Name, "it has results of an earlier definition")
	}
	// The catalog must not reveal the erased keys. The dependents start without state, in which they may have erased values.
	r.Salt, r.Hashed, r.Hashes = rand.Uint64()|1, batch.AllColumns(len(r.Columns)), map[uint64]int64{}
	r.kind, r.ancestor, r.automatic, r.lowest = recomputeAll, firstClean, true, slices.Repeat([]int64{math.MaxInt64}, len(r.Columns))
	if err := ex.alter.reader.CatchUp(ctx); err != nil {
		return err
	}
	for _, scan := range r.Scans {
		if slices.Contains(streams, c.Whole(scan.Object)) {
			if err := ex.selectErased(ctx, r, scan); err != nil {
				return err
			}
		}
	}
	create, s, err := ex.planRecomputation(ctx, r)
	if err != nil {
		return err
	}
	return ex.proposeUnchanged(ctx, create, s)
}

// selectErased adds the keys to a recomputation that the erased records of a scan belong to.
func (ex *Executor) selectErased(ctx context.Context, r *recomputation, scan inherit.Scan) error {
	p, read := scan.Query()
	if p == nil || hasOldColumns(r.c, r.old) {
		return errCannotRecompute(r.view.Name, "the erased records alone do not identify the affected keys")
	}
	read.ErasedSince = catalog.Ancestor(r.old)
	l, err := ex.alter.reader.Snapshot(ctx, p)
	if err != nil {
		return err
	}
	return ex.alter.reader.Run(ctx, p, l, func(values *record.Delta) error {
		for i := range values.N {
			r.Hashes[r.Hash(values, i)] += values.Weight(i)
			for c := range values.Cols {
				if v := values.Cols[c].Value(i); v.Type.IsInstant() && !v.Null {
					r.lowest[c] = min(r.lowest[c], v.Int)
				}
			}
		}
		if len(r.Hashes) > maxErasedKeys {
			return errCannotRecompute(r.view.Name, "more than %d of its keys are affected", maxErasedKeys)
		}
		return nil
	})
}
