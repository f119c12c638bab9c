package privileges

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/poll"
	"github.com/millrace/millrace/test/kit/process"
)

const createSuperuser = "CREATE ROLE back SUPERUSER LOGIN PASSWORD 'back'"

// logins has a request for each way to log in. Each returns nil if the node has admitted the role, or for "" a client without credentials.
var logins = map[string]func(ctx context.Context, n *process.Node, role string) error{
	"PostgreSQL": func(ctx context.Context, n *process.Node, role string) error {
		conn, err := pgconn.Connect(ctx, fmt.Sprintf("postgres://%s:%s@%s/millrace?sslmode=disable", role, password, n.PG))
		if err == nil {
			conn.Close(ctx)
		}
		return err
	},
	"Kafka": func(ctx context.Context, n *process.Node, role string) error {
		options := []kgo.Opt{kgo.SeedBrokers(n.Kafka), kgo.RequestRetries(0)}
		if role != "" {
			options = append(options, kgo.SASL(scram.Auth{User: role, Pass: password}.AsSha256Mechanism()))
		}
		cl, err := kgo.NewClient(options...)
		if err == nil {
			defer cl.Close()
			_, err = cl.SeedBrokers()[0].Request(ctx, kmsg.NewPtrMetadataRequest())
		}
		return err
	},
	"Sql.Execute": callAs(func(ctx context.Context, conn *grpc.ClientConn) error {
		call, err := millracev1.NewSqlClient(conn).Execute(ctx, &millracev1.ExecuteRequest{Sql: createSuperuser})
		if err == nil {
			_, err = call.Recv()
		}
		return err
	}),
	"Ingest.DescribeStream": callAs(func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := millracev1.NewIngestClient(conn).DescribeStream(ctx, &millracev1.DescribeStreamRequest{Stream: "s"})
		return err
	}),
	"Cluster.Describe": callAs(func(ctx context.Context, conn *grpc.ClientConn) error {
		status, err := millracev1.NewClusterClient(conn).Describe(ctx, &millracev1.DescribeRequest{Brief: true})
		if err == nil && len(status.Nodes) == 0 {
			return errors.New("it has only notices")
		}
		return err
	}),
	"POST /sql":    requestAs("/sql", `{"query": "SELECT 1"}`),
	"POST /ingest": requestAs("/ingest/s", `{"n": 1}`),
	"/metrics":     requestAs("/metrics", ""),
	"registry":     requestAs("/subjects", ""),
	"PromQL":       requestAs("/api/v1/status/buildinfo", ""),
	"console":      requestAs("/", ""),
	"login form": func(ctx context.Context, n *process.Node, role string) error {
		status, _, err := request(ctx, n, "", "/login", url.Values{"name": {role}, "password": {password}}.Encode())
		if err == nil && status != http.StatusSeeOther {
			err = fmt.Errorf("status %d", status)
		}
		return err
	},
}

func basicLogin(role string) string {
	if role == "" {
		return ""
	}
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(role+":"+password))
}

func callAs(call func(context.Context, *grpc.ClientConn) error) func(context.Context, *process.Node, string) error {
	return func(ctx context.Context, n *process.Node, role string) error {
		conn, err := grpc.NewClient(n.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return err
		}
		defer conn.Close()
		return call(metadata.AppendToOutgoingContext(ctx, "authorization", basicLogin(role)), conn)
	}
}

func requestAs(path, body string) func(context.Context, *process.Node, string) error {
	return func(ctx context.Context, n *process.Node, role string) error {
		status, text, err := request(ctx, n, basicLogin(role), path, body)
		if err == nil && status != http.StatusOK {
			err = fmt.Errorf("status %d: %s", status, text)
		}
		return err
	}
}

// request is user.http for any node. It follows no redirect.
func request(ctx context.Context, n *process.Node, authorization, path, body string) (status int, text string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTP+path, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	if req.Header.Set("Authorization", authorization); strings.HasPrefix(body, "{") {
		req.Method, req.Header["Content-Type"] = http.MethodPost, []string{"application/json"}
	} else if body != "" {
		req.Method, req.Header["Content-Type"] = http.MethodPost, []string{"application/x-www-form-urlencoded"}
	}
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(b), err
}

// intrude repeats all logins on a node while fn runs, as a dropped role and without credentials. None may succeed. fn can wait until each
// has been refused once more.
func intrude(t *testing.T, n *process.Node, role string, fn func(awaitRefusals func())) {
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	var attempts []*atomic.Int64
	for name, login := range logins {
		for _, role := range []string{role, ""} {
			count := new(atomic.Int64)
			attempts = append(attempts, count)
			clients.Go(func() {
				for pace := time.Tick(25 * time.Millisecond); ctx.Err() == nil; <-pace {
					try, cancel := context.WithTimeout(ctx, 3*time.Second)
					err := login(try, n, role)
					if cancel(); err == nil {
						t.Errorf("%s of %s has admitted %q", name, n.Name, role)
					}
					count.Add(1)
				}
			})
		}
	}
	fn(func() {
		var before []int64
		for _, count := range attempts {
			before = append(before, count.Load())
		}
		for i, count := range attempts {
			poll.Until(t, "two more logins", func() bool { return count.Load() >= before[i]+2 })
		}
	})
}

