package session

import (
	"context"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// forJob returns a session with the privileges of a job's owner, because a DEFAULT may use sequences and functions.
func (srv *Server) forJob(job *internalv1.Job) *Session {
	c, who := srv.catalog.Snapshot(), access.Node
	if job.Owner != 0 {
		who = c.Policy.Acting(job.Owner).ForMaintenance()
	}
	s := New(srv, who)
	s.tx.TableLocks = nil // the holder may be waiting for the job
	if def := c.Streams[ids.StreamID(job.Object)]; def.GetTemporary() != nil {
		s.auth.TempSchema, _ = c.Split(def.Stream.Name)
	}
	return s
}

// WorkOnTable implements jobs.Tables.
func (srv *Server) WorkOnTable(ctx context.Context, job *internalv1.Job, settings map[string]string, step *internalv1.JobStep) error {
	s := srv.forJob(job)
	for name, value := range settings {
		if err := s.set(name, value); err != nil {
			return err
		}
	}
	return s.alter.WorkOnTable(s.reader.LimitMemory(ctx), job, step)
}

// RefreshChanges implements jobs.Tables.
func (srv *Server) RefreshChanges(ctx context.Context, job *internalv1.Job, changes []*internalv1.Command) error {
	return Own(srv).alter.RefreshChanges(ctx, job, changes)
}

// InspectTable implements jobs.Tables.
func (srv *Server) InspectTable(ctx context.Context, job *internalv1.Job) error {
	return srv.forJob(job).alter.InspectTable(ctx, job)
}

// MigrateTable implements jobs.Upgrades.
func (srv *Server) MigrateTable(ctx context.Context, log uint64) (*internalv1.UpgradeFinding, error) {
	c := srv.catalog.Snapshot()
	owner := c.Policy.Owner(access.Object{Class: access.Relation, Name: c.NameOf(log)})
	s := srv.forJob(&internalv1.Job{Object: log, Owner: owner})
	return s.alter.MigrateTable(s.reader.LimitMemory(ctx), log)
}

// MigrateViews implements jobs.Upgrades.
func (srv *Server) MigrateViews(ctx context.Context, upgrade *internalv1.Upgrade) ([]*internalv1.UpgradeFinding, error) {
	return Own(srv).ddl.MigrateViews(ctx, upgrade)
}
