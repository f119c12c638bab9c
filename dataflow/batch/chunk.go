package batch

import "github.com/millrace/millrace/record"

// ChunkRows is the maximum number of rows that operators pass to each other at once. It is a multiple of 8, so that bitmaps
// split at byte boundaries.
const ChunkRows = 4096

// ChunkBytes is the size of variable-length values at which a chunk ends early, in operators that repeat rows or read them
// from disk.
const ChunkBytes = 4 << 20

// VarlenBytes returns the size of the variable-length values of row i in the needed columns, or in all if need is nil.
func VarlenBytes(d *record.Delta, i int, need []bool) (n int) {
	for c := range d.Cols {
		if col := &d.Cols[c]; (need == nil || need[c]) && col.Type.Varlen() {
			n += int(col.Offsets[i+1] - col.Offsets[i])
		}
	}
	return n
}

// ChunkSize detects that the rows which an operator appends one at a time have reached ChunkBytes.
type ChunkSize struct {
	columns []int // those of variable length
	before  int   // their bytes when the chunk began
}

// NewChunkSize returns a ChunkSize for an empty delta.
func NewChunkSize(s record.Schema) (z ChunkSize) {
	for c := range s {
		if s[c].Type.Varlen() {
			z.columns = append(z.columns, c)
		}
	}
	return z
}

// Begin starts the next chunk at the end of d.
func (z *ChunkSize) Begin(d *record.Delta) { z.before = z.bytes(d) }

// Full reports whether the rows since Begin should be passed on.
func (z *ChunkSize) Full(d *record.Delta) bool { return z.bytes(d)-z.before >= ChunkBytes }

func (z *ChunkSize) bytes(d *record.Delta) (n int) {
	for _, c := range z.columns {
		n += len(d.Cols[c].Bytes)
	}
	return n
}

// ArenaBytes is the target size of the buffer in which an operator holds encoded groups.
const ArenaBytes = 1 << 18
