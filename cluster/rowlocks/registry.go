// Package rowlocks tells SKIP LOCKED and NOWAIT which rows other transactions have locked or changed.
//
// The locks are advisory: nothing waits for them, and the validation at COMMIT remains the guarantee. Each node keeps the locks of its own
// sessions in memory. Ordinary transactions therefore send no message, and the locks of a failed node disappear with it.
package rowlocks

import (
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// maxCommitted bounds the keys of committed transactions that a node remembers.
const maxCommitted = 1 << 15

// Key identifies a row by its table's log and its record key. It is never 0.
func Key(table uint64, key []byte) uint64 { return max(logformat.KeyHash(key)+table, 1) }

type lock struct {
	key    uint64
	shared bool
}

// commit is a row that a transaction has written.
type commit struct {
	key  uint64
	tick ids.Tick
}

// registry has the locks of a node's transactions. The size limit of a transaction also bounds its locks.
type registry struct {
	mu        sync.Mutex
	open      map[uint64]*Holder
	committed []commit // a ring
	next      int      // in committed, once that is full
}

// Holder has the locks of one transaction.
type Holder struct {
	registry *registry
	id       uint64
	locks    []lock
}

// Begin returns a holder without locks. The caller must call End.
func (r *registry) Begin() *Holder {
	h := &Holder{registry: r, id: rand.Uint64()}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open == nil {
		r.open = map[uint64]*Holder{}
	}
	r.open[h.id] = h
	return h
}

// Add locks a row, whether or not another transaction has locked it.
func (h *Holder) Add(key uint64, shared bool) {
	h.registry.mu.Lock()
	defer h.registry.mu.Unlock()
	h.locks = append(h.locks, lock{key, shared})
}

// Savepoint returns a function that releases the locks that are added after the call.
func (h *Holder) Savepoint() (rollBack func()) {
	h.registry.mu.Lock()
	defer h.registry.mu.Unlock()
	n := len(h.locks)
	return func() {
		h.registry.mu.Lock()
		defer h.registry.mu.Unlock()
		h.locks = h.locks[:min(n, len(h.locks))]
	}
}

// End releases the locks. tick is that of the commit, or 0. The rows stay locked for older snapshots, which still have their previous values.
func (h *Holder) End(tick ids.Tick) {
	r := h.registry
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.open, h.id)
	for _, l := range h.locks {
		switch {
		case tick == 0 || l.shared:
		case len(r.committed) < maxCommitted:
			r.committed = append(r.committed, commit{l.key, tick})
		default:
			r.committed[r.next], r.next = commit{l.key, tick}, (r.next+1)%maxCommitted
		}
	}
}

// locked returns the rows of a request that conflict with the locks of other transactions.
func (r *registry) locked(req *internalv1.RowLockRequest) (rows []uint32) {
	busy := make(map[uint64]bool, len(req.Keys))
	for _, key := range req.Keys {
		busy[key] = false
	}
	mark := func(key uint64) {
		if _, wanted := busy[key]; wanted {
			busy[key] = true
		}
	}
	r.mu.Lock()
	for id, h := range r.open {
		for _, l := range h.locks {
			if id != req.Transaction && (!l.shared || !req.Shared) {
				mark(l.key)
			}
		}
	}
	for _, c := range r.committed {
		if uint64(c.tick) > req.Snapshot && req.Snapshot != 0 {
			mark(c.key)
		}
	}
	r.mu.Unlock()
	for i, key := range req.Keys {
		if busy[key] {
			rows = append(rows, uint32(i)/req.KeysPerRow)
		}
	}
	return slices.Compact(rows)
}

// grant adds the keys of a request to its transaction, unless that has ended.
func (r *registry) grant(req *internalv1.RowLockRequest) {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := r.open[req.Transaction]
	for _, key := range req.Keys {
		if h != nil && key != 0 {
			h.locks = append(h.locks, lock{key, req.Shared})
		}
	}
}
