package views

import (
	"context"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/store"
)

// CompareReplicas compares each stage of a view, in a partition whose primary is this node, with the partition's followers. Its errors are
// those of Reader.BeginRead.
func (rt *Runtime) CompareReplicas(ctx context.Context, req *internalv1.CompareReplicasRequest) (*internalv1.CompareReplicasResponse, error) {
	p, out := ids.PartitionID(req.Partition), &internalv1.CompareReplicasResponse{}
	last, err := rt.Reader().find(ids.StreamID(req.View), p)
	if err != nil {
		return nil, err
	}
	for _, stage := range last.view.Targets {
		// A new view would otherwise have nothing to compare until its first periodic flush.
		if t := rt.all.Load().target(targetKey{last.view.ID, stage.Index, p}); t != nil && t.group != nil {
			err = t.storeFirstState(ctx)
		}
		if err == nil {
			err = rt.ship.Compare(ctx, shipping.KeyOf(stage, p), req, out)
		}
		if err != nil {
			return nil, interrupted(ctx, err)
		}
	}
	return out, nil
}

// storeFirstState flushes a target that has finished its backfill, unless it has done so since.
func (t *target) storeFirstState(ctx context.Context) error {
	if err := t.lockToRead(ctx); err != nil {
		return err
	}
	defer t.mu.Unlock()
	if t.backfilling() || t.writer.Tick() >= t.view.Created {
		return nil
	}
	return t.flush()
}

// digest implements shipping.Deps.Digest.
func (rt *Runtime) digest(ctx context.Context, snap *storage.Snapshot, k shipping.Key, req *internalv1.DigestRequest) (*internalv1.StateDigest, error) {
	if v := rt.all.Load().views[k.View]; v != nil {
		for _, stage := range v.Targets {
			if shipping.KeyOf(stage, k.Partition) == k {
				return store.Digest(ctx, shardOptions(&rt.cfg, rt.store, stage, k.Partition), snap, req)
			}
		}
	}
	return nil, fault.New(fault.NotFound, "view %d does not exist on this node", k.View)
}
