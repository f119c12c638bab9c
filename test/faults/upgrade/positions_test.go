package upgrade

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// The fixture has a stream, origin, with the IDs 1 to 110. Two paused Kafka sources and a paused Kafka sink copy it through the connection self.
// The source copied and the sink have copied all of it. The source paused was created with start = 'latest', resumed with start = 'earliest',
// and has read 100 records.
func TestConnectorPositions(t *testing.T) {
	for _, release := range releases[1:] {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			n := process.New(t)
			unpack(t, fixture(release, "connectors.tar.gz"), n.Dir)
			n.Restart()
			n.SQL("CREATE OR REPLACE CONNECTION self WITH (type = 'kafka', url = '%s')", n.Kafka)
			n.SQL("ALTER STREAM copied RESUME")
			n.SQL("ALTER STREAM paused RESUME")
			n.SQL("ALTER SINK writer RESUME")
			// The second pass continues from the migrated positions.
			for _, last := range []int{120, 130} {
				n.SQL("INSERT INTO origin SELECT i, 'new' FROM generate_series(%d, %d) i", last-9, last)
				for _, stream := range []string{"copied", "paused", "written"} {
					awaitIDs(t, n, stream, last)
				}
				n.Restart()
			}
		})
	}
}

// awaitIDs waits until a stream has each of count IDs exactly once.
func awaitIDs(t *testing.T, n *process.Node, stream string, count int) {
	t.Helper()
	n.Await("SELECT count(*), count(DISTINCT id) FROM "+stream, fmt.Sprintf("[[%d %[1]d]]", count))
}

// The fixture has a log file of 250 lines and the agent's directory. The node has 200 of the lines, and the agent has buffered the others.
func TestAgentPositions(t *testing.T) {
	for _, release := range releases[1:] {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			n, home := process.New(t), t.TempDir()
			unpack(t, fixture(release, "agent-node.tar.gz"), n.Dir)
			unpack(t, fixture(release, "agent.tar.gz"), home)
			n.Restart()
			for _, last := range []int{260, 270} {
				appendLines(t, home, last-9, last)
				stop := startAgent(t, n, home)
				awaitLines(t, n, last)
				stop()
			}
		})
	}
}

func appendLines(t *testing.T, home string, first, last int) {
	t.Helper()
	var text []byte
	for i := first; i <= last; i++ {
		text = fmt.Appendf(text, "line %d of the application's log\n", i)
	}
	f, err := os.OpenFile(filepath.Join(home, "app.log"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	must(t, err)
	_, err = f.Write(text)
	must(t, errors.Join(err, f.Close()))
}

func awaitLines(t *testing.T, n *process.Node, count int) {
	t.Helper()
	n.Await("SELECT count(*), count(DISTINCT message) FROM logs", fmt.Sprintf("[[%d %[1]d]]", count))
}

// startAgent follows app.log in the directory home, with the node's binary.
func startAgent(t *testing.T, n *process.Node, home string) (stop func()) {
	t.Helper()
	cmd := command(t, n.Program, "agent", "--addr", n.GRPC, "--data", "agent", "--file", "app.log", "--host", "test")
	cmd.Dir, cmd.Stderr = home, t.Output()
	must(t, cmd.Start())
	stop = sync.OnceFunc(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // the process may have exited already
		_ = cmd.Wait()
	})
	t.Cleanup(stop)
	return stop
}
