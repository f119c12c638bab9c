package core

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// traffic is a producer that goes on while a test changes the cluster, and that remembers what was acknowledged.
type traffic struct {
	t      *testing.T
	c      *client.Client
	cancel context.CancelFunc
	done   chan struct{}

	sent, acked atomic.Int64
	mu          sync.Mutex
	errs        []error
}

// startTraffic makes a stream and a view over it, and sends numbered records until stop.
func startTraffic(t *testing.T, addrs ...string) *traffic {
	t.Helper()
	sql(t, addrs[0], `CREATE STREAM traffic (k BIGINT, n BIGINT) WITH (format = 'json', key = 'k');
		CREATE MATERIALIZED VIEW per_key AS SELECT k, count(*) AS n, max(n) AS most FROM traffic GROUP BY k`)
	ctx, cancel := context.WithCancel(context.Background())
	c, err := client.Dial(ctx, addrs)
	if err != nil {
		t.Fatal(err)
	}
	p, err := c.Producer(ctx, "traffic", client.WithTimeout(stepTimeout))
	if err != nil {
		t.Fatal(err)
	}
	w := &traffic{t: t, c: c, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(w.done)
		burst := testsize.Pick[int64](10, 1) // at the same rate, larger batches cost less CPU time
		ticker := time.NewTicker(time.Duration(burst) * 2 * time.Millisecond)
		defer ticker.Stop()
		for ctx.Err() == nil {
			n := w.sent.Load()
			err := p.Send(context.Background(), nil, fmt.Appendf(nil, `{"k":%d,"n":%d}`, n%trafficKeys, n), func(_ client.Ack, err error) {
				if err == nil {
					w.acked.Add(1)
					return
				}
				w.mu.Lock()
				w.errs = append(w.errs, err)
				w.mu.Unlock()
			})
			if err != nil {
				t.Error(err)
				return
			}
			if w.sent.Add(1)%burst == 0 {
				<-ticker.C
			}
		}
		flush, cancel := context.WithTimeout(context.Background(), 2*stepTimeout)
		defer cancel()
		_ = p.Close(flush) // the callbacks have its errors
	}()
	t.Cleanup(func() { cancel(); <-w.done; c.Close() })
	return w
}

const trafficKeys = 100

// flows waits until more records are acknowledged.
func (w *traffic) flows() {
	w.t.Helper()
	from := w.acked.Load() + 50
	eventually(w.t, func() string {
		if n := w.acked.Load(); n < from {
			return fmt.Sprintf("%d records acknowledged, want %d", n, from)
		}
		return ""
	})
}

// stop ends the traffic: no record was refused or lost, and each node's view has each of them once.
func (w *traffic) stop(servers ...*process.Node) {
	w.t.Helper()
	w.cancel()
	<-w.done
	if len(w.errs) > 0 {
		w.t.Errorf("the client saw %d errors, the first: %v", len(w.errs), w.errs[0])
	}
	sent := w.sent.Load()
	if acked := w.acked.Load(); acked != sent {
		w.t.Errorf("%d of %d records acknowledged", acked, sent)
	}
	for _, s := range servers {
		got := one(w.t, s.GRPC, fmt.Sprintf("SET min_tick = %d; SELECT sum(n) AS n, max(most) AS most FROM per_key", w.c.SeenTick()))
		if fmt.Sprint(got["n"]) != fmt.Sprint(sent) || fmt.Sprint(got["most"]) != fmt.Sprint(sent-1) {
			w.t.Errorf("%s has %v, want %d records", s.Name, got, sent)
		}
	}
}

func addresses(servers ...*process.Node) (out []string) {
	for _, s := range servers {
		out = append(out, s.GRPC)
	}
	return out
}

// nodeState is a node's state as the cluster sees it; "" when it isn't listed.
func nodeState(t *testing.T, of *process.Node, name string) string {
	for _, n := range status(t, of.GRPC).Nodes {
		if n.Name == name && n.State != "removed" {
			return n.State
		}
	}
	return ""
}

