package partition

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/storage"
)

// sweepSteps bounds the steps for one replica in one retention interval.
const sweepSteps = 64

// sweepIndex sweeps the index of one replica, whatever its role. It stops after sweepSteps, so that a backlog does not delay retention.
func (rt *retainer) sweepIndex(ctx context.Context, hd *hosted) error {
	for step := 0; step < sweepSteps && ctx.Err() == nil; step++ {
		var job *replica.SweepJob
		hd.Update(func(r *replica.Replica) {
			// A backup replays the entries after its first snapshot up to a tick, and the entries that a sweep keeps may lie after that tick.
			if rt.backups.open.Load() == 0 {
				job = r.Retention().NextSweep()
			}
		})
		if job == nil {
			return nil
		}
		if err := rt.runSweep(job); err != nil {
			return hd.ReportDamage(err)
		}
		// The next step must see these deletions, and the log writer's queue has no bound of its own.
		written, wrote := make(chan struct{}), false
		hd.Update(func(r *replica.Replica) {
			if wrote = r.Retention().Swept(job); wrote {
				r.OnDurable(func() { close(written) })
			}
		})
		if !wrote {
			return nil
		}
		select {
		case <-written:
		case <-ctx.Done():
		case <-time.After(rt.interval): // the disk is full; retention must continue, because it frees space
			return nil
		}
	}
	return nil
}

func (rt *retainer) runSweep(job *replica.SweepJob) error {
	it, err := rt.store.Iter(storage.PartitionRange(job.Partition))
	if err != nil {
		return err
	}
	defer it.Close()
	lookup, err := rt.store.Iter(storage.PartitionRange(job.Partition))
	if err != nil {
		return err
	}
	defer lookup.Close()
	if err := job.Run(it, lookup); err != nil {
		return fault.Wrap(fault.KindOf(err), err, "partition %d: sweep the index", job.Partition)
	}
	return nil
}
