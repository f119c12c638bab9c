package window

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// movingBound follows the start or the end of a frame through storedRows. It never moves backward.
type movingBound struct {
	plan.FrameBound
	mode  string
	order []plan.SortKey
	zone  *record.Locale
	end   int // 1 for the end of a frame, which is exclusive; 0 for its start
	rows  *cursor
	place int
}

// advance returns the bound for the row at place i, at which current is positioned.
func (b *movingBound) advance(current *cursor, i int) int {
	s := b.rows.of
	switch {
	case b.Unbounded:
		return b.end * s.n
	case b.mode == "rows":
		return clampPlace(i, b.Offset, b.end, s.n)
	case b.mode == "groups":
		return b.toGroup(clampPlace(current.group(i), b.Offset, b.end, s.n))
	case b.FrameBound == plan.FrameBound{}, current.null(b.order[0].Col, i):
		return b.toGroup(current.group(i) + b.end)
	}
	k := b.order[0]
	values, row := current.value(k.Col, i)
	beyond := beyondBound(values, row, b.FrameBound, k.Desc, b.zone)
	for ; b.place < s.n && s.err == nil; b.place++ {
		values, row := b.rows.value(k.Col, b.place)
		if null := values.Null(row); null && !k.NullsFirst || !null && beyond(values, row) >= b.end {
			break
		}
	}
	return b.place
}

// toGroup moves to the first row of a peer group.
func (b *movingBound) toGroup(group int) int {
	for s := b.rows.of; b.place < s.n && s.err == nil && b.rows.group(b.place) < group; {
		b.place++
	}
	return b.place
}

// valueCounter numbers the rows that lag, lead, first_value, last_value and nth_value count: all rows, or with IGNORE NULLS those that have a value.
type valueCounter struct {
	f            *plan.WindowFunc
	rows         *cursor
	place, count int // count rows precede the place
}

// before returns the number of counted rows before a place. Places must not decrease.
func (c *valueCounter) before(place int) int {
	if !c.f.IgnoreNulls {
		return place
	}
	for c.place < place && c.rows.of.err == nil {
		c.forward()
	}
	return c.count
}

func (c *valueCounter) forward() {
	if !c.rows.null(c.f.Args[0], c.place) {
		c.count++
	}
	c.place++
}

// find returns the place of the counted row that k others precede, and whether there is one.
func (c *valueCounter) find(k int) (int, bool) {
	s := c.rows.of
	if !c.f.IgnoreNulls || k < 0 {
		return k, k >= 0 && k < s.n
	}
	for c.count > k && s.err == nil {
		if c.place--; !c.rows.null(c.f.Args[0], c.place) {
			c.count--
		}
	}
	for c.count <= k && c.place < s.n && s.err == nil {
		c.forward()
	}
	return c.place - 1, c.count > k
}