// ask lets a client of PostgreSQL's protocol query a node's view again and again until the test ends it. It is told when the node
// is stopping or starting; any other error fails the test.
func (w *traffic) ask(s *process.Node) (end func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			c, err := pgx.Connect(ctx, "postgres://me@"+s.PG+"/traffic")
			for err == nil {
				var n *int64
				err = c.QueryRow(ctx, "SELECT sum(n)::bigint FROM per_key").Scan(&n)
			}
			var said *pgconn.PgError
			if errors.As(err, &said) && said.Code != "57P01" && said.Code != "57P03" && ctx.Err() == nil {
				w.t.Errorf("a client of %s: %v", s.Name, err)
				return
			}
			if c != nil {
				c.Close(context.Background())
			}
		}
	}()
	return func() { cancel(); <-done }
}

// TestRollingRestart stops and starts every node in turn, under load: the client sees no error, nor does one of PostgreSQL's
// protocol but for the node that stops.
func TestRollingRestart(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	servers := cluster(t, 3)
	w := startTraffic(t, addresses(servers...)...)
	for _, s := range servers {
		defer w.ask(s)()
	}
	for _, s := range servers {
		w.flows()
		s.StopCleanly()
		w.flows() // without it
		s.Restart()
		waitInSync(t, s, 3)
	}
	w.flows()
	w.stop(servers...)
}

// TestEmptyFolderUnderAnOldName: a node that lost its folder is a new member that takes the old one's places.
func TestEmptyFolderUnderAnOldName(t *testing.T) {
	t.Parallel()
	servers := cluster(t, 3)
	w := startTraffic(t, addresses(servers...)...)
	w.flows()
	lost := servers[1]
	lost.Args = []string{"--join", servers[0].Gossip}
	lost.Kill()
	if err := os.RemoveAll(lost.Dir); err != nil {
		t.Fatal(err)
	}
	lost.Restart()
	waitInSync(t, servers[0], 3)
	w.flows()
	eventually(t, func() string { // a busy machine makes any node suspect for a moment
		live, removed := 0, 0
		st := status(t, servers[2].GRPC)
		for _, n := range st.Nodes {
			switch {
			case n.Name != lost.Name:
			case n.State == "removed":
				removed++
			case n.State == "alive":
				live++
			}
		}
		if live != 1 || removed > 1 {
			return fmt.Sprintf("nodes: %+v", st.Nodes)
		}
		return ""
	})
	eventually(t, func() string {
		voters := 0
		for _, n := range status(t, servers[0].GRPC).Nodes {
			if n.Voter {
				voters++
			}
		}
		if voters != 3 {
			return fmt.Sprintf("%d voters", voters)
		}
		return ""
	})
	w.stop(servers...)
}

// TestNameOfALiveNode: a second node under the name of one that lives says so and ends.
func TestNameOfALiveNode(t *testing.T) {
	t.Parallel()
	s := serve(t, "n1")
	other := prepare(t, "n1", "--join", s.Gossip)
	other.Launch()
	if code := other.AwaitExit(); code != 1 {
		t.Errorf("exit code %d", code)
	}
	if !strings.Contains(other.LastLog(), `the name \"n1\" belongs to another member`) && !strings.Contains(other.LastLog(), `the name "n1" belongs to another member`) {
		t.Errorf("it says: %s", other.LastLog())
	}
	if n := len(status(t, s.GRPC).Nodes); n != 1 {
		t.Errorf("%d members", n)
	}
}

