package replica

import (
	"github.com/millrace/millrace/partition/logformat"
)

// writeQueue numbers a replica's writes, and tracks which are on disk. The driver completes them in order.
type writeQueue struct {
	last, done uint64         // the numbers of the last write that was issued, and of the last that is durable
	pending    []pendingWrite // the writes after done
}

// pendingWrite is a write that is not durable yet. Once it is, the log is durable through lsn.
type pendingWrite struct {
	op  uint64
	lsn logformat.LSN
}

// add returns the number of a new write, at which the log ends at lsn.
func (w *writeQueue) add(lsn logformat.LSN) uint64 {
	w.last++
	w.pending = append(w.pending, pendingWrite{w.last, lsn})
	return w.last
}

// complete removes and returns the writes through op. The result is valid until the next add.
func (w *writeQueue) complete(op uint64) []pendingWrite {
	w.done = op
	n := 0
	for n < len(w.pending) && w.pending[n].op <= op {
		n++
	}
	completed := w.pending[:n]
	if n == len(w.pending) {
		w.pending = w.pending[:0]
	} else {
		w.pending = w.pending[n:]
	}
	return completed
}

// truncate keeps the pending writes from making an LSN after end durable, because other entries will reuse those LSNs.
func (w *writeQueue) truncate(end logformat.LSN) {
	for i := range w.pending {
		w.pending[i].lsn = min(w.pending[i].lsn, end)
	}
}
