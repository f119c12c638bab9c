// Package yield lets goroutines that compute for long share the processors with those that have little to do, and are waited for.
//
// Go takes a processor away after 10 ms, and looks at the network as seldom while all of them are busy. An append or a tick goes through several
// goroutines and connections, and would wait as long for each.
package yield

import (
	"runtime"
	"time"
)

// slice is for how long a goroutine keeps its processor.
const slice = 500 * time.Microsecond

// Turn is a goroutine's time on a processor. The zero value begins with its first Check. Not safe for concurrent use.
type Turn struct {
	began time.Time
	steps uint8
}

// Check lets other goroutines run if the turn has lasted long enough. It costs a look at the clock.
func (t *Turn) Check() {
	now := time.Now()
	if t.began.IsZero() {
		t.began = now
	}
	if now.Sub(t.began) < slice {
		return
	}
	if !network.yield(now) {
		runtime.Gosched()
	}
	t.began = time.Now()
}

// Step is Check for work that comes in many steps of microseconds.
func (t *Turn) Step() {
	if t.steps++; t.steps%8 == 0 {
		t.Check()
	}
}

// End is for when the goroutine has waited, or another one goes on.
func (t *Turn) End() { *t = Turn{} }
