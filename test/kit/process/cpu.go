//go:build bench

package process

import (
	"math"
	"time"

	gopsutil "github.com/shirou/gopsutil/v4/process"
)

// CPUSeconds returns the CPU time that the node's process has used.
func (n *Node) CPUSeconds() float64 {
	times, err := (&gopsutil.Process{Pid: int32(n.PID())}).Times()
	if err != nil {
		n.t.Fatal(err)
	}
	return times.User + times.System
}

// AwaitIdle waits until the node has used less than a tenth of a core for a period.
func (n *Node) AwaitIdle(period time.Duration) {
	for before := math.Inf(-1); n.CPUSeconds()-before > period.Seconds()/10; time.Sleep(period) {
		before = n.CPUSeconds()
	}
}
