package admin

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/poll"
	"github.com/millrace/millrace/test/kit/process"
)

// plainClient connects as a generated client does: it uses the first address that works, repeats only unprocessed calls, and accepts 8 KiB of metadata.
func plainClient(t *testing.T, nodes ...*process.Node) *grpc.ClientConn {
	var state resolver.State
	for _, n := range nodes {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: n.GRPC})
	}
	addresses := manual.NewBuilderWithScheme("nodes")
	addresses.InitialState(state)
	conn, err := grpc.NewClient("nodes:///", grpc.WithResolvers(addresses), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithMaxHeaderListSize(8<<10))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

func execute(ctx context.Context, conn *grpc.ClientConn, sql string) error {
	call, err := millracev1.NewSqlClient(conn).Execute(ctx, &millracev1.ExecuteRequest{Sql: sql})
	for err == nil {
		_, err = call.Recv()
	}
	if err == io.EOF {
		return nil
	}
	return err
}

func TestRollingRestartFailsNoCall(t *testing.T) {
	t.Parallel()
	nodes := process.StartCluster(t, 3, "--partitions", "2")
	nodes[0].SQL("CREATE STREAM s (n BIGINT)")
	conn := plainClient(t, nodes...)
	var sent atomic.Int64
	var stop atomic.Bool
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop.Store(true)
	for range 8 {
		clients.Go(func() {
			for !stop.Load() && !t.Failed() {
				if err := execute(t.Context(), conn, fmt.Sprintf("INSERT INTO s VALUES (%d)", sent.Add(1))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for _, n := range nodes {
		before := sent.Load()
		poll.Until(t, "more calls", func() bool { return sent.Load() > before+50 || t.Failed() })
		n.StopCleanly()
		n.Restart()
		n.AwaitInSync(3)
	}
	stop.Store(true)
	if clients.Wait(); t.Failed() {
		return
	}
	nodes[0].Await("SELECT count(*), count(DISTINCT n) FROM s", fmt.Sprintf("[[%d %[1]d]]", sent.Load()))
}

func TestHealthServiceAgreesWithReadyz(t *testing.T) {
	t.Parallel()
	nodes := process.StartCluster(t, 4, "--partitions", "2")
	expect := func(n *process.Node, want healthpb.HealthCheckResponse_ServingStatus) {
		t.Helper()
		health := healthpb.NewHealthClient(plainClient(t, n))
		watch, err := health.Watch(t.Context(), &healthpb.HealthCheckRequest{})
		if err != nil {
			t.Fatal(err)
		}
		process.Eventually(t, func() error {
			page, err := http.Get("http://" + n.HTTP + "/readyz")
			if err != nil {
				return err
			}
			defer page.Body.Close()
			got, err := health.Check(t.Context(), &healthpb.HealthCheckRequest{})
			if got.GetStatus() != want || (page.StatusCode == http.StatusOK) != (want == healthpb.HealthCheckResponse_SERVING) {
				return fmt.Errorf("%s: /readyz is %d, and Check %v, %v", n.Name, page.StatusCode, got, err)
			}
			return nil
		})
		for got := (*healthpb.HealthCheckResponse)(nil); got.GetStatus() != want; {
			if got, err = watch.Recv(); err != nil {
				t.Fatal(err)
			}
		}
	}
	expect(nodes[3], healthpb.HealthCheckResponse_SERVING)
	nodes[0].MustCommand("cluster", "drain", "n4")
	expect(nodes[3], healthpb.HealthCheckResponse_NOT_SERVING)
	expect(nodes[0], healthpb.HealthCheckResponse_SERVING)
	for _, n := range nodes[1:] {
		n.Kill()
	}
	expect(nodes[0], healthpb.HealthCheckResponse_NOT_SERVING)
}

func TestLongErrorKeepsItsCode(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	conn := plainClient(t, n)
	n.SQL("CREATE TABLE t (k TEXT PRIMARY KEY)")
	for i := range 150 {
		n.SQL("CREATE VIEW %s_%d AS SELECT k FROM t", strings.Repeat("größe", 8), i)
	}
	key := strings.Repeat("世界", 2000)
	for sql, want := range map[string]struct{ state, end string }{
		"DROP TABLE t": {"2BP01", "CASCADE"},
		fmt.Sprintf("INSERT INTO t VALUES ('%s'), ('%[1]s')", key): {"23505", ""},
	} {
		got := fault.FromStatus(status.Convert(execute(t.Context(), conn, sql)))
		if got.SQLState != want.state || got.Reason == "" || !strings.HasSuffix(got.Message, want.end) {
			t.Errorf("%.20s: got %#v", sql, got)
		}
	}
}
