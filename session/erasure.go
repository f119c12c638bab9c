package session

import (
	"context"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// SelectAsNode implements erasure.SQL.
func (srv *Server) SelectAsNode(ctx context.Context, q *syntax.Select, id uint64, emit func(*record.Delta) error) error {
	return srv.forJob(&internalv1.Job{Object: id}).ddl.SelectCurrent(ctx, q, id, emit)
}

// DeleteKeys implements erasure.SQL.
func (srv *Server) DeleteKeys(ctx context.Context, log *streamv1.Stream, keys [][]record.Value) (ids.Tick, error) {
	return Own(srv).writer.DeleteKeys(systable.AsCluster(ctx), log, keys)
}

// Rebuild implements erasure.SQL.
func (srv *Server) Rebuild(ctx context.Context, view uint64) error {
	c := srv.catalog.Snapshot()
	o := c.Objects[ids.StreamID(view)]
	if o == nil {
		return nil // it has been dropped
	}
	return Own(srv).ddl.RebuildUnchanged(ctx, c, o)
}

// RecomputeErased implements erasure.SQL.
func (srv *Server) RecomputeErased(ctx context.Context, view uint64, streams []uint64, firstClean uint64) error {
	c := srv.catalog.Snapshot()
	if o := c.Objects[ids.StreamID(view)]; o != nil {
		return Own(srv).ddl.RecomputeErased(ctx, c, o, streams, firstClean)
	}
	return nil
}

// RestoreKeys implements governor.Recomputer.
func (srv *Server) RestoreKeys(ctx context.Context, view uint64) error {
	c := srv.catalog.Snapshot()
	if o := c.Objects[ids.StreamID(view)]; o != nil {
		return Own(srv).ddl.RestoreKeys(ctx, c, o)
	}
	return nil
}

// awaitErasures delays a client's statement until a restored cluster has deleted the rows that were erased after its backup.
func (s *Session) awaitErasures(ctx context.Context, st syntax.Statement) error {
	if !catalog.DeletesRestoredRows(s.srv.catalog.State()) || systable.IsCluster(ctx) {
		return nil
	}
	switch st.(type) {
	case *syntax.Show, *syntax.Set, *syntax.Drop:
		return nil
	}
	wait, cancel := retry.WithinDeadline(ctx, s.tx.Timeout())
	defer cancel()
	if s.srv.catalog.AwaitState(wait, func(c *catalogcache.Snapshot) bool { return !catalog.DeletesRestoredRows(c.State) }) != nil {
		return fault.New(fault.Unavailable, "the restored cluster is deleting the rows that were erased after its backup; retry, and see SHOW JOBS")
	}
	return s.reader.CatchUp(ctx)
}
