package jobs

import (
	"context"
	"log/slog"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// leaderCheck is how often a node with unfinished jobs checks whether it has gained or lost the leadership.
const leaderCheck = 200 * time.Millisecond

// Coordinator proposes changes of the catalog.
type Coordinator interface {
	IsLeader() bool
	Propose(context.Context, *internalv1.Command) (*internalv1.CommandResult, error)
}

// Views completes the replacement of views and of the rows of tables. See replacer.Replacer. Its methods return when they are done or ctx ends.
type Views interface {
	// Swap gives a pending replacement its name once it has caught up.
	Swap(ctx context.Context, id uint64)
	// Widen is Swap for the wider copy of a view, which it abandons if the copy cannot have the same rows.
	Widen(ctx context.Context, id uint64)
	// Retire drops the replaced views once nothing needs them.
	Retire(ctx context.Context)
	// HasReplaced reports whether Retire has work.
	HasReplaced(*catalogcache.Snapshot) bool
}

// Projects does the steps of APPLY PROJECT. See session.Server.
type Projects interface {
	// ApplyStep does the work of a job's current step. done is the request that will complete it.
	ApplyStep(ctx context.Context, job *internalv1.Job, project *internalv1.Project, done *internalv1.UpdateJob) error
}

// Logs completes the widening of a table's log. See widener.Widener.
type Logs interface {
	Complete(ctx context.Context, log uint64)
}

// Erasures does the steps of ERASE. See erasure.Service.
type Erasures interface {
	Perform(context.Context, *internalv1.Job) error
}

// Deps is what a Runner needs.
type Deps struct {
	Steps
	Applied   *catalogcache.Applied
	Coord     Coordinator
	Views     Views
	Logs      Logs
	Stats     Statistics
	Snapshots Snapshots
	Erasures  Erasures
	Projects  Projects
	Upgrades  Upgrades
	Log       *slog.Logger
	// StatementTimeout is how long a step of a job that can still be undone is repeated after transient errors.
	StatementTimeout time.Duration
}

// Runner runs all jobs while this node is the leader.
type Runner struct {
	Deps
	inspecting chan struct{} // holds a token while a table is inspected, because an upgrade starts an inspection of each table
}

// NewRunner returns a Runner that does nothing until Run is called.
func NewRunner(d Deps) *Runner { return &Runner{Deps: d, inspecting: make(chan struct{}, 1)} }

// taskKey identifies the goroutine of a job. Implied jobs have no ID until the cluster is upgraded. The zero key is that of Views.Retire.
type taskKey struct {
	id, object uint64
	kind       internalv1.Job_Kind
}

type task struct {
	state  internalv1.Job_State // the task is restarted when the job turns back, which interrupts its step
	cancel context.CancelFunc
}

// Run keeps one goroutine for each unfinished job, until ctx ends. It sleeps while there is none.
func (r *Runner) Run(ctx context.Context) error {
	tasks, ended := map[taskKey]task{}, make(chan taskKey)
	for ctx.Err() == nil {
		next := r.Applied.NextState()
		wanted := r.wanted(r.Applied.Snapshot())
		var recheck <-chan time.Time
		if len(wanted) > 0 {
			recheck = time.After(leaderCheck)
		}
		if !r.Coord.IsLeader() {
			wanted = nil
		}
		for key, t := range tasks {
			if job, ok := wanted[key]; !ok || job.GetState() != t.state {
				t.cancel()
			}
		}
		for key, job := range wanted {
			if _, running := tasks[key]; !running {
				ctx, cancel := context.WithCancel(ctx)
				tasks[key] = task{job.GetState(), cancel}
				go func() {
					defer cancel()
					r.run(ctx, job)
					ended <- key
				}()
			}
		}
		select {
		case key := <-ended:
			delete(tasks, key)
		case <-next:
		case <-recheck:
		case <-ctx.Done():
		}
	}
	for range len(tasks) {
		<-ended
	}
	return nil
}

// wanted returns the jobs that need the leader.
func (r *Runner) wanted(c *catalogcache.Snapshot) map[taskKey]*internalv1.Job {
	if c == nil {
		return nil
	}
	out := map[taskKey]*internalv1.Job{}
	for _, job := range c.State.Jobs {
		if !catalog.RunsInSession(job) {
			out[taskKey{job.Id, job.Object, job.Kind}] = job
		}
	}
	if r.Views.HasReplaced(c) {
		out[taskKey{}] = nil
	}
	return out
}

// run returns when a job has nothing left to do in its current state, or ctx ends.
func (r *Runner) run(ctx context.Context, job *internalv1.Job) {
	switch {
	case job == nil:
		r.Views.Retire(ctx)
	case job.Kind == internalv1.Job_KIND_REPLACE_VIEW:
		r.beforeStep(ctx, job)
		r.Views.Swap(ctx, job.Object)
	case job.Kind == internalv1.Job_KIND_WIDEN_VIEW:
		r.beforeStep(ctx, job)
		r.Views.Widen(ctx, job.Object)
	case job.Kind == internalv1.Job_KIND_WIDEN_TABLE:
		r.beforeStep(ctx, job)
		r.Logs.Complete(ctx, job.Object)
		r.swapRows(ctx, job)
	case len(job.Steps) == 0: // an ALTER TABLE from before the upgrade
		r.swapRows(ctx, job)
	default:
		(&execution{Runner: r, id: job.Id, state: job.State}).run(ctx)
	}
}

// swapRows waits until the rows that are being built for a job's table are in use.
func (r *Runner) swapRows(ctx context.Context, job *internalv1.Job) {
	if rows := catalog.PendingRows(r.Applied.State(), job.Object); rows != nil {
		r.beforeStep(ctx, job)
		r.Views.Swap(ctx, rows.Id)
	}
}
