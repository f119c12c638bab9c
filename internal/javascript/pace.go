package javascript

import (
	"time"

	"github.com/millrace/millrace/internal/resource"
)

const (
	// slowRequest is the time after which a request gives way to the node's light work.
	slowRequest = 20 * time.Millisecond
	// startAllowance is added to it if an urgent request has to start its worker.
	startAllowance = 200 * time.Millisecond
	// runSlice is how long a throttled worker runs between two suspensions.
	runSlice = 3 * time.Millisecond
)

// pace makes a request that takes longer than patience give way to light work, until stop is called. task may be nil.
func (p *process) pace(task *resource.Meter, patience time.Duration) (stop func()) {
	if task == nil {
		return func() {}
	}
	c := task.Claim().Consumer
	ended, suspended := make(chan struct{}), make(chan time.Duration)
	slow := time.AfterFunc(patience, func() {
		suspended <- p.throttle(ended, func() float64 {
			if c.Shared() {
				if c.NoteSlowWorker(); !p.lowered.Swap(true) {
					lowerPriority(p.cmd.Process.Pid)
				}
			}
			return c.WorkerPart()
		})
	})
	return func() {
		if !slow.Stop() {
			close(ended)
			task.Exclude(<-suspended)
		}
	}
}

// throttle lets the worker run only for a part of the time until ended is closed. It returns how long the worker was suspended, which does not count
// toward the request's timeout.
func (p *process) throttle(ended <-chan struct{}, currentPart func() float64) (suspended time.Duration) {
	wait := func(d time.Duration) bool {
		select {
		case <-ended:
			return false
		case <-time.After(d):
			return true
		}
	}
	for deadline := time.Now().Add(requestTimeout); ; {
		run := slowRequest
		if part := currentPart(); part < 1 && suspend(p.cmd.Process) {
			from := time.Now()
			wait(time.Duration(float64(runSlice) * (1/part - 1)))
			resume(p.cmd.Process)
			suspended, run = suspended+time.Since(from), runSlice
			p.setDeadline(deadline.Add(suspended))
		}
		if !wait(run) {
			return suspended
		}
	}
}
