package jobs

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/cluster/backup/restore"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/node"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
	"github.com/millrace/millrace/test/kit/poll"
	"github.com/millrace/millrace/test/kit/process"
)

// patience bounds each wait, on a busy machine.
const patience = 2 * time.Minute

// testNode is a node in this process.
type testNode struct {
	t    *testing.T
	at   node.Addresses
	stop func() // may be called more than once
	user string // with its password; empty while authentication is off

	*pauses
}

// start runs a node until the test ends. dir is its data directory.
func start(t *testing.T, dir string, p *pauses, join ...string) *testNode {
	t.Helper()
	const anyPort = "127.0.0.1:0"
	cfg := node.DefaultConfig()
	cfg.DataDir, cfg.Partitions, cfg.Memory, cfg.Join, cfg.BeforeJobStep = dir, 1, 1<<30, join, p.beforeStep
	cfg.Listen, cfg.Gossip, cfg.HTTP, cfg.PG, cfg.Kafka = anyPort, anyPort, anyPort, anyPort, anyPort
	cfg.Connectors = connect.Connectors{fixed}
	cfg.StatementTimeout, cfg.ShutdownTimeout, cfg.DrainTimeout = patience, 10*time.Millisecond, 10*time.Millisecond
	n := &testNode{t: t, pauses: p}
	ctx, cancel := context.WithCancel(context.Background())
	ready, ended := make(chan node.Addresses, 1), make(chan error, 1)
	go func() {
		ended <- node.Run(ctx, cfg, slog.New(slog.DiscardHandler), func(a node.Addresses) error {
			ready <- a
			return nil
		})
	}()
	select {
	case err := <-ended:
		cancel()
		t.Fatalf("the node did not start: %v", err)
	case n.at = <-ready:
	}
	n.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("the node stopped with an error: %v", err)
		}
	})
	t.Cleanup(n.stop)
	return n
}

// as returns the node as a role sees it, whose password is p.
func (n *testNode) as(role string) *testNode {
	other := *n
	other.user = role + ":p@"
	return &other
}

func (n *testNode) url() string {
	return "postgres://" + n.user + n.at.PG + "/millrace?sslmode=disable"
}

// try runs statements on a new connection, and returns the rows of the last one, with their values separated by |.
func (n *testNode) try(sql string) ([]string, error) {
	rows, err := process.At(n.t, n.url()).Lines(sql)
	if err != nil {
		err = fmt.Errorf("%s: %w", sql, err)
	}
	return rows, err
}

func (n *testNode) sql(sql string) []string {
	n.t.Helper()
	rows, err := n.try(sql)
	must(n.t, err)
	return rows
}

// expect compares the rows of a query, separated by spaces.
func (n *testNode) expect(sql, want string) {
	n.t.Helper()
	if got := strings.Join(n.sql(sql), " "); got != want {
		n.t.Errorf("%s: got %q, want %q", sql, got, want)
	}
}

