package opstate

import (
	"bytes"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/internal/fault"
)

// Corrupted returns the error for state that cannot be decoded.
func Corrupted(format string, args ...any) error {
	return fault.New(fault.Corrupted, "internal error in dataflow: "+format, args...)
}

// RangeDeleter is a State that can delete many entries at once.
type RangeDeleter interface {
	// DeleteRange deletes the entries with lo <= key < hi (nil: all from lo on).
	DeleteRange(lo, hi []byte) error
}

// DeleteRange deletes the entries with lo <= key < hi.
func DeleteRange(st State, lo, hi []byte) error {
	if d, ok := st.(RangeDeleter); ok {
		return d.DeleteRange(lo, hi)
	}
	for more := true; more; {
		var keys [][]byte
		err := st.Scan(lo, hi, func(key, _ []byte) (bool, error) {
			keys = append(keys, bytes.Clone(key))
			return len(keys) < batch.ChunkRows, nil
		})
		if err != nil {
			return err
		}
		for _, key := range keys {
			if err := st.Delete(key); err != nil {
				return err
			}
		}
		more = len(keys) == batch.ChunkRows
	}
	return nil
}

// PrefixEnd returns the first key after all those that begin with prefix, nil if there is none.
func PrefixEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i]++; end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}

// State is the ordered key-value store of one stage in one partition. Only one goroutine uses it at a time. Every key begins
// with the index of its operator. Any error ends the fragment.
type State interface {
	// Get returns the value of key, valid until the next call of any method.
	Get(key []byte) (value []byte, ok bool, err error)
	// Set keeps copies of key and value.
	Set(key, value []byte) error
	// Delete removes key if it exists.
	Delete(key []byte) error
	// Scan calls fn for the entries with lo <= key < hi in the order of their keys, until fn returns false or an
	// error. fn doesn't change the state, and keeps neither key nor value.
	Scan(lo, hi []byte, fn func(key, value []byte) (bool, error)) error
}

// Appender is a State that can extend a value without rewriting it.
type Appender interface {
	// Append copies more to the end of the value of key, which must exist.
	Append(key, more []byte) error
}

// Warmer is a State that can prefetch many keys, so that their cache misses overlap.
type Warmer interface {
	// Warm is called before Get or Set of these keys. It changes nothing.
	Warm(keys [][]byte)
	// NeedsWarming reports whether the state is large enough for Warm to have an effect.
	NeedsWarming() bool
}

// Expecter is a State that can allocate space in advance.
type Expecter interface {
	// Expect announces about how many keys will be set, and reports whether the state is empty.
	Expect(keys int) (empty bool)
}
