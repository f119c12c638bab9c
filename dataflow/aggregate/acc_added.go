package aggregate

import (
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// nullUntilRow implements plan.Agg.NullUntilRow for append-only input. It stores one byte, which says whether the group has received a row.
type nullUntilRow struct {
	of   accumulator // computes the result, and is updated separately
	seen []bool
}

func (c *nullUntilRow) grow(n int)       { c.seen = buffer.Extend(c.seen, n) }
func (c *nullUntilRow) add(dst, src int) { c.seen[dst] = c.seen[dst] || c.seen[src] }
func (c *nullUntilRow) clear(s int)      { c.seen[s] = false }
func (c *nullUntilRow) empty(s int) bool { return !c.seen[s] }
func (c *nullUntilRow) reset()           { c.seen = buffer.Shrink(c.seen, len(c.seen)) }
func (c *nullUntilRow) memory() int64    { return int64(cap(c.seen)) }

func (c *nullUntilRow) update(slots []int32, _ *record.Delta) error {
	for _, s := range slots {
		c.seen[s] = true
	}
	return nil
}

func (c *nullUntilRow) merge(slots []int32, in *record.Delta, _ int) error {
	return c.update(slots, in)
}

func (c *nullUntilRow) partial(s, round int, out []record.Column) bool {
	return c.of.partial(s, round, out)
}

func (c *nullUntilRow) load(s int, src []byte) (rest []byte, ok bool) {
	if len(src) == 0 || src[0] > 1 {
		return nil, false
	}
	c.seen[s] = src[0] == 1
	return src[1:], true
}

func (c *nullUntilRow) store(dst []byte, s int) []byte {
	if c.seen[s] {
		return append(dst, 1)
	}
	return append(dst, 0)
}

func (c *nullUntilRow) result(f plan.AggFunc, s int, out *record.Column) error {
	if !c.seen[s] {
		out.AppendNull()
		return nil
	}
	return c.of.result(f, s, out)
}
