package membership

import (
	"bufio"
	"fmt"
	"maps"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

// launch starts a command that serves. ready waits for its ready line, and returns that line's fields.
func launch(t *testing.T, args ...string) (ready func() map[string]string, stop func()) {
	cmd := exec.Command(process.Binary(t), args...)
	cmd.Stderr, cmd.SysProcAttr = t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			t.Errorf("%v: %v", args, err)
		}
	})
	t.Cleanup(stop)
	return func() map[string]string {
		defer time.AfterFunc(process.Timeout, stop).Stop()
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			if _, rest, found := strings.Cut(lines.Text(), " ready "); found {
				fields := map[string]string{}
				for field := range strings.FieldsSeq(rest) {
					key, value, _ := strings.Cut(field, "=")
					fields[key] = value
				}
				return fields
			}
		}
		t.Fatalf("%v did not become ready", args)
		return nil
	}, stop
}

func TestUpJoinAndRetire(t *testing.T) {
	t.Parallel()
	command := func(node map[string]string, args ...string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), process.Binary(t), append(args, "--addr", node["grpc"])...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		return string(out)
	}
	dir, extraDir := t.TempDir(), t.TempDir()
	up := []string{"cluster", "up", "--nodes", "3", "--data", dir, "--partitions", "2"}
	ready, stop := launch(t, up...)
	first := ready()
	command(first, "sql", "-c", "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 100)")

	join := []string{"serve", "--data", extraDir, "--join", first["gossip"]}
	extraReady, stopExtra := launch(t, join...)
	extra := extraReady()
	// The command talks to the very node that it removes.
	if out := command(first, "cluster", "drain", "n1", "--remove"); !strings.Contains(out, "drained and removed") || strings.Contains(out, "warning") {
		t.Errorf("the drain printed\n%s", out)
	}
	stopExtra()
	stop()

	extraReady, _ = launch(t, join...)
	ready, _ = launch(t, up...)
	if again := extraReady(); !maps.Equal(again, extra) {
		t.Errorf("the added node was %v, and restarted as %v", extra, again)
	}
	if first = ready(); first["nodes"] != "2" {
		t.Errorf("after the removal of a node: %v", first)
	}
	if out := command(first, "sql", "-c", "SELECT sum(id) FROM t"); !strings.Contains(out, fmt.Sprint(100*101/2)) {
		t.Errorf("after the restart:\n%s", out)
	}
}
