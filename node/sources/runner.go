package sources

import (
	"context"
	"log/slog"
	"net"
	"sync"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// Cluster tells where things are at this moment; no node: nobody has them.
type Cluster interface {
	// Leader returns the node that takes records for a partition of a stream.
	Leader(stream uint64, partition int) ids.NodeID
	// Coordinator returns the node that coordinates a group or transactional id.
	Coordinator(ctx context.Context, key string) (ids.NodeID, error)
}

// Deps is what the runner needs of its node.
type Deps struct {
	Cluster
	// Dial returns a connection of Kafka's protocol to a node; ctx is that of the whole connection.
	Dial func(ctx context.Context, node ids.NodeID) (net.Conn, error)
	// RowKey lends what finds the key of a record's row; release gives it back.
	RowKey    func(*millracev1.Stream) (keyOf func(value []byte) (key []byte, ok bool), release func(), err error)
	MaxRecord int // bytes
	Log       *slog.Logger
}

// Job is a source that this node is to run.
type Job struct {
	Stream     *millracev1.Stream
	Topic      [16]byte // id of the stream in Kafka's protocol
	Partitions int
	Compact    bool // of a stream: it is compacted by its records' keys
	Round      uint64
	// Version is another one when the source has to be opened anew: as its options have changed, or the stream's columns.
	Version string
	// Open opens the source. secrets must stand in no text, and are told with an error too.
	Open func(ctx context.Context, log *slog.Logger) (src connect.Source, secrets []string, err error)
}

// Runner runs the sources that belong on this node.
type Runner struct {
	Deps
	ctx  context.Context // of all tasks
	stop context.CancelFunc
	all  sync.WaitGroup

	mu    sync.Mutex
	tasks map[uint64]*task // by the stream's id
}

// New returns a runner without sources.
func New(d Deps) *Runner {
	r := &Runner{Deps: d, tasks: map[uint64]*task{}}
	r.ctx, r.stop = context.WithCancel(context.Background())
	return r
}

// Set tells which sources belong on this node. Tasks of others end, and one whose source has changed begins anew when the old one has ended.
func (r *Runner) Set(jobs []*Job) {
	r.mu.Lock()
	defer r.mu.Unlock()
	wanted := map[uint64]bool{}
	for _, j := range jobs {
		id := j.Stream.Id
		wanted[id] = true
		old := r.tasks[id]
		if old != nil && old.job.Version == j.Version && old.job.Round == j.Round && old.job.Compact == j.Compact || r.ctx.Err() != nil {
			continue
		}
		r.tasks[id] = r.begin(j, old)
	}
	for id, t := range r.tasks {
		if !wanted[id] {
			t.cancel()
			delete(r.tasks, id)
		}
	}
}

func (r *Runner) begin(j *Job, old *task) *task {
	t := &task{runner: r, job: j, log: r.Log.With("source", j.Stream.Name), ended: make(chan struct{})}
	var ctx context.Context
	ctx, t.cancel = context.WithCancel(r.ctx)
	if old != nil {
		old.cancel()
	}
	r.all.Go(func() {
		defer close(t.ended)
		if old != nil {
			<-old.ended
		}
		t.health.Keep(ctx, t.log, t.secrets, t.run)
	})
	return t
}

// Stop ends all tasks. What they have read is committed as far as that takes no time.
func (r *Runner) Stop() {
	r.mu.Lock()
	r.stop()
	r.mu.Unlock()
	r.all.Wait()
}

// Retry has the source of a stream try again at once, should it run here and wait for its next try.
func (r *Runner) Retry(stream uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.tasks[stream]; t != nil {
		t.health.Retry()
	}
}

// Status tells how the sources do that run here.
func (r *Runner) Status() []*internalv1.ConnectorStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []*internalv1.ConnectorStatus
	for _, t := range r.tasks {
		out = append(out, t.status())
	}
	return out
}
