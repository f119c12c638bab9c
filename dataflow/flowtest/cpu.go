//go:build unix

package flowtest

import "syscall"

// CPUSeconds returns the CPU time of this process. On a busy machine, it is a better basis for benchmarks than elapsed time.
func CPUSeconds() float64 {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	seconds := func(t syscall.Timeval) float64 { return float64(t.Sec) + float64(t.Usec)/1e6 }
	return seconds(u.Utime) + seconds(u.Stime)
}
