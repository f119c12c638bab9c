package sources

import (
	"context"
	"log/slog"
	"sync"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

// Statements runs SQL about users' relations with the privileges of the node: the ALTER TABLE that follows an upstream change, and the queries
// that repair a changelog.
type Statements interface {
	OwnSQL(ctx context.Context, text string, row func(d *record.Delta, i int), values ...record.Value) (tag string, err error)
}

// Binder resolves a definition into its connector and options.
type Binder interface {
	Bind(c *catalogcache.Snapshot, def *internalv1.Connector, own func(*connect.Connector) []connect.Option) (*connect.Connector, connect.Options, error)
}

// Committer commits writes to several logs at one tick.
type Committer interface {
	Commit(ctx context.Context, seen ids.Tick, writes []commits.Write, claims ...commits.Claim) (commits.Result, error)
}

// Deps is what the runner needs of its node.
type Deps struct {
	SQL      Statements
	Binder   Binder
	Tables   *systable.Store
	Applied  *catalogcache.Applied
	Commits  Committer
	Gateway  *reading.Gateway
	Follower *subscribe.Follower
	Legacy   LegacyPositions

	TempDir        string
	MaxRecord      int   // bytes
	MaxTransaction int64 // bytes of records that views can process at one tick
	Log            *slog.Logger
}

// Runner runs the sources that belong on this node.
type Runner struct {
	Deps
	ctx  context.Context // of all tasks
	stop context.CancelFunc
	all  sync.WaitGroup

	mu    sync.Mutex
	tasks map[string]*task // by Job.Key
}

// New returns a runner without sources.
func New(d Deps) *Runner {
	r := &Runner{Deps: d, tasks: map[string]*task{}}
	r.ctx, r.stop = context.WithCancel(context.Background())
	return r
}

// Set replaces the jobs of this node. A job that has changed restarts after its previous task has ended.
func (r *Runner) Set(jobs map[string]*Job) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, t := range r.tasks {
		if j := jobs[key]; j == nil || j.paused() {
			t.cancel()
			delete(r.tasks, key)
		}
	}
	for key, j := range jobs {
		if old := r.tasks[key]; !j.paused() && r.ctx.Err() == nil && (old == nil || old.version != j.version()) {
			r.tasks[key] = r.start(j, old)
		}
	}
}

func (r *Runner) start(j *Job, old *task) *task {
	t := newTask(r, j)
	var ctx context.Context
	ctx, t.cancel = context.WithCancel(r.ctx)
	if old != nil {
		old.cancel()
		t.status.inherit(old.status)
	}
	r.all.Go(func() {
		defer close(t.ended)
		if old != nil {
			<-old.ended
			_ = retry.Pause(ctx, restartPause) // a script that creates many tables restarts their capture only a few times
		}
		t.health.Keep(ctx, t.log, t.secrets, t.run)
	})
	return t
}

// Stop ends all tasks. Each has a moment to commit what it has read.
func (r *Runner) Stop() {
	r.mu.Lock()
	r.stop()
	r.mu.Unlock()
	r.all.Wait()
}

// Retry makes the source of a stream or table try again immediately, if it runs on this node and has failed.
func (r *Runner) Retry(stream uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range r.tasks {
		t.retry(stream)
	}
}

// Status returns the status of each stream and table whose source runs on this node.
func (r *Runner) Status() []*internalv1.ConnectorStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []*internalv1.ConnectorStatus
	for _, t := range r.tasks {
		out = append(out, t.report()...)
	}
	return out
}
