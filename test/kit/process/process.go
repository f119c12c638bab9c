// Package process runs the millrace binary as a single-node cluster for tests outside package test, such as the connectors' oracle tests.
package process

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/test/kit/faulty"
	"github.com/millrace/millrace/test/kit/ports"
)

// Timeout bounds every wait. It is generous because CI machines are busy.
const Timeout = 2 * time.Minute

// Node is a millrace process. It keeps its addresses and its data directory across restarts.
type Node struct {
	Program                       string   // the binary of the next start
	Dir                           string   // the data directory
	Args                          []string // additional flags of serve
	Env                           []string // additional NAME=value settings
	GRPC, Gossip, HTTP, PG, Kafka string   // host:port

	t      testing.TB
	log    string
	cmd    *exec.Cmd
	ready  chan struct{}
	exited chan struct{}
}

// New returns a node that is not running yet. It is killed when the test ends.
func New(t testing.TB, args ...string) *Node {
	t.Helper()
	home := t.TempDir()
	n := &Node{Program: Binary(t), Dir: filepath.Join(home, "data"), Args: args, t: t, log: filepath.Join(home, "log")}
	for _, address := range []*string{&n.GRPC, &n.Gossip, &n.HTTP, &n.PG, &n.Kafka} {
		port, release, err := ports.Reserve()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(release)
		*address = fmt.Sprint("127.0.0.1:", port)
	}
	t.Cleanup(func() {
		n.Kill()
		log := n.Log()
		if _, report, found := strings.Cut(log, "WARNING: DATA RACE"); found {
			t.Errorf("the node reported a data race:%s", report[:min(len(report), 8000)])
		}
		if t.Failed() {
			t.Logf("end of the node's log:\n%s", log[max(0, len(log)-4000):])
		}
	})
	return n
}

// Start starts a new node and waits until it is ready.
func Start(t testing.TB, args ...string) *Node {
	t.Helper()
	n := New(t, args...)
	n.Restart()
	return n
}

// StartWithShortIntervals is like Start, but the node checkpoints its views and applies retention ten times a second, and keeps replaced views
// and old row versions only for seconds. It is for tests that would otherwise wait for these.
func StartWithShortIntervals(t testing.TB, args ...string) *Node {
	t.Helper()
	n := New(t, args...)
	n.Program, n.Env = FaultyBinary(t), []string{faulty.Interval + "=100ms", faulty.Grace + "=1s", faulty.Retained + "=2s"}
	n.Restart()
	return n
}

// Restart kills the process if it is running, starts it, and waits until it is ready.
func (n *Node) Restart() {
	n.t.Helper()
	n.Launch()
	n.AwaitReady()
}

// Launch is like Restart, but does not wait. The nodes of a cluster become ready only when a quorum of them runs.
func (n *Node) Launch() {
	n.t.Helper()
	n.Kill()
	log, err := os.OpenFile(n.log, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		n.t.Fatal(err)
	}
	defer log.Close()
	args := []string{"serve", "--data", n.Dir, "--name", "n1", "--listen", n.GRPC, "--gossip", n.Gossip, "--http", n.HTTP, "--pg", n.PG}
	if n.Kafka != "" { // the first release has no such flag
		args = append(args, "--kafka", n.Kafka)
	}
	cmd := exec.Command(n.Program, append(args, n.Args...)...)
	// No test may reach the metadata service of a machine in AWS.
	isolated := append(os.Environ(), "AWS_EC2_METADATA_DISABLED=true", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=", "AWS_CONTAINER_CREDENTIALS_FULL_URI=")
	cmd.Env, cmd.Stderr = append(isolated, n.Env...), log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		n.t.Fatal(err)
	}
	ready, exited := make(chan struct{}), make(chan struct{})
	n.cmd, n.ready, n.exited = cmd, ready, exited
	go func() {
		defer close(exited)
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			if strings.HasPrefix(lines.Text(), "millrace ready ") {
				close(ready)
				break
			}
		}
		io.Copy(io.Discard, stdout)
		cmd.Wait()
	}()
}

