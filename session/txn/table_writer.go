package txn

import (
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
)

// tableWriter is this node's state for changing one table.
type tableWriter struct {
	turn    chan struct{} // holds one token; statements that have conflicted retry one at a time
	numbers numberBlock
	lock    atomic.Pointer[lockChange] // the last one that a writer has seen
}

// tableWriters are the writers of all tables.
type tableWriters struct {
	mu sync.Mutex
	of map[ids.StreamID]*tableWriter
}

func (w *tableWriters) writer(log ids.StreamID) *tableWriter {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.of == nil {
		w.of = map[ids.StreamID]*tableWriter{}
	}
	t := w.of[log]
	if t == nil {
		t = &tableWriter{turn: make(chan struct{}, 1)}
		t.turn <- struct{}{}
		w.of[log] = t
	}
	return t
}

// configure removes the writers of dropped tables.
func (w *tableWriters) configure(c *catalogcache.Snapshot) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for log := range w.of {
		if c.Streams[log] == nil && c.SequenceByID(uint64(log)) == nil {
			delete(w.of, log)
		}
	}
}
