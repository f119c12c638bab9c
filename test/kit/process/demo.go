package process

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"
)

// Demo is a process of millrace demo.
type Demo struct {
	t      testing.TB
	output string // a file
	exited chan struct{}
}

// StartDemo runs millrace demo with arguments. When the test ends, the demo is interrupted, and must exit cleanly and leave no files.
func StartDemo(t testing.TB, args ...string) *Demo {
	t.Helper()
	d := &Demo{t: t, output: filepath.Join(t.TempDir(), "output"), exited: make(chan struct{})}
	out, err := os.Create(d.output)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	temporary := t.TempDir()
	cmd := exec.Command(Binary(t), append([]string{"demo"}, args...)...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = temporary, append(os.Environ(), "TMPDIR="+temporary), out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var exit error
	go func() {
		exit = cmd.Wait()
		close(d.exited)
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt) // the process may have exited already
		select {
		case <-d.exited:
		case <-time.After(Timeout):
			_ = cmd.Process.Kill()
			<-d.exited
		}
		left, err := os.ReadDir(temporary)
		if err = errors.Join(exit, err); err != nil || len(left) > 0 {
			t.Errorf("the demo ended with the error %v and left the files %v", err, left)
		}
		if t.Failed() {
			t.Logf("output of the demo:\n%s", d.Output())
		}
	})
	return d
}

// Output returns what the demo has printed so far.
func (d *Demo) Output() string {
	text, err := os.ReadFile(d.output)
	if err != nil {
		d.t.Fatal(err)
	}
	return string(text)
}

// Await waits until the output matches a regular expression, and returns the text of its first group.
func (d *Demo) Await(pattern string) (group string) {
	d.t.Helper()
	re := regexp.MustCompile(pattern)
	Eventually(d.t, func() error {
		exited := false
		select {
		case <-d.exited:
			exited = true
		default:
		}
		if match := re.FindStringSubmatch(d.Output()); match != nil {
			group = match[1]
			return nil
		}
		if exited {
			d.t.Fatalf("the demo exited without printing %s", pattern)
		}
		return fmt.Errorf("the demo has not printed %s", pattern)
	})
	return group
}

// HTTP returns the URL of the node's HTTP port.
func (d *Demo) HTTP() string { return d.Await(`dashboard: +(\S+)/dashboards/`) }

// URL returns the address of an example's node for PostgreSQL clients.
func (d *Demo) URL() string { return d.Await(`psql (postgresql://\S+)\n`) + "?sslmode=disable" }