// TestWrongJoin: a node that is told to join at a port which isn't gossip's says so, in its log and to whoever asks it, and has no
// answers meanwhile.
func TestWrongJoin(t *testing.T) {
	t.Parallel()
	s := serve(t, "n1")
	lost := prepare(t, "n2", "--join", s.GRPC, "--max-staleness", "1s")
	lost.Launch()
	eventually(t, func() string {
		if text := lost.LastLog(); !strings.Contains(text, "not a gossip address") {
			return "it says: " + text
		}
		return ""
	})
	if _, err := pgx.Connect(t.Context(), "postgres://me@"+lost.PG+"/x"); process.SQLState(err) != "57P03" || !strings.Contains(err.Error(), "--join") {
		t.Errorf("a client of PostgreSQL's protocol: %v", err)
	}
	if r := cli(t, nil, "cluster", "status", "--addr", lost.GRPC); r.code != 0 || !strings.Contains(r.out, "does not belong to a cluster yet: waiting for a peer") {
		t.Errorf("cluster status: %+v", r)
	}
	if r := cli(t, nil, "sql", "--addr", lost.GRPC, "-c", "SELECT now()"); r.code != 1 || !strings.Contains(r.err, "this node is not ready (waiting for a peer") {
		t.Errorf("a statement: %+v", r)
	}
}

// TestReplaceAtRuntime adds a node, drains another, stops and removes it, all under load.
func TestReplaceAtRuntime(t *testing.T) {
	t.Parallel()
	servers := cluster(t, 3)
	w := startTraffic(t, addresses(servers...)...)
	w.flows()
	fresh := serve(t, "n4", "--join", servers[0].Gossip)
	w.flows()
	old := servers[0]
	r := cli(t, nil, "cluster", "drain", "n1", "--addr", fresh.GRPC)
	if r.code != 0 || !strings.Contains(r.out, "can be stopped") {
		t.Fatalf("drain: %+v", r)
	}
	eventually(t, func() string { // the leader says that it is drained, and this node may hear of the last step later
		for _, n := range status(t, fresh.GRPC).Nodes {
			if n.Name == "n1" && (n.State != "drained" || n.Replicas != 0 || n.Primaries != 0 || n.Voter) {
				return fmt.Sprintf("drained, and still %+v", n)
			}
		}
		return ""
	})
	w.flows()
	old.StopCleanly()
	w.flows()
	if r := cli(t, nil, "cluster", "remove", "n1", "--addr", fresh.GRPC); r.code != 0 {
		t.Fatalf("remove: %+v", r)
	}
	rest := []*process.Node{servers[1], servers[2], fresh}
	waitInSync(t, fresh, 3)
	w.flows()
	w.stop(rest...)
	// The old node's folder is of no use any more, and it says so.
	old.Launch()
	old.AwaitExit()
	if !strings.Contains(old.LastLog(), "was removed from the cluster") {
		t.Errorf("it says: %s", old.LastLog())
	}
}

func TestRemovedNodeExitsSuccessfully(t *testing.T) {
	t.Parallel()
	servers := cluster(t, 2)
	for _, verb := range []string{"drain", "remove"} {
		if r := cli(t, nil, "cluster", verb, "n2", "--addr", servers[0].GRPC); r.code != 0 {
			t.Fatalf("%s: %+v", verb, r)
		}
	}
	if code := servers[1].AwaitExit(); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

// TestRemoveADeadNode: what it held is made anew elsewhere, at once.
func TestRemoveADeadNode(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	servers := cluster(t, 4)
	w := startTraffic(t, addresses(servers...)...)
	w.flows()
	servers[3].Kill()
	w.flows()
	eventually(t, func() string {
		if st := nodeState(t, servers[0], "n4"); st != "dead" {
			return "n4 is " + st
		}
		return ""
	})
	if r := cli(t, nil, "cluster", "remove", "n4", "--addr", servers[0].GRPC); r.code != 0 {
		t.Fatalf("remove: %+v", r)
	}
	waitInSync(t, servers[0], 3)
	for _, p := range status(t, servers[0].GRPC).Partitions {
		for _, r := range p.Replicas {
			if r == "n4" {
				t.Errorf("partition %d is still on n4", p.Id)
			}
		}
	}
	w.stop(servers[:3]...)
}
