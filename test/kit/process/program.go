package process

import (
	"bytes"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Program is a process other than a node, such as an agent, a continuous backup or a peer. It is killed with its children when the test ends.
type Program struct {
	Cmd            *exec.Cmd
	Stdout, Stderr Buffer

	t      testing.TB
	exited chan struct{}
}

// Background starts a command, and collects its output. If the test fails, the end of that output is logged.
func Background(t testing.TB, cmd *exec.Cmd) *Program {
	t.Helper()
	p := &Program{Cmd: cmd, t: t, exited: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = &p.Stdout, &p.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	cmd.WaitDelay = time.Second // a child in another process group may keep the pipes open
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		_ = cmd.Wait() // Wait returns the exit status
		close(p.exited)
	}()
	t.Cleanup(func() {
		p.Kill()
		if out := p.Output(); t.Failed() && out != "" {
			t.Logf("end of the output of %.300s:\n%s", cmd, out[max(0, len(out)-2000):])
		}
	})
	return p
}

// Run runs a command to its end, and fails the test unless it exits with a status.
func Run(t testing.TB, status int, cmd *exec.Cmd) (stdout, stderr string) {
	t.Helper()
	var out, messages strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &messages
	if err := cmd.Run(); cmd.ProcessState.ExitCode() != status || cmd.ProcessState == nil {
		t.Fatalf("%.300s: %v, want exit status %d\n%.2000s%s", cmd, err, status, &out, &messages)
	}
	return out.String(), messages.String()
}

// Output runs a program that must succeed, and returns its standard output followed by its standard error.
func Output(t testing.TB, program string, args ...string) string {
	t.Helper()
	stdout, stderr := Run(t, 0, exec.CommandContext(t.Context(), program, args...))
	return stdout + stderr
}

// Output returns the standard output so far, followed by the standard error.
func (p *Program) Output() string { return p.Stdout.String() + p.Stderr.String() }

// AwaitOutput waits until the program has printed a text.
func (p *Program) AwaitOutput(text string) {
	p.t.Helper()
	Eventually(p.t, func() error {
		if !strings.Contains(p.Output(), text) {
			return fmt.Errorf("%.300s has not printed %q", p.Cmd, text)
		}
		return nil
	})
}

// Running reports whether the program has not exited yet.
func (p *Program) Running() bool { return !closed(p.exited) }

// Wait waits until the program has exited, and returns its exit status.
func (p *Program) Wait() (status int) {
	p.t.Helper()
	select {
	case <-p.exited:
	case <-time.After(Timeout):
		p.t.Fatalf("%.300s is still running after %v", p.Cmd, Timeout)
	}
	return p.Cmd.ProcessState.ExitCode()
}

// Stop sends a signal to the program alone, and then waits like Wait.
func (p *Program) Stop(s syscall.Signal) (status int) {
	p.t.Helper()
	_ = p.Cmd.Process.Signal(s) // it may have exited
	return p.Wait()
}

// Kill kills the program and its children, and waits until it has exited.
func (p *Program) Kill() {
	p.t.Helper()
	if p.Running() { // otherwise another process may have its ID
		_ = syscall.Kill(-p.Cmd.Process.Pid, syscall.SIGKILL) // it may have exited just now
	}
	p.Wait()
}

// Buffer collects the output of a process, and can be read while the process runs.
type Buffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
