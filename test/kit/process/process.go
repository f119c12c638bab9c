// Package process runs the millrace binary for black-box tests: single nodes, clusters and the demo. It sends them SQL and commands, and waits for
// their results. It also provides the tests' clients, and runs other programs beside the nodes.
package process

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/faulty"
	"github.com/millrace/millrace/test/kit/poll"
	"github.com/millrace/millrace/test/kit/ports"
)

// Timeout bounds every wait.
const Timeout = poll.Timeout

// Node is a millrace process. It keeps its addresses and its data directory across restarts.
type Node struct {
	Statements // as admin, on a new connection each

	Name                          string   // n1, unless New received --name
	Program                       string   // the binary of the next start
	Dir                           string   // the data directory
	Args                          []string // additional flags of serve
	Env                           []string // additional NAME=value settings
	GRPC, Gossip, HTTP, PG, Kafka string   // host:port

	log       string // the file with the standard error of all starts
	lastStart int    // the offset in that file at which the last start begins
	child     *Child // of the last start
}

// Address reserves a port of 127.0.0.1 until the test ends, and returns its address. Nothing listens there yet.
func Address(t testing.TB) string {
	t.Helper()
	port, release, err := ports.Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return fmt.Sprint("127.0.0.1:", port)
}

// New returns a node that is not running yet. It is killed when the test ends.
func New(t testing.TB, args ...string) *Node {
	t.Helper()
	home := t.TempDir()
	n := &Node{Name: "n1", Program: Binary(t), Dir: filepath.Join(home, "data"), Args: args, log: filepath.Join(home, "log")}
	n.Statements = Statements{t, func(sql string) (*pgconn.Result, error) { return query(n.URL(), sql) }}
	if i := slices.Index(args, "--name"); i >= 0 {
		n.Name = args[i+1]
	}
	for _, address := range []*string{&n.GRPC, &n.Gossip, &n.HTTP, &n.PG, &n.Kafka} {
		*address = Address(t)
	}
	t.Cleanup(func() {
		n.Kill()
		log := n.Log()
		if _, report, found := strings.Cut(log, "WARNING: DATA RACE"); found {
			t.Errorf("the node reported a data race:%s", report[:min(len(report), 8000)])
		}
		if t.Failed() {
			t.Logf("end of the log of %s:\n%s", n.Name, log[max(0, len(log)-4000):])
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
	args := []string{"serve", "--data", n.Dir, "--name", n.Name, "--listen", n.GRPC, "--gossip", n.Gossip, "--http", n.HTTP, "--pg", n.PG}
	if n.Kafka != "" { // the first release has no such flag
		args = append(args, "--kafka", n.Kafka)
	}
	cmd := exec.Command(n.Program, append(args, n.Args...)...)
	// No test may reach the metadata service of a machine in AWS.
	isolated := append(os.Environ(), "AWS_EC2_METADATA_DISABLED=true", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=", "AWS_CONTAINER_CREDENTIALS_FULL_URI=")
	cmd.Env = append(isolated, n.Env...)
	n.lastStart = len(n.Log())
	child, err := Spawn(cmd, n.log)
	if err != nil {
		n.t.Fatal(err)
	}
	n.child = child
}

// AwaitReady waits until the launched process is ready, and returns the line with which it says so.
func (n *Node) AwaitReady() (line string) {
	n.t.Helper()
	line, err := n.child.AwaitReady(Timeout)
	if err != nil {
		n.t.Fatalf("%s: %v", n.Name, err)
	}
	return line
}

// Starts waits until the launched process is ready, and returns false if it exits instead.
func (n *Node) Starts() bool {
	n.t.Helper()
	_, err := n.child.AwaitReady(Timeout)
	if err != nil && !errors.Is(err, ErrExited) {
		n.t.Fatalf("%s: %v", n.Name, err)
	}
	return err == nil
}

// AwaitExit waits until the launched process has exited, and returns its exit code.
func (n *Node) AwaitExit() int {
	n.t.Helper()
	select {
	case <-n.child.Exited():
	case <-time.After(Timeout):
		n.t.Fatalf("%s is still running after %v", n.Name, Timeout)
	}
	return n.child.Cmd.ProcessState.ExitCode()
}

// Kill sends SIGKILL and waits until the process has exited.
func (n *Node) Kill() { n.end(syscall.SIGKILL) }

// Stop sends SIGTERM and waits until the process has exited.
func (n *Node) Stop() { n.end(syscall.SIGTERM) }

func (n *Node) end(s syscall.Signal) {
	if n.child != nil {
		n.child.Signal(s)
		<-n.child.Exited()
	}
}

// StopCleanly is like Stop, but fails the test unless the exit code is 0.
func (n *Node) StopCleanly() {
	n.t.Helper()
	n.Signal(syscall.SIGTERM)
	if code := n.AwaitExit(); code != 0 {
		n.t.Fatalf("%s stopped with exit code %d", n.Name, code)
	}
}

// Signal sends a signal to the launched process, and does not wait for its effect.
func (n *Node) Signal(s syscall.Signal) { n.child.Signal(s) }

// Pause sends SIGSTOP. It returns when all threads have stopped, because until then the node may still acknowledge a record.
func (n *Node) Pause() {
	n.t.Helper()
	n.Signal(syscall.SIGSTOP)
	for {
		var status syscall.WaitStatus
		_, err := syscall.Wait4(n.child.Cmd.Process.Pid, &status, syscall.WUNTRACED, nil)
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		if err != nil || !status.Stopped() {
			n.t.Fatalf("%s has not stopped: %v, wait status %#x", n.Name, err, status)
		}
		return
	}
}

// Resume ends a Pause.
func (n *Node) Resume() { n.Signal(syscall.SIGCONT) }

// PID returns the ID of the running process, or 0 if it has exited.
func (n *Node) PID() int {
	if !n.child.Running() {
		return 0
	}
	return n.child.Cmd.Process.Pid
}

// Log returns the standard error of all starts so far.
func (n *Node) Log() string {
	log, _ := os.ReadFile(n.log) // the file does not exist before the first start
	return string(log)
}

// LastLog returns the standard error of the last start.
func (n *Node) LastLog() string {
	log := n.Log()
	return log[min(n.lastStart, len(log)):]
}

// Eventually calls check until it returns nil. After Timeout it fails the test with the last error.
func Eventually(t testing.TB, check func() error) {
	t.Helper()
	poll.Poller{Limit: Timeout, Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}.Require(t, check)
}
