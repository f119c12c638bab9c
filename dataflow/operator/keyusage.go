package operator

import (
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/record"
)

// Keyed is an operator that processes a tick key by key, and reports each key to Env.Keys.
type Keyed interface {
	// KeyColumns returns the key's columns in an input, in the order of the encoding for KeyUsage.Name.
	KeyColumns(input int) []int
}

// Key identifies a key of one of a stage's operators. It has only a hash, because the catalog must not store users' data.
type Key struct {
	Operator byte
	Hash     uint64
}

// HashKey returns Key.Hash for values in the encoding of record.AppendOrdered. Hashes are stored, so the function must not change.
func HashKey(encoded []byte) uint64 { return xxhash.Sum64(encoded) }

// KeyText formats the key of a row for a message.
func KeyText(in *record.Delta, cols []int, row int) string {
	values := make([]string, len(cols))
	for i, c := range cols {
		values[i] = kernel.Abbreviate(record.AppendJSON(nil, &in.Cols[c], row))
	}
	return strings.ToValidUTF8(strings.Join(values, ", "), "")
}

// KeyUsage finds the key that needs the most memory in a tick. Operators may use a nil pointer. It is not safe for concurrent use.
type KeyUsage struct {
	grown   int64 // bytes since Begin
	total   int64 // of all keys
	most    int64 // of largest
	largest Key
}

// Grow counts bytes for the current key. The owner of the fragment calls it for all memory that the tick reports.
func (u *KeyUsage) Grow(more int64) { u.grown += more }

// Begin starts the work on a key.
func (u *KeyUsage) Begin() {
	if u != nil {
		u.grown = 0
	}
}

// End ends that work, also after an error. If it returns true, the key is the largest so far, and the operator must call Name.
func (u *KeyUsage) End() bool {
	if u == nil {
		return false
	}
	u.total += u.grown
	return u.grown > u.most
}

// Name identifies the key for which End has returned true.
func (u *KeyUsage) Name(op byte, encoded []byte) {
	u.most, u.largest = u.grown, Key{op, HashKey(encoded)}
}

// Dominant returns the key that has needed at least some bytes, and three times as many as all other keys together.
func (u *KeyUsage) Dominant(least int64) (Key, bool) {
	return u.largest, u.most >= least && u.most >= 3*(u.total-u.most)
}
