// Package divergence tests clusters of real processes in which a node has an outdated or empty disk, or is slow.
package divergence

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

type node struct {
	*process.Node
	t    *testing.T
	name string
}

// startThree returns three voters that are in sync. They have the table t with the row 1.
func startThree(t *testing.T, partitions int) (n1, n2, n3 node) {
	n1 = node{process.Start(t, "--partitions", fmt.Sprint(partitions)), t, "n1"}
	n2, n3 = n1.add("n2"), n1.add("n3")
	n1.awaitWhole()
	n1.SQL("CREATE TABLE t (id BIGINT PRIMARY KEY)")
	n1.write("INSERT INTO t VALUES (1)")
	return n1, n2, n3
}

func (n node) add(name string) node {
	return node{process.Start(n.t, "--name", name, "--join", n.Gossip), n.t, name}
}

// awaitWhole waits for three voters and three replicas in sync.
func (n node) awaitWhole() {
	n.t.Helper()
	n.await("the voters", func() (string, error) {
		status, err := n.Describe()
		voters := 0
		for _, m := range status.GetNodes() {
			if m.Voter && m.State == "alive" {
				voters++
			}
		}
		return fmt.Sprint(voters), err
	}, "3")
	n.AwaitInSync(3)
}

// write repeats an INSERT until it is acknowledged.
func (n node) write(insert string) {
	n.t.Helper()
	process.Eventually(n.t, func() error { _, err := n.Try(insert + " ON CONFLICT DO NOTHING"); return err })
}

func (n node) create(table string) {
	n.t.Helper()
	process.Eventually(n.t, func() error {
		_, err := n.Try("CREATE TABLE IF NOT EXISTS " + table + " (id BIGINT PRIMARY KEY)")
		return err
	})
}

func (n node) signal(s syscall.Signal) {
	if err := syscall.Kill(n.PID(), s); err != nil {
		n.t.Error(err)
	}
}

// copyDisk copies the data directory while the node is paused. The result kills the node and puts the copy in place.
func (n node) copyDisk() (revert func()) {
	old := filepath.Join(n.t.TempDir(), "data")
	n.signal(syscall.SIGSTOP)
	process.Eventually(n.t, func() error { // the signal takes effect asynchronously, so a file can still disappear
		os.RemoveAll(old)
		return exec.Command("cp", "-a", n.Dir, old).Run()
	})
	n.signal(syscall.SIGCONT)
	return func() {
		n.Kill()
		n.Dir = old
	}
}

// emptyDisk kills the node and gives it an empty data directory.
func (n node) emptyDisk() {
	n.Kill()
	n.Dir = filepath.Join(n.t.TempDir(), "data")
}

// rejoin starts the node with an empty data directory.
func (n node) rejoin(through node) {
	n.emptyDisk()
	n.Args = []string{"--name", n.name, "--join", through.Gossip}
	n.Restart()
}

func (n node) cli(args ...string) (string, error) {
	out, err := exec.CommandContext(n.t.Context(), n.Program, args...).CombinedOutput()
	return string(out), err
}

// await waits until the result of get, or its error, contains all of want.
func (n node) await(what string, get func() (string, error), want ...string) (got string) {
	n.t.Helper()
	process.Eventually(n.t, func() error {
		var err error
		if got, err = get(); err != nil {
			got = fmt.Sprint(got, " ", err)
		}
		for _, w := range want {
			if !strings.Contains(got, w) {
				return fmt.Errorf("%s on %s: want %q in %s", what, n.name, w, got)
			}
		}
		return nil
	})
	return got
}

func (n node) awaitSQL(sql string, want ...string) string {
	n.t.Helper()
	return n.await(sql, func() (string, error) {
		rows, err := n.Try(sql)
		if err != nil {
			return "", err
		}
		return fmt.Sprint("rows ", rows), nil
	}, want...)
}

func (n node) awaitStatus(want ...string) {
	n.t.Helper()
	n.await("cluster status", func() (string, error) { return n.cli("cluster", "status", "--addr", n.GRPC) }, want...)
}

func (n node) awaitReadiness(want ...string) {
	n.t.Helper()
	n.await("/readyz", func() (string, error) {
		resp, err := http.Get("http://" + n.HTTP + "/readyz")
		if err != nil {
			return "", err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		return resp.Status + " " + string(body), err
	}, want...)
}
