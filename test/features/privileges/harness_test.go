package privileges

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

// password is that of every role.
const password = "test-password"

// cluster is one node with authentication on.
type cluster struct {
	*process.Node
	t     *testing.T
	admin *user
}

func start(t *testing.T, env ...string) *cluster {
	t.Helper()
	file := filepath.Join(t.TempDir(), "password")
	must(t, os.WriteFile(file, []byte(password), 0o600))
	c := &cluster{Node: process.New(t, "--admin-password-file", file, "--partitions", "4"), t: t}
	c.Env = env
	c.Restart()
	c.admin = c.as("admin")
	return c
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// role creates a role that can log in. Each grant is what stands between GRANT and TO.
func (c *cluster) role(name string, grants ...string) *user {
	c.t.Helper()
	c.admin.do("CREATE ROLE %s LOGIN PASSWORD '%s'", name, password)
	for _, g := range grants {
		c.admin.do("GRANT %s TO %s", g, name)
	}
	return c.as(name)
}

// user is a role's clients. It connects at the first use of a protocol, and is not for concurrent use.
type user struct {
	c              *cluster
	t              *testing.T
	name, password string
	pg             *pgconn.PgConn
	rpc            *client.Client
}

func (c *cluster) as(name string) *user { return &user{c: c, t: c.t, name: name, password: password} }

func (u *user) context() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), process.Timeout)
	u.t.Cleanup(cancel)
	return ctx
}

func (u *user) postgres() *pgconn.PgConn {
	u.t.Helper()
	if u.pg == nil {
		u.pg = connect(u.t, fmt.Sprintf("postgres://%s:%s@%s/millrace?sslmode=disable", u.name, u.password, u.c.PG))
	}
	return u.pg
}

func connect(t *testing.T, address string) *pgconn.PgConn {
	t.Helper()
	return process.Connect(t, address).PgConn
}

// query returns the rows of the last statement, one on each line, with "|" between columns.
func query(ctx context.Context, conn *pgconn.PgConn, sql string) (string, error) {
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return "", err
	}
	var lines []string
	for _, row := range results[len(results)-1].Rows {
		cells := make([]string, len(row))
		for i, value := range row {
			cells[i] = string(value)
		}
		lines = append(lines, strings.Join(cells, "|"))
	}
	return strings.Join(lines, "\n"), nil
}

func (u *user) try(format string, args ...any) (string, error) {
	u.t.Helper()
	return query(u.context(), u.postgres(), fmt.Sprintf(format, args...))
}

func (u *user) do(format string, args ...any) string {
	u.t.Helper()
	rows, err := u.try(format, args...)
	if err != nil {
		u.t.Fatalf("%s: %s: %v", u.name, fmt.Sprintf(format, args...), err)
	}
	return rows
}

// refused checks that a statement fails with a SQLSTATE, and that its message or hint contains a text.
func (u *user) refused(state, text, sql string) {
	u.t.Helper()
	_, err := u.try("%s", sql)
	if process.SQLState(err) != state || !strings.Contains(explain(err), text) {
		u.t.Errorf("%s: %s: got %s, want %s with %q", u.name, sql, explain(err), state, text)
	}
}

// awaits repeats a query until its rows contain a text, or with present false until they do not.
func (u *user) awaits(sql, text string, present bool) {
	u.t.Helper()
	process.Eventually(u.t, func() error {
		rows, err := u.try("%s", sql)
		if err == nil && strings.Contains(rows, text) != present {
			err = fmt.Errorf("%s: got %q; want %q present: %v", sql, rows, text, present)
		}
		return err
	})
}

func explain(err error) string {
	var e *pgconn.PgError
	if errors.As(err, &e) {
		return e.Error() + " " + e.Hint
	}
	return fmt.Sprint(err)
}

func (u *user) grpc() *client.Client {
	u.t.Helper()
	if u.rpc == nil {
		rpc := process.Dial(u.t, []string{u.c.GRPC}, client.WithLogin(u.name, u.password))
		u.rpc = rpc
	}
	return u.rpc
}

func (u *user) kafka(options ...kgo.Opt) *kgo.Client {
	u.t.Helper()
	return process.Kafka(u.t, append(options, kgo.SeedBrokers(u.c.Kafka), kgo.ProducerLinger(0), kgo.SASL(plain.Auth{User: u.name, Pass: u.password}.AsMechanism()))...)
}

// http sends a request and returns the status and the body. A body that starts with "{" is sent as JSON, any other as a form.
func (u *user) http(path, body string) (int, string) {
	u.t.Helper()
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(u.context(), method, "http://"+u.c.HTTP+path, strings.NewReader(body))
	must(u.t, err)
	req.SetBasicAuth(u.name, u.password)
	if req.Header.Set("Content-Type", "application/x-www-form-urlencoded"); strings.HasPrefix(body, "{") {
		req.Header.Set("Content-Type", "application/json")
	}
	return send(u.t, http.DefaultClient, req)
}

func send(t *testing.T, cl *http.Client, req *http.Request) (int, string) {
	t.Helper()
	resp, err := cl.Do(req)
	must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.StatusCode, string(text)
}

// worksheet runs a statement in the console, and returns the page with its result.
func (u *user) worksheet(sql string) string {
	_, page := u.http("/sql", url.Values{"q": {sql}}.Encode())
	return page
}

// run runs the millrace command, and returns its output.
func run(t *testing.T, env []string, args ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), process.Binary(t), args...)
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}
