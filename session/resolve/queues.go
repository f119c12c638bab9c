package resolve

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// QueueJobs implements sql.QueueCatalog.
func (g guardedCatalog) QueueJobs(name string) (*sql.Queue, error) {
	if err := g.HasQueue(name); err != nil {
		return nil, err
	}
	def := g.Queue(name)
	q := &sql.Queue{ID: def.Id, Columns: catalogcache.SchemaOf(queues.Columns(g.Streams[ids.StreamID(def.Stream)])), Source: g.ByName[g.QueueSource(def)]}
	if q.Source == nil {
		return nil, fault.SQL(fault.Conflict, "40001", "the source of queue %q is being changed; retry", name)
	}
	var err error
	if q.Limits, err = g.nr.auth.MayListJobs(g.Snapshot, def); err != nil {
		return nil, err
	}
	if q.Limits.FiltersRows() && g.nr.AllRows {
		return nil, errFiltered(q.Source)
	}
	g.nr.auth.NoteRead(name)
	// EXPLAIN ANALYZE and CREATE TABLE AS must treat the jobs as rows of the source, although the role needs no privilege on that.
	return q, g.note(Use{Object: q.Source, Limits: q.Limits}, nil)
}

// QueueJobs implements sql.QueueCatalog.
func (d denyingCatalog) QueueJobs(name string) (*sql.Queue, error) {
	q, err := d.guardedCatalog.QueueJobs(name)
	if q != nil && q.Limits != nil {
		q.Limits.Policies = nil
	}
	return q, err
}

// ScanJobs implements pgcatalog.Queues.
func (s *frozenSource) ScanJobs(ctx context.Context, scan *plan.Op, emit func(*record.Delta) error) error {
	return s.Source.(pgcatalog.Queues).ScanJobs(ctx, scan, emit)
}

// AwaitJobs implements pgcatalog.Queues. The statement has waited before it got this source.
func (s *frozenSource) AwaitJobs(context.Context, uint64) error { return nil }

// AwaitJobs prepares the queues whose jobs a plan reads; see pgcatalog.Queues.
func (nr *Resolver) AwaitJobs(ctx context.Context, p *plan.Plan) error {
	for _, id := range pgcatalog.QueuesOf(p) {
		if err := nr.System.(pgcatalog.Queues).AwaitJobs(ctx, id); err != nil {
			return err
		}
	}
	return nil
}
