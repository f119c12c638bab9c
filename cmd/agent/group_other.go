//go:build !unix

package agent

import "os/exec"

// inGroup does nothing here: there are no groups of processes that end together.
func inGroup(*exec.Cmd) {}
