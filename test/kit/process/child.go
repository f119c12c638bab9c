package process

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// ErrExited is returned by Child.AwaitReady if the process exits instead.
var ErrExited = errors.New("the process exited before it was ready")

// Child is one run of a server, usually of millrace serve. It needs no test, so the chaos suite and the benchmarks use it too.
type Child struct {
	Cmd *exec.Cmd

	ready, exited chan struct{}
	readyLine     string // set before ready is closed
	err           error  // set before exited is closed
}

// Spawn starts a command, and appends its standard error to a file. The process is killed if this process dies.
// A caller that sets cmd.Stdout reads the output itself, and cannot use AwaitReady.
func Spawn(cmd *exec.Cmd, logFile string) (*Child, error) {
	log, err := os.OpenFile(logFile, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var stdout io.Reader = strings.NewReader("")
	if cmd.Stdout == nil {
		if stdout, err = cmd.StdoutPipe(); err != nil {
			return nil, err
		}
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	c := &Child{Cmd: cmd, ready: make(chan struct{}), exited: make(chan struct{})}
	go c.watch(stdout)
	return c, nil
}

func (c *Child) watch(stdout io.Reader) {
	defer close(c.exited)
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "millrace ready ") {
			c.readyLine = lines.Text()
			close(c.ready)
			break
		}
	}
	// Wait closes the pipe, so the output must be read first.
	_, _ = io.Copy(io.Discard, stdout)
	c.err = c.Cmd.Wait()
}

// AwaitReady returns the line with which the process announces that it is ready.
func (c *Child) AwaitReady(limit time.Duration) (line string, err error) {
	select {
	case <-c.ready:
	case <-c.exited:
		if !c.WasReady() {
			return "", ErrExited
		}
	case <-time.After(limit):
		return "", fmt.Errorf("the process is not ready after %v", limit)
	}
	return c.readyLine, nil
}

// WasReady reports whether the process has announced that it is ready.
func (c *Child) WasReady() bool { return closed(c.ready) }

// Running reports whether the process has not exited yet.
func (c *Child) Running() bool { return !closed(c.exited) }

// Exited returns a channel that is closed when the process has exited.
func (c *Child) Exited() <-chan struct{} { return c.exited }

// Wait waits until the process has exited, and returns the result of exec.Cmd.Wait. It can be called more than once.
func (c *Child) Wait() error {
	<-c.exited
	return c.err
}

// Signal sends a signal, unless the process has exited.
func (c *Child) Signal(s syscall.Signal) { _ = c.Cmd.Process.Signal(s) }

func closed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
