package timing

import (
	"fmt"
	"maps"
	"math"
	"slices"
)

// mark stands for the watermark or the horizon before the tick of a change, in the place of a column.
const mark = -1

// maxDistance bounds the distances that are recorded, so that the sum of three cannot overflow.
const maxDistance = 1 << 61

// maxChanges bounds the kinds of changes of one operator. Merging more of them only loses precision.
const maxChanges = 64

// change describes one kind of changes of an operator's output, such as those that the right input of a join causes.
type change struct {
	// atMost has d for {a, b} if a <= b + d in each changed row in which neither is NULL. It includes what follows by transitivity.
	atMost map[[2]int]int64
	null   map[int]bool // columns that are NULL in all these rows
	grids  map[int]grid
	// initial is set for constant rows, which appear before there is any watermark.
	initial bool
	// impossible is set if the facts contradict each other, so that there is no such change.
	impossible bool
}

// grid says that a column is a multiple of period plus offset.
type grid struct{ period, offset int64 }

func newChange() *change {
	return &change{atMost: map[[2]int]int64{}, null: map[int]bool{}, grids: map[int]grid{}}
}

func (c *change) clone() *change {
	out := *c
	out.atMost, out.null, out.grids = maps.Clone(c.atMost), maps.Clone(c.null), maps.Clone(c.grids)
	return &out
}

func (c *change) equal(o *change) bool {
	return c.initial == o.initial && maps.Equal(c.atMost, o.atMost) && maps.Equal(c.null, o.null) && maps.Equal(c.grids, o.grids)
}

func inRange(d int64) bool { return d > -maxDistance && d < maxDistance }

// limit records that a <= b + d.
func (c *change) limit(a, b int, d int64) {
	if c.null[a] || c.null[b] || !inRange(d) {
		return
	}
	below, above := map[int]int64{a: 0}, map[int]int64{b: 0}
	for pair, known := range c.atMost {
		if pair[1] == a {
			below[pair[0]] = known
		}
		if pair[0] == b {
			above[pair[1]] = known
		}
	}
	for x, toA := range below {
		for y, fromB := range above {
			sum := toA + d + fromB
			if known, ok := c.atMost[[2]int{x, y}]; x == y {
				c.impossible = c.impossible || sum < 0
			} else if inRange(sum) && (!ok || sum < known) {
				c.atMost[[2]int{x, y}] = sum
			}
		}
	}
}

// define records that a new column is another one plus shift.
func (c *change) define(col, from int, shift int64) {
	if c.null[from] {
		c.null[col] = true
		return
	}
	c.limit(col, from, shift)
	c.limit(from, col, -shift)
	if g, ok := c.grids[from]; ok {
		c.grids[col] = grid{g.period, (g.offset + shift) % g.period}
	}
}

// follow records that column to is at least shift below column col of another change, if that has a lag.
func (c *change) follow(to int, other *change, col int, shift int64) {
	if d, ok := other.atMost[[2]int{mark, col}]; ok && inRange(shift) {
		c.limit(mark, to, d+shift)
	}
}

func (c *change) setNull(col int) {
	c.null[col] = true
	delete(c.grids, col)
	maps.DeleteFunc(c.atMost, func(pair [2]int, _ int64) bool { return pair[0] == col || pair[1] == col })
}

// anyTime returns the same rows as changes that can happen at any watermark.
func (c *change) anyTime() *change {
	out := c.clone()
	out.initial = false
	maps.DeleteFunc(out.atMost, func(pair [2]int, _ int64) bool { return pair[0] == mark })
	return out
}

// pick returns the facts about some distinct columns, numbered from first. A negative element is a column without facts.
func (c *change) pick(cols []int, first int) *change {
	out, to := newChange(), map[int]int{mark: mark}
	out.initial, out.impossible = c.initial, c.impossible
	for i, col := range cols {
		if col < 0 {
			continue
		}
		if at, repeated := to[col]; repeated {
			defer out.define(first+i, at, 0) // after the facts of the first copy are there
			continue
		}
		to[col] = first + i
		if c.null[col] {
			out.null[first+i] = true
		}
		if g, ok := c.grids[col]; ok {
			out.grids[first+i] = g
		}
	}
	for pair, d := range c.atMost {
		a, hasA := to[pair[0]]
		if b, hasB := to[pair[1]]; hasA && hasB {
			out.atMost[[2]int{a, b}] = d
		}
	}
	return out
}

