package core

import (
	"bufio"
	"os/exec"
	"syscall"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// The systemd unit does not restart a node after status 2, or after an end by SIGHUP.
func TestCrashIsNoUsageError(t *testing.T) {
	t.Parallel()
	const free = "127.0.0.1:0"
	cmd := exec.CommandContext(t.Context(), process.Binary(t), "serve", "--data", t.TempDir(), "--listen", free, "--gossip", free, "--http", free, "--pg", free, "--kafka", free)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil || !bufio.NewScanner(out).Scan() {
		t.Fatalf("the node has not started: %v", err)
	}
	_, _ = cmd.Process.Signal(syscall.SIGHUP), cmd.Process.Signal(syscall.SIGABRT) // the status shows their effect
	err = cmd.Wait()
	if cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGABRT {
		t.Error(err)
	}
}
