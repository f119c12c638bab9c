package jobs

import (
	"context"

	"google.golang.org/protobuf/proto"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Tables does the parts of a job that need SQL. See session.Server.
type Tables interface {
	// WorkOnTable waits for the writers, and runs the backfills and the checks of a step.
	WorkOnTable(ctx context.Context, job *internalv1.Job, settings map[string]string, step *internalv1.JobStep) error
	// RefreshChanges completes commands with what depends on the catalog at the time when they are proposed.
	RefreshChanges(ctx context.Context, job *internalv1.Job, changes []*internalv1.Command) error
	// InspectTable returns an error with catalog.InconsistentState if an interrupted statement has left a table half changed.
	InspectTable(ctx context.Context, job *internalv1.Job) error
}

// Streams removes the records of streams. See truncate.Truncator.
type Streams interface {
	Stream(ctx context.Context, stream uint64, ends []uint64) error
}

// Steps does the work of the steps in a plan.
type Steps struct {
	Tables  Tables
	Streams Streams
	// BeforeStep, unless it is nil, is called before each step of a recorded job, and before each wait for a table's rows.
	BeforeStep func(context.Context, *internalv1.Job)
}

func (s Steps) beforeStep(ctx context.Context, job *internalv1.Job) {
	if s.BeforeStep != nil {
		s.BeforeStep(ctx, job)
	}
}

// perform does the work of a job's current step, and returns the commands that complete it.
func (s Steps) perform(ctx context.Context, job *internalv1.Job, plan *internalv1.JobPlan) ([]*internalv1.Command, error) {
	step := plan.Steps[job.Step]
	if step.AwaitWriters || len(step.Backfills)+len(step.Checks) > 0 {
		if err := s.Tables.WorkOnTable(ctx, job, plan.Settings, step); err != nil {
			return nil, err
		}
	}
	if step.Trim != nil {
		if err := s.Streams.Stream(ctx, job.Object, step.Trim.Ends); err != nil {
			return nil, err
		}
	}
	return s.refreshed(ctx, job, step.Changes)
}

// undo returns the commands that revert the completed steps of a job.
func (s Steps) undo(ctx context.Context, job *internalv1.Job, plan *internalv1.JobPlan) ([]*internalv1.Command, error) {
	if job.Step == 0 {
		return nil, nil
	}
	return s.refreshed(ctx, job, plan.Steps[job.Step-1].Undo)
}

func (s Steps) refreshed(ctx context.Context, job *internalv1.Job, changes []*internalv1.Command) ([]*internalv1.Command, error) {
	out := make([]*internalv1.Command, len(changes))
	for i, c := range changes {
		out[i] = proto.CloneOf(c)
	}
	return out, s.Tables.RefreshChanges(ctx, job, out)
}