func TestNoPortServesByAnOutdatedCatalog(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "password")
	must(t, os.WriteFile(file, []byte(password), 0o600))
	flags := []string{"--admin-password-file", file, "--partitions", "2", "--log-level", "debug"}
	nodes := process.Start(t, flags...).Grow(3, flags...)
	n1, n2, n3 := nodes[0], nodes[1], nodes[2]
	admin := func(format string, args ...any) [][]string {
		t.Helper()
		var rows [][]string
		process.Eventually(t, func() (err error) {
			rows, err = process.Query(fmt.Sprintf("postgres://admin:%s@%s/millrace?sslmode=disable", password, n1.PG), fmt.Sprintf(format, args...))
			return err
		})
		return rows
	}
	awaitVoters := func() {
		poll.Until(t, "three voters", func() bool {
			return strings.Count(fmt.Sprint(admin("SHOW NODES")), " alive ") == 3 && !strings.Contains(fmt.Sprint(admin("SHOW NODES")), " f ")
		})
	}
	admin("CREATE STREAM s (n INT)")
	for _, role := range []string{"ghost", "sleeper"} {
		admin("CREATE ROLE %s SUPERUSER LOGIN PASSWORD '%s'", role, password)
	}
	for name, login := range logins { // otherwise a refusal would prove nothing
		process.Eventually(t, func() error {
			if err := login(t.Context(), n3, "ghost"); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			return nil
		})
	}
	admin("DROP ROLE back")
	awaitVoters()

	// Without a snapshot, a node starts with the empty catalog, in which authentication is off.
	n3.Kill()
	intrude(t, n3, "nobody", func(awaitRefusals func()) {
		n3.Restart()
		awaitRefusals()
	})

	// A paused node misses a DROP, and finds requests waiting when it resumes.
	n3.Pause()
	admin("DROP ROLE IF EXISTS sleeper")
	poll.Until(t, "the node is missed", func() bool { return strings.Contains(fmt.Sprint(admin("SHOW NODES")), " dead ") })
	intrude(t, n3, "sleeper", func(awaitRefusals func()) {
		n3.Resume()
		awaitRefusals()
	})
	awaitVoters()

	// The snapshot has the role, and no quorum commits the later entries.
	for i := range 140 {
		admin("CREATE ROLE r%d; DROP ROLE r%[1]d", i)
	}
	poll.Until(t, "a Raft snapshot", func() bool { return strings.Contains(n3.LastLog(), "snapshot complete") })
	admin("DROP ROLE IF EXISTS ghost")
	for _, n := range nodes {
		n.Kill()
	}
	intrude(t, n3, "ghost", func(awaitRefusals func()) {
		n3.Launch()
		checkDiagnosis(t, n3)
		awaitRefusals()
		n1.Launch()
		n2.Launch()
		n3.AwaitReady()
		awaitRefusals()
	})
	if rows := admin("SELECT rolname FROM pg_roles WHERE rolname = 'back' UNION ALL SELECT n::text FROM s OFFSET 1"); len(rows) > 0 {
		t.Errorf("a refused client has made changes: %v", rows)
	}
}

// checkDiagnosis checks what an operator can learn from a node that has started without a quorum.
func checkDiagnosis(t *testing.T, n *process.Node) {
	process.Eventually(t, func() error {
		status, text, err := request(t.Context(), n, "", "/readyz", "")
		if status != http.StatusServiceUnavailable || !strings.Contains(text, "majority") {
			return fmt.Errorf("/readyz: %d %s %v", status, text, err)
		}
		return nil
	})
	if out, _, _ := n.Command("cluster", "status"); !strings.Contains(out, "majority") || !strings.Contains(out, "--data") {
		t.Errorf("the status without a login is\n%s", out)
	}
	if out, err := run(t, nil, "cluster", "status", "--data", n.Dir); !strings.Contains(out, n.GRPC) {
		t.Errorf("the status with the data directory is %v\n%s", err, out)
	}
	var operator struct{ Token string }
	stored, err := os.ReadFile(filepath.Join(n.Dir, "admin.json"))
	must(t, cmp.Or(err, json.Unmarshal(stored, &operator)))
	for path, want := range map[string]int{"/metrics": http.StatusOK, "/subjects": http.StatusServiceUnavailable} {
		if status, text, err := request(t.Context(), n, "Bearer "+operator.Token, path, ""); status != want {
			t.Errorf("%s with the data directory's token: %d %.200s %v", path, status, text, err)
		}
	}
}