// AwaitReady waits until the launched process is ready.
func (n *Node) AwaitReady() {
	n.t.Helper()
	if !n.Starts() {
		n.t.Fatal("the node exited before it was ready")
	}
}

// Starts waits until the launched process is ready, and returns false if it exits instead.
func (n *Node) Starts() bool {
	n.t.Helper()
	select {
	case <-n.ready:
		return true
	case <-n.exited:
	case <-time.After(Timeout):
		n.t.Fatalf("the node is not ready after %v", Timeout)
	}
	return false
}

// Kill sends SIGKILL and waits until the process has exited.
func (n *Node) Kill() { n.signal(syscall.SIGKILL) }

// Stop sends SIGTERM and waits until the process has exited.
func (n *Node) Stop() { n.signal(syscall.SIGTERM) }

func (n *Node) signal(s syscall.Signal) {
	if n.cmd != nil {
		_ = n.cmd.Process.Signal(s) // the process may have exited already
		<-n.exited
		n.cmd = nil
	}
}

// Log returns the standard error of all starts so far.
func (n *Node) Log() string {
	log, _ := os.ReadFile(n.log) // the file does not exist before the first start
	return string(log)
}

// URL returns the address for PostgreSQL clients.
func (n *Node) URL() string { return "postgres://admin@" + n.PG + "/millrace?sslmode=disable" }

// Null is the text by which Query represents NULL.
const Null = "<NULL>"

// Try runs statements on a new connection and returns the rows of the last one, in PostgreSQL's text format.
func (n *Node) Try(sql string) ([][]string, error) { return Query(n.URL(), sql) }

// SQL is like Try, but an error fails the test.
func (n *Node) SQL(format string, args ...any) [][]string {
	n.t.Helper()
	if len(args) > 0 {
		format = fmt.Sprintf(format, args...)
	}
	rows, err := n.Try(format)
	if err != nil {
		n.t.Fatalf("%s: %v", format, err)
	}
	return rows
}

// Show runs a statement, such as SHOW SOURCES, and returns each row as a map from column names to values.
func (n *Node) Show(sql string) []map[string]string {
	n.t.Helper()
	result, err := query(n.URL(), sql)
	if err != nil {
		n.t.Fatalf("%s: %v", sql, err)
	}
	var rows []map[string]string
	for _, row := range texts(result) {
		named := map[string]string{}
		for i, value := range row {
			named[result.FieldDescriptions[i].Name] = value
		}
		rows = append(rows, named)
	}
	return rows
}

// Query runs statements on any server that speaks PostgreSQL's protocol, and returns the rows of the last one.
func Query(url, sql string) ([][]string, error) {
	result, err := query(url, sql)
	if err != nil {
		return nil, err
	}
	return texts(result), nil
}

func query(url, sql string) (*pgconn.Result, error) {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	conn, err := pgconn.Connect(ctx, url)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil || len(results) == 0 {
		return &pgconn.Result{}, err
	}
	return results[len(results)-1], nil
}

func texts(result *pgconn.Result) [][]string {
	rows := make([][]string, len(result.Rows))
	for i, row := range result.Rows {
		for _, value := range row {
			if value == nil {
				value = []byte(Null)
			}
			rows[i] = append(rows[i], string(value))
		}
	}
	return rows
}

// Eventually calls check until it returns nil. After Timeout it fails the test with the last error.
func Eventually(t testing.TB, check func() error) {
	t.Helper()
	deadline := time.Now().Add(Timeout)
	backoff := retry.Backoff{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}
	for {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("after %v: %v", Timeout, err)
		}
		time.Sleep(backoff.Next())
	}
}

// PID returns the ID of the running process, or 0 if it has exited.
func (n *Node) PID() int {
	select {
	case <-n.exited:
		return 0
	default:
		return n.cmd.Process.Pid
	}
}
