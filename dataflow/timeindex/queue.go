package timeindex

import (
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/buffer"
)

// Queue is a range of state entries that are removed in time order. The operator writes the entries itself, with keys from
// AppendKey, and calls Note for each.
//
// State: (op, space, time, ...).
type Queue struct {
	index, space byte
	state        opstate.State
	due          int64 // a lower bound of the times
	hasDue       bool
	first        []byte // no entry has a key below it: what was there is gone, and a Scan would walk over all of that
	popped       int64  // the highest time that pop has removed
	key          []byte
	gone         []byte // keys to delete, each after its length
}

// Due returns a lower bound of the entries' times, if HasDue is true.
func (w *Queue) Due() int64 { return w.due }

// HasDue reports whether the queue may have entries.
func (w *Queue) HasDue() bool { return w.hasDue }

// NewQueue returns the Queue in one key space of an operator. Call Load before using it.
func NewQueue(b *operator.Builder, space byte) Queue {
	return Queue{index: b.Index, space: space, state: b.Env.State, first: []byte{b.Index, space}, popped: math.MinInt64}
}

// AppendKey appends the key prefix for a time.
func (w *Queue) AppendKey(dst []byte, at int64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, w.index, w.space), uint64(at)^1<<63)
}

// KeyBytes is the length of the prefix that Queue.AppendKey writes.
const KeyBytes = 2 + 8

// KeyTime returns the time in the key of an entry, which has at least KeyBytes.
func KeyTime(key []byte) int64 { return int64(binary.BigEndian.Uint64(key[2:]) ^ 1<<63) }

// Note records that an entry with this time was written.
func (w *Queue) Note(at int64) {
	if at <= w.popped {
		w.first, w.popped = w.AppendKey(w.first[:0], at), max(at, math.MinInt64+1)-1
	}
	if !w.hasDue || at < w.due {
		w.due, w.hasDue = at, true
	}
}

// Pop passes the entries up to now to fn until it returns false, and deletes all that fn has received.
func (w *Queue) Pop(now int64, fn func(key, value []byte) (bool, error)) error {
	hi := []byte{w.index, w.space + 1}
	if now < math.MaxInt64 {
		hi = w.AppendKey(nil, now+1)
	}
	w.gone = w.gone[:0]
	err := w.state.Scan(w.first, hi, func(key, value []byte) (bool, error) {
		if len(key) < KeyBytes {
			return false, opstate.Corrupted("a held row of operator %d doesn't decode", w.index)
		}
		w.gone = append(binary.AppendUvarint(w.gone, uint64(len(key))), key...)
		return fn(key, value)
	})
	if err != nil {
		return err
	}
	for rest := w.gone; len(rest) > 0; {
		n, size := binary.Uvarint(rest)
		end := size + int(n)
		if err := w.state.Delete(rest[size:end]); err != nil {
			return err
		}
		w.first = append(append(w.first[:0], rest[size:end]...), 0)
		w.popped = KeyTime(w.first)
		rest = rest[end:]
	}
	if cap(w.gone) > buffer.KeptBytes {
		w.gone = nil
	}
	return w.Load()
}

// Scan visits all entries in time order without removing them; see opstate.State.
func (w *Queue) Scan(fn func(key, value []byte) (bool, error)) error {
	return w.state.Scan(w.first, []byte{w.index, w.space + 1}, fn)
}

// ScanFrom is like Scan for the entries at or after a time.
func (w *Queue) ScanFrom(at int64, fn func(key, value []byte) (bool, error)) error {
	return w.state.Scan(w.AppendKey(nil, at), []byte{w.index, w.space + 1}, fn)
}

// Load reads the earliest time from the state.
func (w *Queue) Load() error {
	w.hasDue = false
	return w.Scan(func(key, _ []byte) (bool, error) {
		if len(key) < KeyBytes {
			return false, opstate.Corrupted("a held row of operator %d cannot be decoded", w.index)
		}
		w.due, w.hasDue = KeyTime(key), true
		return false, nil
	})
}