func (n *testNode) refuses(sql, state string) {
	n.t.Helper()
	if _, err := n.try(sql); process.SQLState(err) != state {
		n.t.Errorf("%s: got %v, want SQLSTATE %s", sql, err, state)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(check func() error) error {
	return poll.Poller{Limit: patience, Min: 5 * time.Millisecond, Max: 200 * time.Millisecond}.Run(check)
}

// job is a row of SHOW JOBS.
type job struct{ id, kind, state, step, cancelable, err string }

// jobsOf returns the jobs of a relation, the unfinished ones first.
func (n *testNode) jobsOf(name string) ([]job, error) {
	rows, err := n.try("SHOW JOBS")
	var out []job
	for _, row := range rows {
		if v := strings.Split(row, "|"); v[2] == name {
			out = append(out, job{v[0], v[1], v[3], v[4], v[6], v[11]})
		}
	}
	return out, err
}

// awaitJobs waits until a relation has no unfinished job.
func (n *testNode) awaitJobs(name string) error {
	return eventually(func() error {
		jobs, err := n.jobsOf(name)
		if err == nil && slices.ContainsFunc(jobs, func(j job) bool { return j.state == "running" || j.state == "undoing" }) {
			err = fmt.Errorf("%s has unfinished jobs: %v", name, jobs)
		}
		return err
	})
}

// statement runs in the background.
type statement struct {
	conn *pgconn.PgConn
	done chan error
}

func (n *testNode) begin(sql string) (*statement, error) {
	ctx := n.t.Context()
	conn, err := pgconn.Connect(ctx, n.url())
	if err != nil {
		return nil, err
	}
	s := &statement{conn, make(chan error, 1)}
	go func() {
		_, err := conn.Exec(ctx, sql).ReadAll()
		s.done <- err
	}()
	n.t.Cleanup(func() { conn.Conn().Close() })
	return s, nil
}

func (n *testNode) client() *client.Client {
	n.t.Helper()
	return process.Dial(n.t, []string{n.at.GRPC})
}

func (n *testNode) backUp() backup.Store {
	n.t.Helper()
	store, err := objstore.Open(n.t.TempDir())
	must(n.t, err)
	_, err = backup.Take(n.t.Context(), store, n.client().Cluster().Backup, backup.ReuseNone, &backup.Progress{}, func(error) {})
	must(n.t, err)
	return store
}

// restored returns a data directory with the content of a backup.
func restored(t *testing.T, store backup.Store) string {
	t.Helper()
	dir := t.TempDir()
	_, err := restore.Run(t.Context(), store, restore.Plan{Data: dir, Node: 1, Of: 1, Live: true}, slog.New(slog.DiscardHandler), &restore.Progress{})
	must(t, err)
	return dir
}

// pauses observes the steps of jobs, by the names of their relations.
type pauses struct{ byName sync.Map }

// pause stops a relation's jobs before one of their steps.
type pause struct {
	at      int                   // the number of steps that pass; -1: all
	each    func(*internalv1.Job) // called before each step; may be nil
	reached chan struct{}
	resume  func()

	resumed chan struct{}
	mu      sync.Mutex
	kinds   []internalv1.Job_Kind // of each step so far
}

func (p *pauses) pauseAt(name string, at int, each func(*internalv1.Job)) *pause {
	x := &pause{at: at, each: each, reached: make(chan struct{}), resumed: make(chan struct{})}
	x.resume = sync.OnceFunc(func() { close(x.resumed) })
	p.byName.Store(name, x)
	return x
}

func (p *pauses) beforeStep(ctx context.Context, job *internalv1.Job) {
	found, ok := p.byName.Load(job.Name)
	if !ok {
		return
	}
	x := found.(*pause)
	if x.each != nil {
		x.each(job)
	}
	x.mu.Lock()
	if job.Kind == internalv1.Job_KIND_APPLY_PROJECT && int(job.Step) < len(x.kinds) { // another attempt at the same step
		x.mu.Unlock()
		return
	}
	stops := len(x.kinds) == x.at && job.State != internalv1.Job_STATE_UNDOING // a timeout may come before the step
	x.kinds = append(x.kinds, job.Kind)
	x.mu.Unlock()
	if stops {
		close(x.reached)
		select {
		case <-x.resumed:
		case <-ctx.Done():
		}
	}
}

// await waits until a job has stopped.
func (x *pause) await() error {
	select {
	case <-x.reached:
		return nil
	case <-time.After(patience):
		return fmt.Errorf("the job did not reach step %d", x.at)
	}
}

// pausedAt begins a statement, and returns when the job on a relation has stopped before a step.
func (n *testNode) pausedAt(name string, step int, sql string) (*statement, *pause) {
	n.t.Helper()
	p := n.pauseAt(name, step, nil)
	s, err := n.begin(sql)
	must(n.t, err)
	must(n.t, p.await())
	return s, p
}
