package sources

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Drop removes what the source of a dropped stream or table keeps in the other system, and its positions. before is a catalog that had the target. When a
// statement drops several tables, the caller calls Drop for each, in the order of the catalog. The error contains no secrets.
func (r *Runner) Drop(ctx context.Context, before *catalogcache.Snapshot, def *internalv1.StreamDef) error {
	// The connector removes the shared objects together with the last table, so the job has the tables that remain or are still to be removed.
	job := &Job{Key: KeyOf(def), Catalog: before, Targets: []*internalv1.StreamDef{def}}
	now := r.Applied.Current.Load()
	if remaining := Jobs(now)[job.Key]; remaining != nil {
		job.Targets = append(job.Targets, remaining.Targets...)
	}
	all := Jobs(before)[job.Key].Targets
	for _, later := range all[slices.Index(all, def)+1:] {
		if now.Streams[ids.StreamID(later.Stream.Id)] == nil {
			job.Targets = append(job.Targets, later)
		}
	}
	at, err := r.loadCheckpoint(ctx, job.Key)
	if err != nil {
		return err
	}
	opened, secrets, err := r.open(ctx, job, at, r.Log)
	if err == nil {
		if opened.capture != nil {
			err = opened.capture.Drop(ctx, 0)
		} else if d, ok := opened.source.(connect.Dropper); ok {
			err = d.Drop(ctx)
		}
		_ = opened.close() // nothing was read
	}
	if err != nil {
		err = errors.New(connect.Scrub(err.Error(), secrets))
	}
	if at.owner != 0 {
		r.forget(ctx, job)
	}
	return err
}

// forget deletes the positions of a job's first target. Rows that remain after a failure are never read again.
func (r *Runner) forget(ctx context.Context, job *Job) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clusterPatience)
	defer cancel()
	where := []systable.Condition{systable.Eq("job", job.Key)}
	if len(job.Targets) > 1 { // the other rows belong to the capture's remaining tables
		where = append(where, systable.Eq("item", targetItem(job.Targets[0].Stream.Id)))
	}
	if _, err := systable.Of[struct{}](r.Tables, internaltable.SourcePositions).Delete(ctx, where...); err != nil {
		r.Log.Warn("could not delete the positions of a dropped source", "source", job.Targets[0].Stream.Name, "error", err)
	}
}