// beside returns the facts of two changes that have no column in common.
func (c *change) beside(o *change) *change {
	out := c.clone()
	maps.Copy(out.atMost, o.atMost)
	maps.Copy(out.null, o.null)
	maps.Copy(out.grids, o.grids)
	return out
}

// changes has all kinds of changes of an operator's output. Each row that appears or disappears is of at least one kind.
type changes []*change

// unknown is the safe answer: any row can change at any time.
func unknown() changes { return changes{newChange()} }

// each returns the changes that fn makes of a copy of each one.
func (cs changes) each(fn func(*change)) changes {
	out := make(changes, len(cs))
	for i, c := range cs {
		out[i] = c.clone()
		fn(out[i])
	}
	return out
}

func (cs changes) pick(cols []int, first int) changes {
	out := make(changes, len(cs))
	for i, c := range cs {
		out[i] = c.pick(cols, first)
	}
	return out
}

// merged returns the facts that hold for all of the changes, of which there is at least one.
func (cs changes) merged() *change {
	out := newChange()
	out.initial = !slices.ContainsFunc(cs, func(c *change) bool { return !c.initial })
	for _, c := range cs {
		for pair, d := range c.atMost {
			if known, ok := out.atMost[pair]; !ok || d > known {
				out.atMost[pair] = d
			}
		}
		maps.Copy(out.null, c.null)
		maps.Copy(out.grids, c.grids)
	}
	for _, c := range cs {
		maps.DeleteFunc(out.atMost, func(pair [2]int, _ int64) bool {
			_, ok := c.atMost[pair]
			return !ok && !c.null[pair[0]] && !c.null[pair[1]]
		})
		maps.DeleteFunc(out.null, func(col int, _ bool) bool { return !c.null[col] })
		maps.DeleteFunc(out.grids, func(col int, g grid) bool { return c.grids[col] != g && !c.null[col] })
	}
	return out
}

// rows returns what holds for every row, whenever it has appeared. It is empty if there are no rows.
func (cs changes) rows() changes {
	if len(cs) == 0 {
		return nil
	}
	return changes{cs.merged().anyTime()}
}

// compact removes repeated and impossible changes, and enforces maxChanges.
func (cs changes) compact() (out changes) {
	for _, c := range cs {
		if !c.impossible && !slices.ContainsFunc(out, c.equal) {
			out = append(out, c)
		}
	}
	if len(out) <= maxChanges {
		return out
	}
	// A change without a lag would erase that of the others, so those with the same columns are merged first.
	groups := map[string]changes{}
	for _, c := range out {
		timed := map[int]bool{}
		for pair := range c.atMost {
			if pair[0] == mark {
				timed[pair[1]] = true
			}
		}
		key := fmt.Sprint(timed, c.initial)
		groups[key] = append(groups[key], c)
	}
	if len(groups) > maxChanges {
		return changes{out.merged()}
	}
	out = nil
	for _, key := range slices.Sorted(maps.Keys(groups)) {
		out = append(out, groups[key].merged())
	}
	return out
}

// lag returns a distance such that changed rows have a column plus that distance above the mark. It leaves out the changes for which there is no
// such distance, and bounded says that there are none of those.
func (cs changes) lag(col int) (lag int64, bounded bool) {
	lag, bounded = math.MinInt64/2, true
	for _, c := range cs {
		if d, ok := c.atMost[[2]int{mark, col}]; ok {
			lag = max(lag, d+1)
		} else if !c.initial && !c.null[col] {
			bounded = false
		}
	}
	return lag, bounded
}

// delayed adds the rows that are held back until the watermark has reached a column plus wait.
func (cs changes) delayed(col int, wait int64) changes {
	out := slices.Clone(cs)
	for _, c := range cs {
		released := c.anyTime()
		released.limit(mark, col, wait-1)
		released.impossible = c.null[col]
		out = append(out, released)
	}
	return out
}

func sequence(n int) []int {
	out := make([]int, n)
	for i := range out {
		out[i] = i
	}
	return out
}
