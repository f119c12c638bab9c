//go:build unix

package agent

import (
	"os/exec"
	"syscall"
)

// inGroup has a command end together with all that it has started: a shell ends alone.
func inGroup(c *exec.Cmd) {
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGTERM) }
}
