package batch

import (
	"math"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// Buffer holds the rows of a tick until the tick ends.
type Buffer struct {
	// Rows has the buffered rows. Its Weights is never nil, and columns that are not needed are empty.
	Rows   record.Delta
	schema record.Schema
	need   []bool
	peak   int   // rows of a usual tick
	sizes  []int // bytes of the last tick's texts and the like, by column
	pool   *buffer.Pool
}

// Need reports for each column whether the buffer stores it.
func (g *Buffer) Need() []bool { return g.need }

// NewBuffer returns a buffer for the needed columns of s. The pool may be nil.
func NewBuffer(pool *buffer.Pool, s record.Schema, need []bool) *Buffer {
	g := &Buffer{schema: s, need: need, sizes: make([]int, len(s)), pool: pool}
	g.Rows = *record.NewDelta(s, 0)
	g.Rows.Weights = []int64{}
	return g
}

// Push appends all rows of in. It fails if a column would exceed 2 GiB.
func (g *Buffer) Push(in *record.Delta) error {
	g.reserve(in.N)
	for c := range g.Rows.Cols {
		if !g.need[c] {
			continue
		}
		if from := &in.Cols[c]; from.Type.Varlen() {
			if err := g.makeRoom(c, int(from.Offsets[in.N]-from.Offsets[0])); err != nil {
				return err
			}
		}
		g.Rows.Cols[c].AppendAll(&in.Cols[c])
	}
	g.weigh(in, nil)
	return nil
}

// maxDoubledRows is the size from which a buffer grows as append does, because no account includes the unused capacity.
const maxDoubledRows = 1 << 18

// reserve doubles the capacity for rows when it is used up. Growing by a quarter would allocate five times the final size for every query.
func (g *Buffer) reserve(more int) {
	n := g.Rows.N
	if n+more <= cap(g.Rows.Weights) || n < ChunkRows/16 || n >= maxDoubledRows {
		return
	}
	more += n
	g.Rows.Weights = buffer.Grow(g.Rows.Weights, more)
	for c := range g.Rows.Cols {
		if col := &g.Rows.Cols[c]; g.need[c] && col.Type.Layout() == record.LayoutInts {
			col.Ints = buffer.Grow(col.Ints, more)
		} else if g.need[c] && col.Type.Varlen() {
			col.Offsets = buffer.Grow(col.Offsets, more)
		}
	}
}

// makeRoom makes room for so many bytes more in column c, and for as many as the last tick had once a part of that is there: append
// alone would copy those of a large tick again and again.
func (g *Buffer) makeRoom(c, more int) error {
	to := &g.Rows.Cols[c]
	n := len(to.Bytes) + more
	if n > math.MaxInt32 {
		return fault.New(fault.TooLarge, "the rows of one tick exceed 2 GiB in column %s", g.schema[c].Name)
	}
	if n <= cap(to.Bytes) {
		return nil
	}
	if n > g.sizes[c]/8 {
		n = max(n, g.sizes[c]+g.sizes[c]/16)
	}
	to.Bytes = g.pool.Room(to.Bytes, max(n-len(to.Bytes), growth(len(to.Bytes))))
	return nil
}

// growth returns the bytes to add to a full column. Doubling a large one would waste as much heap as the tick needs, and no account includes that.
func growth(size int) int { return max(min(size, 1<<20), size/4) }

// PushRows is like Push for a subset of the rows, given in ascending order.
func (g *Buffer) PushRows(in *record.Delta, rows []int32) error {
	switch len(rows) {
	case 0:
		return nil
	case in.N:
		return g.Push(in)
	}
	g.reserve(len(rows))
	for c := range g.Rows.Cols {
		if !g.need[c] {
			continue
		}
		if from := &in.Cols[c]; from.Type.Varlen() {
			if err := g.makeRoom(c, from.BytesOf(rows)); err != nil {
				return err
			}
		}
		g.Rows.Cols[c].AppendRows(&in.Cols[c], rows)
	}
	g.weigh(in, rows)
	return nil
}

func (g *Buffer) weigh(in *record.Delta, rows []int32) {
	switch {
	case rows != nil:
		for _, i := range rows {
			g.Rows.Weights = append(g.Rows.Weights, in.Weight(int(i)))
		}
	case in.Weights != nil:
		g.Rows.Weights = append(g.Rows.Weights, in.Weights...)
	default:
		n := len(g.Rows.Weights)
		g.Rows.Weights = append(g.Rows.Weights, make([]int64, in.N)...)
		buffer.Fill(g.Rows.Weights[n:], 1)
	}
	g.Rows.N = len(g.Rows.Weights)
}

// Reset discards the rows, and frees memory after an unusually large tick.
func (g *Buffer) Reset() {
	n := g.Rows.N
	for c := range g.Rows.Cols {
		g.sizes[c] = len(g.Rows.Cols[c].Bytes)
	}
	if g.peak > 4*n+16*ChunkRows {
		g.Rows = *record.NewDelta(g.schema, 0)
		g.Rows.Weights = []int64{}
		g.peak = n
		return
	}
	g.peak = max(n, g.peak-g.peak/8)
	ResetRows(g.pool, &g.Rows)
}

// ResetRows empties d, and returns its large variable-length buffers to the pool. Without a pool, d keeps them unless they
// were mostly unused.
func ResetRows(pool *buffer.Pool, d *record.Delta) {
	FreeVarlen(pool, d)
	for c := range d.Cols {
		if col := &d.Cols[c]; cap(col.Bytes) > max(4*len(col.Bytes), buffer.KeptBytes) {
			col.Bytes = nil
		}
	}
	d.Reset()
}

// FreeVarlen returns the large variable-length buffers of d to the pool. Their values become invalid.
func FreeVarlen(pool *buffer.Pool, d *record.Delta) {
	for c := range d.Cols {
		if pool.Free(d.Cols[c].Bytes) {
			d.Cols[c].Bytes = nil
		}
	}
}

// GrowVarlen reserves more bytes in a variable-length column, which must not share its memory.
func GrowVarlen(pool *buffer.Pool, c *record.Column, more int) {
	if len(c.Bytes)+more > cap(c.Bytes) {
		c.Bytes = pool.Room(c.Bytes, max(more, growth(len(c.Bytes))))
	}
}
