//go:build !linux

package javascript

import (
	"os"
	"syscall"
)

// lowerPriority is implemented only for Linux.
func lowerPriority(int) {}

func workerAttributes() *syscall.SysProcAttr { return nil }

// suspend does nothing, because a suspended worker could outlive the node.
func suspend(*os.Process) bool { return false }

func resume(*os.Process) {}
