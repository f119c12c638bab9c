package collect

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestAgentIsolatesBadRecords(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--max-record", "64KiB")
	text := tempFile(t, "a.log", "before\n"+strings.Repeat("x", 100<<10)+"\nafter\n")
	events := tempFile(t, "a.json", `{"timestamp":"2025-12-26T10:00:00Z","msg":"nul \u0000","user":7}`+"\n")
	a := startAgent(t, n, "[[file]]\npaths = [%q]\n[[file]]\npaths = [%q]\nformat = 'json'", text, events)
	await(t, n, "SELECT message, attributes->>'user' FROM logs ORDER BY message", "after <NULL>; before <NULL>; nul \ufffd 7")
	a.AwaitOutput("--max-record")

	// An invalid first line does not hold up the stream's creation, and a field that a declared stream does not show is reported.
	n.SQL("CREATE STREAM declared (a BIGINT)")
	late := tempFile(t, "late.json", "not JSON\n")
	b := startAgent(t, n, "[[file]]\npaths = [%[1]q]\nformat = 'json'\nstream = 'late'\n[[file]]\npaths = [%[2]q]\nformat = 'json'\nstream = 'declared'", late, events)
	await(t, n, "SELECT count(*) FROM dead_letters('late')", "1")
	appendTo(t, late, `{"n":1}`+"\n")
	await(t, n, "SELECT n FROM late", "1")
	b.AwaitOutput("a field has no column")
}

func TestAgentBuffersWhileClusterIsDown(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	log, port := tempFile(t, "a.log", "1\n"), freePort(t)
	a := startAgent(t, n, "[[file]]\npaths = [%q]\n[[socket]]\nlisten = 'tcp://127.0.0.1:%d'\nstream = 'lines'\n[[metrics]]\nevery = '1s'", log, port)
	await(t, n, "SELECT message FROM logs", "1")
	await(t, n, "SELECT count(*) > 0 FROM metrics WHERE name LIKE 'system.memory.%' AND value > 0", "t")
	n.Kill()
	appendTo(t, log, "2\n")
	conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
	must(t, err)
	fmt.Fprintln(conn, "from a socket")
	conn.Close()
	a.awaitBuffered("lines")
	a.Kill()
	n.Restart()
	if out := process.Output(t, n.Program, "agent", "check", "--config", a.config); !strings.Contains(out, filepath.Base(log)+": 1 files") {
		t.Errorf("agent check printed:\n%s", out)
	}
	a.restart()
	await(t, n, "SELECT message FROM logs ORDER BY message", "1; 2")
	await(t, n, "SELECT message FROM lines", "from a socket")
}
