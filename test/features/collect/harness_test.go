package collect

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/ports"
	"github.com/millrace/millrace/test/kit/process"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func appendTo(t *testing.T, path, text string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	must(t, err)
	defer f.Close()
	_, err = f.WriteString(text)
	must(t, err)
}

// tempFile returns the path of a new file in a directory of its own.
func tempFile(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	appendTo(t, path, text)
	return path
}

func freePort(t *testing.T) int {
	port, release, err := ports.Reserve()
	must(t, err)
	t.Cleanup(release)
	return port
}

// agent is a running millrace agent.
type agent struct {
	*process.Program
	t            *testing.T
	config, data string
}

func startAgent(t *testing.T, n *process.Node, inputs string, args ...any) *agent {
	a := &agent{t: t, data: t.TempDir()}
	a.config = tempFile(t, "agent.toml", fmt.Sprintf("addr = [%q]\ndata = %q\n", n.GRPC, a.data)+fmt.Sprintf(inputs, args...))
	a.Program = process.Background(t, exec.Command(n.Program, "agent", "--config", a.config))
	return a
}

func (a *agent) restart() {
	a.Kill()
	a.Program = process.Background(a.t, exec.Command(a.Cmd.Path, a.Cmd.Args[1:]...))
}

// awaitBuffered waits until the agent has written to its buffer for a stream.
func (a *agent) awaitBuffered(stream string) {
	a.t.Helper()
	process.Eventually(a.t, func() error {
		segments, _ := filepath.Glob(filepath.Join(a.data, stream, "*.entries"))
		for _, path := range segments {
			if info, err := os.Stat(path); err == nil && info.Size() > 0 {
				return nil
			}
		}
		return fmt.Errorf("the buffer of %s is empty", stream)
	})
}

// await waits until a query returns these rows, written as "a b; c d".
func await(t *testing.T, n *process.Node, query, want string) {
	t.Helper()
	process.Eventually(t, func() error {
		rows, err := n.Try(query)
		var lines []string
		for _, row := range rows {
			lines = append(lines, strings.Join(row, " "))
		}
		if got := strings.Join(lines, "; "); err != nil || got != want {
			return fmt.Errorf("%s\ngot  %.1000s (error: %v)\nwant %.1000s", query, got, err, want)
		}
		return nil
	})
}

// post sends a request and checks the status and a part of the response.
func post(t *testing.T, n *process.Node, path, body string, status int, says string) {
	t.Helper()
	resp, err := http.Post("http://"+n.HTTP+path, "application/json", strings.NewReader(body))
	must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != status || !strings.Contains(string(text), says) {
		t.Fatalf("%s: got %d %s (error: %v), want %d with %q", path, resp.StatusCode, text, err, status, says)
	}
}
