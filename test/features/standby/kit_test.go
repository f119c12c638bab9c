// Package standby_test checks the promises of docs/operations/standby.md against the binary.
package standby_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/fakes3"
	"github.com/millrace/millrace/test/kit/process"
)

// command is a run of the binary. It is killed when the test ends.
type command struct {
	*process.Program
	t testing.TB
}

func start(t testing.TB, args ...string) *command {
	t.Helper()
	cmd := exec.Command(process.Binary(t), args...)
	cmd.Env = append(os.Environ(), fakes3.Env()...)
	return &command{process.Background(t, cmd), t}
}

// run runs the binary to its end, and checks its exit status.
func run(t testing.TB, status int, args ...string) *command {
	t.Helper()
	c := start(t, args...)
	if got := c.Wait(); got != status {
		t.Fatalf("millrace %s: exit status %d, want %d\n%s", strings.Join(args, " "), got, status, &c.Stdout)
	}
	return c
}

// report is a line that backup or restore prints with --json.
type report struct {
	Backup  string
	At      time.Time
	Bytes   int64
	Written int64
	State   string
}

func (c *command) reports() (all []report) {
	for line := range strings.Lines(c.Stdout.String()) {
		var r report
		if json.Unmarshal([]byte(line), &r) == nil {
			all = append(all, r)
		}
	}
	return all
}

// awaitBackup waits until the command reports a backup of a later moment, and returns the newest.
func (c *command) awaitBackup(after time.Time) (newest report) {
	c.t.Helper()
	process.Eventually(c.t, func() error {
		if !c.Running() {
			c.t.Fatalf("%s has exited", c.Cmd)
		}
		for _, r := range c.reports() {
			newest = r
		}
		if !newest.At.After(after) {
			return fmt.Errorf("%s has reported no backup after %v", c.Cmd, after)
		}
		return nil
	})
	return newest
}

// region is the nodes of a cluster.
type region []*process.Node

// newRegion returns nodes that are not running.
func newRegion(t testing.TB, nodes int, args ...string) (r region) {
	for i := range nodes {
		r = append(r, process.New(t, append([]string{"--name", fmt.Sprint("n", i+1)}, args...)...))
	}
	return r
}

// create starts a new cluster, and waits until every node is a voter with replicas.
func (r region) create(t testing.TB) {
	for i, n := range r {
		if i > 0 {
			n.Args = append(n.Args, "--join", r[0].Gossip)
		}
		n.Restart()
	}
	process.Eventually(t, func() error {
		for _, node := range r[0].Show("SHOW NODES") {
			if node["replicas"] == "0" || node["voter"] != "t" {
				return fmt.Errorf("a node has not joined yet: %v", node)
			}
		}
		return nil
	})
}

func (r region) serve() {
	for _, n := range r {
		n.Launch()
	}
	for _, n := range r {
		n.AwaitReady()
	}
}

func (r region) kill() {
	for _, n := range r {
		n.Kill()
	}
}

// backUp starts a continuous backup.
func (r region) backUp(t testing.TB, archive string, args ...string) *command {
	var addresses []string
	for _, n := range r {
		addresses = append(addresses, n.GRPC)
	}
	return start(t, append([]string{"backup", archive, "--every", "1s", "--json", "--addr", strings.Join(addresses, ",")}, args...)...)
}

// restore starts the same restore for each node.
func (r region) restore(t testing.TB, archive string, args ...string) (all []*command) {
	var peers []string
	for _, n := range r {
		peers = append(peers, n.Gossip)
	}
	for i, n := range r {
		line := []string{"restore", archive, "--data", n.Dir, "--json"}
		if len(r) > 1 {
			line = append(line, "--node", fmt.Sprint(i+1), "--of", fmt.Sprint(len(r)), "--peers", strings.Join(peers, ","), "--replicas", "2")
		}
		all = append(all, start(t, append(line, args...)...))
	}
	return all
}

// failOver follows the manual: it stops the followers, finishes the directories with the newest backup, and starts the nodes. It returns that
// backup, and the bytes that finishing has read.
func (r region) failOver(t testing.TB, archive string, followers []*command) (newest report, read int64) {
	t.Helper()
	for _, f := range followers {
		f.Stop(syscall.SIGTERM)
	}
	list := run(t, 0, "backup", "list", archive, "--json").reports()
	newest = list[len(list)-1]
	for _, c := range r.restore(t, archive, "--backup", newest.Backup, "--live") {
		if status := c.Wait(); status != 0 {
			t.Fatalf("finishing the standby: exit status %d", status)
		}
		read += c.reports()[0].Bytes
	}
	r.serve()
	return newest, read
}

// query retries, because a cluster that has just started or lost a node may not answer yet.
func query(t testing.TB, n *process.Node, sql string) (rows [][]string) {
	t.Helper()
	process.Eventually(t, func() (err error) {
		rows, err = n.Try(sql)
		return err
	})
	return rows
}

// tickTime converts a tick. Ticks are not comparable with the clock, because they run ahead of it after a change of leader.
func tickTime(tick string) time.Time {
	micros, _ := strconv.ParseInt(tick, 10, 64)
	return time.UnixMicro(micros)
}

// now returns the cluster's current tick.
func now(n *process.Node) time.Time { return tickTime(n.SQL("SELECT current_tick()")[0][0]) }

func contains(t testing.TB, text, part string) {
	t.Helper()
	if !strings.Contains(text, part) {
		t.Errorf("%q is missing in:\n%s", part, text)
	}
}
