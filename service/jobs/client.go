package jobs

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// ReasonContinues is the reason of a statement's error if its job has not finished yet.
const ReasonContinues = "JOB_CONTINUES"

// Lifetime ties work to the lifetime of the node.
type Lifetime interface {
	// Serving returns a context that ends when the node stops accepting requests.
	Serving() context.Context
	// Go starts a goroutine that the node waits for when it stops.
	Go(func())
}

// Client starts the jobs of this node's statements.
type Client struct {
	Steps    // for the jobs that cannot be recorded yet
	Applied  *catalogcache.Applied
	Coord    Coordinator
	Lifetime Lifetime
	Process  *internalv1.Session // this process of the node
	// StatementTimeout is how long a canceled statement waits for its job to end.
	StatementTimeout time.Duration
}

// Request is a job that a statement wants to run.
type Request struct {
	Start *internalv1.StartJob
	// Work, unless it is nil, is the work of the last step, which needs the statement's session. The job is undone if this process ends first.
	Work func(context.Context) error
	// Detached lets the job continue when the statement is canceled.
	Detached bool
	// Background returns as soon as the job has started.
	Background bool
}

// Run starts a job and waits until it has ended. cmd carries the role and the origin of the statement. The result has the notices of the job's
// changes, and an index that includes them.
//
// When ctx ends, Run cancels the job and waits for the undo. It succeeds nevertheless if the job was past its point of no return and ends soon.
// Errors: those of the job; ReasonContinues if the job has not ended.
func (c *Client) Run(ctx context.Context, cmd *internalv1.Command, req Request) (*internalv1.CommandResult, error) {
	if err := ctx.Err(); err != nil {
		return nil, fault.Wrap(fault.KindOfContext(ctx), err, "the statement was canceled")
	}
	if req.Start.Job.Token = rand.Uint64() | 1; req.Work != nil {
		req.Start.Job.Session = c.Process
	}
	// The proposal must not be interrupted, or the statement could not cancel a job that has started after all.
	res, err := c.propose(cmd)
	if err != nil {
		if Transient(err) && !fault.HasReason(err, catalog.ReasonBeingReplaced) && !req.Detached {
			c.cancelInBackground(req.Start.Job.Token, errCanceled)
		}
		return nil, err
	}
	if res.ObjectId == 0 || req.Background { // no job is needed if IF NOT EXISTS applies
		return res, nil
	}
	var failure error
	if req.Work != nil {
		failure = c.work(ctx, res.ObjectId, req.Work)
	}
	job, err := c.await(ctx, res.ObjectId, req)
	switch {
	case err != nil:
		return nil, err
	case job.State == internalv1.Job_STATE_FAILED && failure != nil:
		return nil, failure // it has the position in the statement's text
	case job.State != internalv1.Job_STATE_SUCCEEDED:
		return nil, Decode(job.Error)
	}
	res.Index = c.Applied.State().Index
	return res, nil
}

var errCanceled = fault.New(fault.Canceled, "the statement was canceled")

// propose commits a command whether or not its statement is still running.
func (c *Client) propose(cmd *internalv1.Command) (*internalv1.CommandResult, error) {
	ctx, cancel := context.WithTimeout(c.Lifetime.Serving(), c.StatementTimeout)
	defer cancel()
	res, err := c.Coord.Propose(ctx, cmd)
	if err != nil {
		return nil, err
	}
	return res, c.Applied.Reached(ctx, res.Index)
}

// work runs the step that needs the session, and reports its outcome to the catalog.
func (c *Client) work(ctx context.Context, id uint64, work func(context.Context) error) error {
	job := catalog.FindJob(c.Applied.State(), id)
	if job == nil || !catalog.RunsInSession(job) {
		return nil
	}
	working, stop := context.WithCancel(ctx)
	watched := make(chan struct{})
	go func() { // CANCEL JOB and DROP interrupt the work
		defer close(watched)
		defer stop()
		_ = c.Applied.AwaitState(working, func(s *catalogcache.Snapshot) bool { return catalog.FindJob(s.State, id).GetState() != job.State }) // it only fails when the work has ended
	}()
	c.beforeStep(working, job)
	err := working.Err()
	if err == nil {
		err = work(working)
	}
	interrupted := working.Err() != nil
	stop()
	<-watched
	if err != nil && interrupted {
		return nil // the job has turned back, or await cancels it
	}
	done := update(job, internalv1.UpdateJob_ACTION_ADVANCE)
	if err != nil {
		done.Action, done.Error = internalv1.UpdateJob_ACTION_FAIL, Encode(err)
	}
	if _, unrecorded := c.propose(command(done)); unrecorded != nil {
		c.cancelInBackground(job.Token, unrecorded)
	}
	return err
}

// await returns a job once it has ended.
func (c *Client) await(ctx context.Context, id uint64, req Request) (job *internalv1.Job, _ error) {
	// Only a user can release records that are in use, so the statement reports that obstacle.
	blocked := func() bool { return job.GetIrreversible() && job.Error.GetReason() == replica.ReasonInUse }
	ended := func(s *catalogcache.Snapshot) (bool, error) {
		job = catalog.FindJob(s.State, id)
		return job == nil || catalog.IsFinished(job) || blocked(), nil
	}
	if c.Applied.Await(ctx, ended) != nil && !req.Detached {
		c.cancelInBackground(req.Start.Job.Token, errCanceled)
		limit := c.StatementTimeout
		if job.Kind == internalv1.Job_KIND_TRUNCATE_STREAM { // it may be waiting for a transaction of the same client
			limit = time.Second
		}
		wait, cancel := context.WithTimeout(c.Lifetime.Serving(), limit)
		defer cancel()
		_ = c.Applied.Await(wait, ended) // the job's state says what has happened
	}
	switch {
	case job == nil:
		return nil, fault.New(fault.Unavailable, "job %d has ended, but its outcome is no longer recorded; check the relation", id).WithReason("OUTCOME_UNKNOWN")
	case catalog.IsFinished(job):
		return job, nil
	case blocked():
		cause := Decode(job.Error)
		cause.Message += "; the job continues in the background (see SHOW JOBS)"
		return nil, cause
	case job.State == internalv1.Job_STATE_UNDOING:
		return nil, fault.New(fault.Canceled, "job %d is still being undone (see SHOW JOBS)", id).WithReason(ReasonContinues)
	}
	kind := fault.Canceled
	if c.Lifetime.Serving().Err() != nil {
		kind = fault.Unavailable
	}
	return nil, fault.New(kind, "job %d continues in the background (see SHOW JOBS)", id).WithReason(ReasonContinues)
}

// cancelInBackground cancels the job with a token, if it exists. It keeps trying while the cluster has no leader.
func (c *Client) cancelInBackground(token uint64, why error) {
	ctx := c.Lifetime.Serving()
	if ctx.Err() != nil {
		return // the leader finishes or undoes the job
	}
	c.Lifetime.Go(func() {
		// Any other error means that the job can no longer be canceled.
		_ = retry.Do(ctx, stepRetries.Delay, func(int) (bool, error) {
			if err := c.Applied.Sync(ctx); err != nil {
				return true, err
			}
			for _, job := range c.Applied.State().Jobs {
				if job.Token == token {
					_, err := c.propose(Cancel(job.Id, why.Error()))
					return Transient(err), err
				}
			}
			return false, nil
		})
	})
}
