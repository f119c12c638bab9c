package resource

import (
	"os"
	"time"

	"github.com/shirou/gopsutil/v4/cpu"
	"github.com/shirou/gopsutil/v4/process"
)

// IdleMeter measures how much processor time neither this process nor any other uses. It is not safe for concurrent use.
type IdleMeter struct {
	// Processors is how many the process may use, which in a container is less than the machine has.
	Processors float64

	at        time.Time
	idle, own float64 // seconds
}

// Idle returns the average number of idle processors since the last call. It returns 0 at first, and if the system does not report it.
func (m *IdleMeter) Idle() float64 {
	machine, err := cpu.Times(false)
	if err != nil || len(machine) == 0 {
		return 0
	}
	own := ProcessCPU(os.Getpid())
	if own == 0 {
		return 0
	}
	before := *m
	m.at, m.idle, m.own = time.Now(), machine[0].Idle+machine[0].Iowait, own.Seconds()
	if before.at.IsZero() {
		return 0
	}
	seconds := m.at.Sub(before.at).Seconds()
	return max(0, min((m.idle-before.idle)/seconds, m.Processors-(m.own-before.own)/seconds))
}

// ProcessCPU returns the CPU time of a process, or 0 if the system does not report it.
func ProcessCPU(pid int) time.Duration {
	times, err := (&process.Process{Pid: int32(pid)}).Times()
	if err != nil {
		return 0
	}
	return time.Duration((times.User + times.System) * float64(time.Second))
}
