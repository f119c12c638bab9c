package javascript

import (
	"fmt"
	"os"
	"strconv"
	"syscall"
)

// slowNiceness gives a worker a tenth of the CPU time of each thread that competes with it.
const slowNiceness = 10

// lowerPriority lets other processes run before a worker. Linux keeps a priority for each thread. An error means that the thread has ended, or that
// its priority is lower already.
func lowerPriority(pid int) {
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	for _, thread := range threads {
		if id, err := strconv.Atoi(thread.Name()); err == nil {
			_ = syscall.Setpriority(syscall.PRIO_PROCESS, id, slowNiceness)
		}
	}
}

// workerAttributes resumes a suspended worker when the node dies, so that it can exit.
func workerAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGCONT} }

// suspend stops a worker until resume is called, and reports whether it could.
func suspend(p *os.Process) bool { return p.Signal(syscall.SIGSTOP) == nil }

func resume(p *os.Process) { _ = p.Signal(syscall.SIGCONT) } // fails only if the worker has ended
