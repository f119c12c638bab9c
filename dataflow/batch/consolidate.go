package batch

import (
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// Consolidator adds up the weights of equal rows.
type Consolidator struct {
	table   *GroupTable
	cols    []int
	weights []int64
}

// NewConsolidator returns a consolidator for rows of schema s. For exact, see NewGroupTable.
func NewConsolidator(s record.Schema, exact bool) *Consolidator {
	c := &Consolidator{table: NewGroupTable(s, exact)}
	for i := range s {
		c.cols = append(c.cols, i)
	}
	return c
}

// Add adds the rows of in.
func (c *Consolidator) Add(in *record.Delta) error {
	slots, err := c.table.Assign(in, c.cols)
	if err != nil {
		return err
	}
	c.weights = buffer.Extend(c.weights, c.table.n)
	if in.Weights == nil {
		for _, s := range slots {
			c.weights[s]++
		}
		return nil
	}
	for i, s := range slots {
		c.weights[s] += in.Weights[i]
	}
	return nil
}

// Bytes returns the approximate size of the rows.
func (c *Consolidator) Bytes() int64 {
	t := c.table
	return int64(8*(t.n+len(t.words)) + len(t.bytes))
}

// Drain calls emit with chunks of the rows whose weight is not zero, and resets c. It builds the chunks in out.
func (c *Consolidator) Drain(out *record.Delta, emit func(*record.Delta) error) error {
	for lo := 0; lo < c.table.n; {
		out.Reset()
		out.Weights = out.Weights[:0]
		lo = c.AppendRows(out, lo, ChunkRows)
		if err := emit(out); err != nil {
			return err
		}
	}
	c.Reset()
	return nil
}

// AppendRows appends up to most rows with a nonzero weight to out, starting at slot lo. It returns the slot at which to
// continue.
func (c *Consolidator) AppendRows(out *record.Delta, lo, most int) int {
	hi := lo
	for ; hi < c.table.n && most > 0; hi++ {
		if w := c.weights[hi]; w != 0 {
			out.Weights = append(out.Weights, w)
			most--
		} else if hi > lo {
			break
		} else {
			lo++
		}
	}
	c.table.AppendKeys(out.Cols, lo, hi)
	out.N = len(out.Weights)
	return hi
}

// Reset discards all rows.
func (c *Consolidator) Reset() {
	c.weights = buffer.Shrink(c.weights, c.table.n)
	c.table.Reset()
}

// Len returns the number of distinct rows, including those whose weights add up to zero.
func (c *Consolidator) Len() int { return c.table.n }
