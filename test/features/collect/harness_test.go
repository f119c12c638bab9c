package collect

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

func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// daemon is a program that runs in the background until the test ends.
type daemon struct {
	t    *testing.T
	args []string
	log  string
	cmd  *exec.Cmd
}

func startDaemon(t *testing.T, args ...string) *daemon {
	d := &daemon{t: t, args: args, log: tempFile(t, "log", "")}
	t.Cleanup(func() {
		if d.kill(); t.Failed() {
			out := d.output()
			t.Logf("end of the output of %s:\n%s", args[0], out[max(0, len(out)-2000):])
		}
	})
	d.restart()
	return d
}

func (d *daemon) restart() {
	d.kill()
	log, err := os.OpenFile(d.log, os.O_WRONLY|os.O_APPEND, 0)
	must(d.t, err)
	defer log.Close()
	d.cmd = exec.Command(d.args[0], d.args[1:]...)
	d.cmd.Stdout, d.cmd.Stderr = log, log
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	must(d.t, d.cmd.Start())
}

// kill kills the program and its children.
func (d *daemon) kill() {
	if d.cmd != nil {
		_ = syscall.Kill(-d.cmd.Process.Pid, syscall.SIGKILL) // it may have exited already
		_ = d.cmd.Wait()
		d.cmd = nil
	}
}

func (d *daemon) output() string {
	out, err := os.ReadFile(d.log)
	must(d.t, err)
	return string(out)
}

func (d *daemon) awaitOutput(text string) {
	d.t.Helper()
	process.Eventually(d.t, func() error {
		if !strings.Contains(d.output(), text) {
			return fmt.Errorf("the output lacks %q", text)
		}
		return nil
	})
}

// agent is a running millrace agent.
type agent struct {
	*daemon
	config, data string
}

func startAgent(t *testing.T, n *process.Node, inputs string, args ...any) *agent {
	a := &agent{data: t.TempDir()}
	a.config = tempFile(t, "agent.toml", fmt.Sprintf("addr = [%q]\ndata = %q\n", n.GRPC, a.data)+fmt.Sprintf(inputs, args...))
	a.daemon = startDaemon(t, n.Program, "agent", "--config", a.config)
	return a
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
