package jobs

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

var (
	// stepRetries are the delays between the attempts at a step.
	stepRetries = retry.Backoff{Min: retry.Soon, Max: 5 * time.Second}
	// inspectionRetries are the delays between the attempts of an inspection or an upgrade that needs attention. Each may read all rows.
	inspectionRetries = retry.Backoff{Min: time.Second, Max: 10 * time.Minute}
)

// execution runs the steps of one job, or its undo.
type execution struct {
	*Runner
	id    uint64
	state internalv1.Job_State

	attempt      uint32 // the attempt that this runner has claimed; 0 before its first claim
	failures     int    // consecutive failures of the current step
	failingSince time.Time
}

func (x *execution) run(ctx context.Context) {
	for ctx.Err() == nil && x.Coord.IsLeader() {
		job := catalog.FindJob(x.Applied.State(), x.id)
		if job.GetState() != x.state {
			return
		}
		err := x.advance(ctx, job)
		switch {
		case err == nil:
			x.failures = 0
		case ctx.Err() == nil:
			x.handle(ctx, job, err)
		}
	}
}

// advance does the next thing that a job needs.
func (x *execution) advance(ctx context.Context, job *internalv1.Job) error {
	reverts := job.State == internalv1.Job_STATE_UNDOING && !job.Undone // the undo abandons the pending rows
	if catalog.PendingRows(x.Applied.State(), job.Object) != nil && catalog.ChangesDefinition(job.Kind) && !reverts {
		x.swapRows(ctx, job)
		return nil
	}
	if !reverts && (job.Undone || int(job.Step) == len(job.Steps)) { // the swap has finished the job since it was read
		return retry.Pause(ctx, time.Millisecond)
	}
	if x.attempt == 0 || job.Attempt != x.attempt {
		return x.claim(ctx, job, job.Error)
	}
	plan := &internalv1.JobPlan{}
	if err := proto.Unmarshal(job.Plan, plan); err != nil {
		return fault.Wrap(fault.Corrupted, err, "the plan of job %d", job.Id)
	}
	x.beforeStep(ctx, job)
	done := update(job, internalv1.UpdateJob_ACTION_ADVANCE)
	var err error
	switch {
	case reverts:
		done.Changes, err = x.undo(ctx, job, plan)
	case job.Kind == internalv1.Job_KIND_INSPECT_TABLE:
		err = x.inspect(ctx, job)
	case job.Kind == internalv1.Job_KIND_UPGRADE:
		err = x.upgrade(ctx, job)
	case job.Kind == internalv1.Job_KIND_ERASE:
		err = x.Erasures.Perform(ctx, job)
	case job.Kind == internalv1.Job_KIND_APPLY_PROJECT:
		err = x.Projects.ApplyStep(ctx, job, plan.Project, done)
	case isBuild(job):
		err = x.awaitBuild(ctx, job)
	default:
		done.Irreversible = plan.Steps[job.Step].Irreversible
		done.Changes, err = x.perform(ctx, job, plan)
	}
	if err != nil {
		return err
	}
	return x.propose(ctx, done)
}

// claim begins an attempt, and records why the previous one has failed.
func (x *execution) claim(ctx context.Context, job *internalv1.Job, failure *internalv1.JobError) error {
	claim := update(job, internalv1.UpdateJob_ACTION_CLAIM)
	claim.Error = failure
	err := x.propose(ctx, claim)
	if err == nil {
		x.attempt = job.Attempt + 1
	}
	return err
}

// handle decides after an error whether the step is repeated or the job is undone. If that cannot be recorded, the step is repeated.
func (x *execution) handle(ctx context.Context, job *internalv1.Job, err error) {
	if x.failures++; x.failures == 1 {
		x.failingSince = time.Now()
	}
	undoing, delays := job.State == internalv1.Job_STATE_UNDOING, stepRetries
	// A job that cannot be undone, or that nobody waits for, must not fail because a node is down.
	patient := undoing || job.Irreversible || job.Token == 0 || job.Kind == internalv1.Job_KIND_APPLY_PROJECT
	again := Transient(err) && (patient || time.Since(x.failingSince) < x.StatementTimeout)
	if f, ok := errors.AsType[*fault.Error](err); ok && f.SQLState == catalog.InconsistentState {
		again, delays = true, inspectionRetries
	}
	if job.Kind == internalv1.Job_KIND_TRUNCATE_STREAM && job.Irreversible || job.Kind == internalv1.Job_KIND_ERASE { // some partitions may have lost records
		again = true
	}
	if job.Kind == internalv1.Job_KIND_UPGRADE { // only the operator may leave objects unmigrated
		again = true
	}
	var unrecorded error
	switch failure := Encode(err); {
	case !again:
		fail := update(job, internalv1.UpdateJob_ACTION_FAIL)
		if fail.Error = failure; undoing {
			fail.Error = Encode(fault.Wrap(fault.KindOf(err), err, "%s; the change could not be undone", job.Error.GetMessage()))
		}
		if unrecorded = x.propose(ctx, fail); unrecorded == nil {
			return
		}
	case fault.KindOf(err) != fault.Stale && !undoing && failure.Message != job.Error.GetMessage(): // an error that persists adds no Raft entries
		unrecorded = x.claim(ctx, job, failure)
	}
	if unrecorded != nil && ctx.Err() == nil && fault.KindOf(unrecorded) != fault.Stale {
		x.Log.Warn("cannot record the error of a job; repeating its step", "job", job.Id, "error", err, "cause", unrecorded)
	}
	_ = retry.Pause(ctx, delays.Delay(x.failures)) // the caller checks ctx
}

func (r *Runner) inspect(ctx context.Context, job *internalv1.Job) error {
	select {
	case r.inspecting <- struct{}{}:
		defer func() { <-r.inspecting }()
		return r.Tables.InspectTable(ctx, job)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *Runner) propose(ctx context.Context, u *internalv1.UpdateJob) error {
	res, err := r.Coord.Propose(ctx, command(u))
	if err != nil {
		return err
	}
	return r.Applied.Reached(ctx, res.Index)
}

// update returns a request that applies only while a job is as the caller has seen it.
func update(job *internalv1.Job, action internalv1.UpdateJob_Action) *internalv1.UpdateJob {
	return &internalv1.UpdateJob{Id: job.Id, Action: action, Attempt: job.Attempt, Step: job.Step, State: job.State}
}

func command(u *internalv1.UpdateJob) *internalv1.Command {
	return &internalv1.Command{Op: &internalv1.Command_UpdateJob{UpdateJob: u}}
}

// Cancel returns the command that cancels a job. message becomes the job's error.
func Cancel(id uint64, message string) *internalv1.Command {
	return command(&internalv1.UpdateJob{Id: id, Action: internalv1.UpdateJob_ACTION_CANCEL, Error: &internalv1.JobError{Message: message}})
}
