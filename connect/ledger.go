package connect

import (
	"cmp"
	"encoding/binary"
	"iter"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/internal/fault"
)

const (
	// maxOpen bounds the unconfirmed changes that a Ledger tracks. Later changes are not tracked, and are repeated after a failure.
	maxOpen = 1 << 18
	// maxSavedOpen bounds Checkpoint.Open.
	maxSavedOpen = 256
)

// Ledger records which changes of one commit the target has confirmed, so that another attempt repeats only the others. Its size does not depend on the size of
// the commit: it describes the changes that were read by their number and a checksum, and lists only those among them that are not confirmed.
//
// Skipping by number requires that each attempt reads the changes in the same order. The checksum detects another order, after which all changes are repeated.
// The methods are safe for concurrent use.
type Ledger struct {
	mu   sync.Mutex
	read prefix
	open map[int64]prefix // by the hash of an unconfirmed change, the changes that precede it
}

// prefix describes the first changes of a commit.
type prefix struct{ count, sum int64 }

func (p prefix) add(hash int64) prefix { return prefix{p.count + 1, (p.sum + hash) & math.MaxInt64} }

// Checkpoint is the stored form of a Ledger: the first Count changes are confirmed, except those in Open. No value is negative.
type Checkpoint struct {
	Count, Sum int64
	Open       []int64
}

// NewLedger returns a ledger that continues from a checkpoint. The zero checkpoint confirms nothing.
func NewLedger(from Checkpoint) *Ledger {
	l := &Ledger{read: prefix{from.Count, from.Sum}, open: map[int64]prefix{}}
	for _, hash := range from.Open {
		l.open[hash] = prefix{}
	}
	return l
}

// Confirmed returns the number of confirmed changes.
func (l *Ledger) Confirmed() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.read.count - int64(len(l.open))
}

// Checkpoint returns the state to store. If too many changes are open, it ends before the first one that it cannot list.
func (l *Ledger) Checkpoint() Checkpoint {
	l.mu.Lock()
	end, open := l.read, maps.Clone(l.open)
	l.mu.Unlock()
	hashes := slices.SortedFunc(maps.Keys(open), func(a, b int64) int { return cmp.Compare(open[a].count, open[b].count) })
	if len(hashes) > maxSavedOpen {
		end, hashes = open[hashes[maxSavedOpen]], hashes[:maxSavedOpen]
	}
	return Checkpoint{Count: end.count, Sum: end.sum, Open: hashes}
}

// hash is part of stored checkpoints.
func (id ChangeID) hash() int64 {
	var b [16]byte
	binary.LittleEndian.PutUint64(b[:], id.Tick)
	binary.LittleEndian.PutUint64(b[8:], id.Number)
	return int64(xxhash.Sum64(b[:]) >> 1)
}

var errReordered = fault.New(fault.Unavailable, "the changes of the interrupted commit were read in another order, so all of them are written again")

// visit moves a reader's place past a change, and sets the change's field Confirmed.
func (l *Ledger) visit(at *prefix, c *Change) error {
	hash := c.ID().hash()
	l.mu.Lock()
	defer l.mu.Unlock()
	if at.count == l.read.count {
		if at.sum != l.read.sum {
			return l.reset()
		}
		if len(l.open) < maxOpen {
			l.open[hash], l.read = *at, at.add(hash)
		}
	}
	if *at = at.add(hash); c.Confirmed {
		delete(l.open, hash)
	} else if _, open := l.open[hash]; !open && at.count <= l.read.count {
		c.Confirmed = true
	}
	return nil
}

// end checks the place of a reader that has seen all changes.
func (l *Ledger) end(at prefix) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if at.count <= l.read.count && at != l.read {
		return l.reset()
	}
	return nil
}

func (l *Ledger) reset() error {
	l.read = prefix{}
	clear(l.open)
	return errReordered
}

// Marked returns all changes, with Confirmed set in those that need not be written again.
func (c *Commit) Marked() iter.Seq2[*Change, error] {
	if c.Ledger == nil {
		return c.Changes
	}
	return func(yield func(*Change, error) bool) {
		var at prefix
		var marked Change
		for change, err := range c.Changes {
			if err == nil {
				marked = *change
				err = c.Ledger.visit(&at, &marked)
			}
			if !yield(&marked, err) || err != nil {
				return
			}
		}
		if err := c.Ledger.end(at); err != nil {
			yield(nil, err)
		}
	}
}

// Pending returns the changes that are not confirmed.
func (c *Commit) Pending() iter.Seq2[*Change, error] {
	return func(yield func(*Change, error) bool) {
		for change, err := range c.Marked() {
			if (err != nil || !change.Confirmed) && !yield(change, err) {
				return
			}
		}
	}
}

// Confirm records that the target has durably stored a change from Pending or Marked. It is safe for concurrent use.
func (c *Commit) Confirm(id ChangeID) {
	if l := c.Ledger; l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.open, id.hash())
	}
}
