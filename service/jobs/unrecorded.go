package jobs

import (
	"context"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// During a rolling upgrade the catalog cannot record a job. The statement's node then runs the same steps and the same undo, and proposes their commands
// one at a time. If that node fails meanwhile, the repair at the end of the upgrade deals with the table.

// unrecorded is a job that exists only on the node of its statement.
type unrecorded struct {
	*Client
	job    *internalv1.Job
	plan   *internalv1.JobPlan
	origin *internalv1.Origin // for the audit log; nil once it has been proposed
}

func (c *Client) runUnrecorded(ctx context.Context, cmd *internalv1.Command, req Request) (*internalv1.CommandResult, error) {
	_, res, err := catalog.Rehearse(c.Applied.State(), req.Start.Plan)
	if err != nil {
		return nil, err
	}
	u := &unrecorded{Client: c, job: req.Start.Job, plan: req.Start.Plan, origin: cmd.Origin}
	u.job.Owner, u.job.State = cmd.By, internalv1.Job_STATE_RUNNING
	for err == nil && int(u.job.Step) < len(u.plan.Steps) {
		step := u.plan.Steps[u.job.Step]
		if req.Background && !step.Immediate {
			break
		}
		var last *internalv1.CommandResult
		if last, err = u.advance(ctx, req); err == nil && step.Immediate && last.GetNotice() != "" {
			return last, nil
		}
	}
	switch {
	case err == nil:
		res.Index = c.Applied.State().Index
		return res, nil
	case ctx.Err() != nil && u.job.Irreversible && len(u.plan.Steps[u.job.Step-1].Undo) == 0:
		return nil, fault.Wrap(fault.KindOfContext(ctx), err, "the change can no longer be undone").WithReason(ReasonContinues)
	case ctx.Err() != nil && req.Detached:
		return nil, err
	}
	if back := u.revert(); back != nil {
		return nil, fault.Wrap(fault.KindOf(err), back, "%v; the change could not be undone", err)
	}
	return nil, err
}

// advance runs one step, and returns the result of its last command.
func (u *unrecorded) advance(ctx context.Context, req Request) (last *internalv1.CommandResult, err error) {
	step := u.plan.Steps[u.job.Step]
	if req.Work != nil && int(u.job.Step) == len(u.plan.Steps)-1 {
		if err := req.Work(ctx); err != nil {
			return nil, err
		}
	}
	changes, err := u.perform(ctx, u.job, u.plan)
	if err != nil {
		return nil, err
	}
	for i, change := range changes {
		if last, err = u.apply(change); err != nil {
			if i > 0 && !step.Irreversible {
				u.job.Step++ // its undo also reverts a part of the step
			}
			return nil, err
		}
	}
	u.job.Step, u.job.Irreversible = u.job.Step+1, u.job.Irreversible || step.Irreversible
	return last, u.awaitRows(ctx)
}

// revert undoes the completed steps, whether or not the statement is still running. It has no time limit, because no other node would do it.
func (u *unrecorded) revert() error {
	ctx := u.Lifetime.Serving()
	u.job.State = internalv1.Job_STATE_UNDOING
	changes, err := u.undo(ctx, u.job, u.plan)
	if err != nil || len(changes) == 0 {
		return err
	}
	if err := u.awaitRows(ctx); err != nil {
		return err
	}
	for _, change := range changes {
		if _, err := u.apply(change); err != nil && fault.KindOf(err) != fault.NotFound {
			return err
		}
	}
	return u.awaitRows(ctx)
}

// apply proposes a command once other statements have finished rebuilding the table.
func (u *unrecorded) apply(change *internalv1.Command) (*internalv1.CommandResult, error) {
	ctx, cancel := context.WithTimeout(u.Lifetime.Serving(), u.StatementTimeout)
	defer cancel()
	change.By, change.Origin, u.origin = u.job.Owner, u.origin, nil
	return retry.Call(ctx, retry.Promptly, func(int) (*internalv1.CommandResult, bool, error) {
		res, err := u.propose(change)
		return res, fault.HasReason(err, catalog.ReasonBeingReplaced), err
	})
}

func (u *unrecorded) awaitRows(ctx context.Context) error {
	if !catalog.ChangesDefinition(u.job.Kind) {
		return nil
	}
	return u.Applied.Await(ctx, func(c *catalogcache.Snapshot) (bool, error) {
		if c.Streams[ids.StreamID(u.job.Object)] == nil {
			return false, fault.SQL(fault.NotFound, "42P01", "the relation was dropped concurrently")
		}
		return catalog.PendingRows(c.State, u.job.Object) == nil, nil
	})
}
