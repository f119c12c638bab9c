package reading

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/ids"
)

// Written is the newest tick that any session or service on this node has written at. All reads wait for it, because an application with a
// connection pool expects each connection to see the writes of the others.
type Written struct{ tick, start atomic.Uint64 }

// Start records the tick at which the node became ready. Whatever the node acknowledged before it restarted is at or below that tick.
func (w *Written) Start(t ids.Tick) {
	w.start.Store(uint64(t))
	w.Raise(t)
}

// Started returns the tick that was passed to Start, or 0.
func (w *Written) Started() ids.Tick { return ids.Tick(w.start.Load()) }

// Newest returns the tick, or 0 before the first write.
func (w *Written) Newest() ids.Tick { return ids.Tick(w.tick.Load()) }

// Raise records the tick of a committed write.
func (w *Written) Raise(t ids.Tick) {
	for {
		old := w.tick.Load()
		if uint64(t) <= old || w.tick.CompareAndSwap(old, uint64(t)) {
			return
		}
	}
}
