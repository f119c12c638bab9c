package jobs

import (
	"context"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views"
)

// The nodes build indexes, recompute views and copy snapshots by themselves. The jobs for these only wait, so that SHOW JOBS can report them.

// buildChecks are the delays between the checks of a build.
var buildChecks = retry.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}

// Statistics reports the progress of views across the cluster; view 0 selects all.
type Statistics interface {
	ViewTotals(ctx context.Context, view uint64) map[uint64]*stats.ViewTotals
}

// Snapshots reports the progress of captured tables. See sources.Runner.
type Snapshots interface {
	// HasSnapshot reports whether a table has completed the snapshot of its current round.
	HasSnapshot(context.Context, *internalv1.StreamDef) (bool, error)
}

func isBuild(job *internalv1.Job) bool {
	return job.Kind == internalv1.Job_KIND_BUILD_INDEX || job.Kind == internalv1.Job_KIND_RESTART_VIEW || job.Kind == internalv1.Job_KIND_RESYNC_TABLE
}

func (r *Runner) awaitBuild(ctx context.Context, job *internalv1.Job) error {
	for backoff := buildChecks; ; {
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
		if done, err := r.built(ctx, r.Applied.Snapshot(), job); done || err != nil {
			return err
		}
	}
}

func (r *Runner) built(ctx context.Context, c *catalogcache.Snapshot, job *internalv1.Job) (bool, error) {
	if def := c.Streams[ids.StreamID(job.Object)]; def != nil {
		return r.Snapshots.HasSnapshot(ctx, def)
	}
	view := BuiltView(c, job)
	if view == nil { // the catalog ends the job
		return false, nil
	}
	v, width := r.Stats.ViewTotals(ctx, view.Id)[view.Id], c.ViewWidth(view.Id)
	switch {
	case v == nil:
		return false, nil
	case v.State == views.StateFailed:
		return false, fault.SQL(fault.Conflict, "55000", "%q has failed; SHOW VIEWS reports the cause", view.Name)
	case job.Kind == internalv1.Job_KIND_BUILD_INDEX:
		return int(v.Indexes[job.Object].GetBuilt()) >= width, nil
	}
	return v.State == "live" && int(v.Covered) >= width && v.Tick >= view.CreatedTick, nil
}

// BuiltView returns the view, or the rows of a table, that an unfinished job is waiting for. It returns nil if there is none.
func BuiltView(c *catalogcache.Snapshot, job *internalv1.Job) *internalv1.ViewDef {
	switch {
	case job.Kind == internalv1.Job_KIND_BUILD_INDEX:
		view, _ := catalog.IndexByID(c.State, job.Object)
		return view
	case job.Kind == internalv1.Job_KIND_WIDEN_TABLE || catalog.ChangesDefinition(job.Kind):
		return catalog.PendingRows(c.State, job.Object)
	}
	return c.Views[ids.StreamID(job.Object)]
}
