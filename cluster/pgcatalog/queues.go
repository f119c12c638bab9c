package pgcatalog

import (
	"context"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Queues is a Source that lists the jobs of queues.
type Queues interface {
	// AwaitJobs waits until a queue on a view or table has the changes that a query of that relation would see.
	AwaitJobs(ctx context.Context, queue uint64) error
	// ScanJobs passes the rows of a scan of queue_jobs to emit, in pages. The planner has checked the privileges.
	ScanJobs(ctx context.Context, scan *plan.Op, emit func(*record.Delta) error) error
}

// FeedJobs is Feed for the scans of queue_jobs. push receives the index of the scan.
func (c *Catalog) FeedJobs(ctx context.Context, s *plan.Stage, push func(op int, rows *record.Delta) error) error {
	for i := range s.Ops {
		if op := &s.Ops[i]; scansJobs(op) {
			if err := c.src.(Queues).ScanJobs(ctx, op, func(d *record.Delta) error { return push(i, d) }); err != nil {
				return err
			}
		}
	}
	return nil
}

func scansJobs(op *plan.Op) bool {
	return op.Scan != nil && op.Scan.Kind == plan.ScanSystem && op.Scan.Object != 0
}

// QueuesOf returns the queues whose jobs a plan reads. Unlike the other rows of a Catalog, those may not fit into memory.
func QueuesOf(p *plan.Plan) (ids []uint64) {
	for _, s := range p.Stages {
		for i := range s.Ops {
			if scansJobs(&s.Ops[i]) {
				ids = append(ids, s.Ops[i].Scan.Object)
			}
		}
	}
	return ids
}
