package aggregate

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/millrace/millrace/dataflow/opstate"
)

// Checkpoint is the state of a fold over all rows that sort before a key. It stays valid until one of those rows changes.
type Checkpoint struct {
	// Key is the sort key of the first row that State does not include.
	Key []byte
	// Rows is the number of rows before Key.
	Rows  int64
	until int64 // it is kept while the fold has at most this many rows in all
	// State is the result of Fold.Save.
	State []byte
}

// Checkpoints are the stored states of one fold, in the order of their keys.
//
// They are dense near the last row and exponentially sparser before it, so a fold of n rows has about log n of them. An append
// resumes at the last row, and a change d rows before the end resumes at most about 2d rows before the end.
type Checkpoints []Checkpoint

// Before returns the checkpoints that a change at key leaves valid.
func (c Checkpoints) Before(key []byte) Checkpoints {
	n := len(c)
	for n > 0 && bytes.Compare(c[n-1].Key, key) > 0 {
		n--
	}
	return c[:n:n]
}

// Last returns the checkpoint to resume from; the zero value stands for the beginning.
func (c Checkpoints) Last() Checkpoint {
	if len(c) == 0 {
		return Checkpoint{}
	}
	return c[len(c)-1]
}

// Checkpointer collects the checkpoints during one pass of a fold.
type Checkpointer struct {
	list     Checkpoints
	total    int64 // rows of the fold
	previous int64 // rows before the previous key
}

// Checkpoints returns the checkpoints to store after the pass.
func (c *Checkpointer) Checkpoints() Checkpoints { return c.list }

// NewCheckpointer starts a pass that resumes at the last valid checkpoint. total is the number of all rows of the fold.
func NewCheckpointer(valid Checkpoints, total int64) *Checkpointer {
	// The checkpoint that the pass resumes from is not offered again, and may be the one at the last key.
	from := valid.Last()
	list := slices.DeleteFunc(slices.Clone(valid), func(c Checkpoint) bool { return c.until < total && c.Rows != from.Rows })
	return &Checkpointer{list: list, total: total, previous: from.Rows}
}

// Offer is called before the n rows of each key are folded in, with the number of rows before them.
func (c *Checkpointer) Offer(f *Fold, key []byte, rows, n int64) {
	if rows == c.previous || f.failed() {
		return
	}
	// The higher the bit that changes in the row count, the rarer the position, and the longer its checkpoint is kept.
	until := rows + max(n, 1<<bits.Len64(uint64(c.previous^rows)))
	if c.previous = rows; until >= c.total {
		c.list = append(c.list, Checkpoint{bytes.Clone(key), rows, until, f.Save()})
	}
}

// Append appends the stored form of the checkpoints.
func (c Checkpoints) Append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(c)))
	for _, one := range c {
		dst = append(binary.AppendUvarint(dst, uint64(len(one.Key))), one.Key...)
		dst = binary.AppendVarint(binary.AppendVarint(dst, one.Rows), one.until)
		dst = append(binary.AppendUvarint(dst, uint64(len(one.State))), one.State...)
	}
	return dst
}

// ReadCheckpoints decodes the result of Checkpoints.Append. Its result does not refer to src.
func ReadCheckpoints(src []byte) (c Checkpoints, rest []byte, ok bool) {
	n, rest, ok := opstate.ReadUint(src)
	for ; ok && n > 0; n-- {
		var one Checkpoint
		if one.Key, rest, ok = opstate.ReadBytes(rest); ok {
			one.Rows, rest, ok = opstate.ReadInt(rest)
		}
		if ok {
			one.until, rest, ok = opstate.ReadInt(rest)
		}
		if ok {
			one.State, rest, ok = opstate.ReadBytes(rest)
		}
		one.Key, one.State = bytes.Clone(one.Key), bytes.Clone(one.State)
		c = append(c, one)
	}
	return c, rest, ok
}
