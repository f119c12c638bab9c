package yield

import (
	"syscall"
	"time"
)

// Sleep blocks the calling thread for a short time, and may return early. On Linux, Go waits for timers in whole milliseconds, so each
// time.Sleep would make the other timers of the process up to a millisecond late.
func Sleep(d time.Duration) {
	ts := syscall.NsecToTimespec(int64(d))
	_ = syscall.Nanosleep(&ts, nil) // a signal interrupts it
}
