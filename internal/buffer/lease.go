package buffer

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/invariants"
)

// Lease counts the holders of a buffer, which returns to its pool after the last one. A holder that never calls Release only leaves the buffer
// to the garbage collector, so that is the safe choice on any unusual path. A nil Lease does nothing.
type Lease struct {
	pool    *Pool
	bytes   []byte
	holders atomic.Int32
}

// Lease returns n bytes with undefined contents, which the caller holds. The Lease is nil if they are too few or too many for the pool.
func (p *Pool) Lease(n int) ([]byte, *Lease) {
	if !p.recycles(n) {
		return make([]byte, n), nil
	}
	b := p.fitting(n)[:n]
	return b[:n:n], p.Adopt(b)
}

// Adopt returns a lease of b, which the caller holds, or nil as Lease does. Nothing else may refer to b's memory, up to its capacity.
func (p *Pool) Adopt(b []byte) *Lease {
	if !p.recycles(len(b)) {
		return nil
	}
	l := &Lease{pool: p, bytes: b}
	l.holders.Store(1)
	return l
}

// Hold adds a holder, and returns l. The buffer must have one already.
func (l *Lease) Hold() *Lease {
	if l != nil && l.holders.Add(1) <= 1 && invariants.Enabled {
		invariants.Failed("a buffer is held after its last release")
	}
	return l
}

// Release removes a holder.
func (l *Lease) Release() {
	if l != nil && l.holders.Add(-1) == 0 {
		l.pool.Free(l.bytes)
	}
}
