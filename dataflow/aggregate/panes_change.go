package aggregate

import (
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/eventtime"
	"github.com/millrace/millrace/record"
)

// fewFrags is how many fragments are added up anew wherever the windows' contents change. More of them are slid over (see sweep).
const fewFrags = 16

// change emits the changes of the windows that have some of the fragments that come, but of closed ones only with Final.
func (g *paneGroups) change(key []byte, come []frag) error {
	g.ranges = g.ranges[:0]
	for _, f := range come {
		last := f.last
		if g.final {
			last = min(last, g.passed)
		}
		if f.first <= last {
			g.ranges = append(g.ranges, span{f.first, f.first + (last-f.first)/g.w.Slide()*g.w.Slide()})
		}
	}
	if len(g.ranges) == 0 {
		return nil
	}
	// Ranges that overlap become one, so that a window is computed once however many fragments come for it.
	if len(g.ranges) > 1 {
		slices.SortFunc(g.ranges, func(a, b span) int { return sign(a.lo - b.lo) })
	}
	merged := g.ranges[:1]
	for _, r := range g.ranges[1:] {
		if last := &merged[len(merged)-1]; r.lo <= last.hi+g.w.Slide() {
			last.hi = max(last.hi, r.hi)
		} else {
			merged = append(merged, r)
		}
	}
	if err := g.decodeKey(key); err != nil {
		return err
	}
	for _, r := range merged {
		if err := g.changeRange(key, come, r); err != nil {
			return err
		}
	}
	return nil
}

func (g *paneGroups) changeRange(key []byte, come []frag, r span) error {
	g.stored = g.stored[:0]
	for start := eventtime.FloorTo(g.w.Start(r.lo), g.block, g.w.Offset()); start < r.hi; start += g.block {
		b, err := g.load(key, start, true)
		if err != nil {
			return err
		}
		g.stored = append(g.stored, b.frags...)
	}
	if len(g.stored)+len(come) > fewFrags {
		return g.slideOver(come, r)
	}
	for end := r.lo; end <= r.hi; {
		next := r.hi + g.w.Slide() // the first window that has other fragments than this one
		was := g.combine(g.stored, end, -1, g.was, &next)
		is := g.combine(come, end, was, g.is, &next)
		if err := g.emitAlike(end, next-g.w.Slide(), was, is); err != nil {
			return err
		}
		end = next
	}
	return nil
}

// combine adds the fragments that the window to end has to slot sum (-1: none), and returns the slot with the result: room, unless there is nothing to add up. It
// lowers next to the end of the first window that has others.
func (g *paneGroups) combine(frags []frag, end int64, sum, room int, next *int64) int {
	for i := range frags {
		f := &frags[i]
		if f.first > end {
			*next = min(*next, f.first)
			continue
		}
		if f.last < end {
			continue
		}
		*next = min(*next, f.last+g.w.Slide())
		switch sum {
		case -1:
			sum = f.slot
			continue
		case room:
		default:
			g.a.clearSlot(room, g.top)
			g.a.addSlot(room, sum)
			sum = room
		}
		g.a.addSlot(room, f.slot)
	}
	return sum
}

// slideOver emits the changes of the windows of r where there are many fragments.
func (g *paneGroups) slideOver(come []frag, r span) error {
	g.old.begin(g)
	g.new.begin(g)
	g.old.frags = append(g.old.frags, g.stored...)
	g.new.frags = append(append(g.new.frags, g.stored...), come...)
	g.old.start()
	g.new.start()
	for end := r.lo; end <= r.hi; end += g.w.Slide() {
		if err := g.emitAlike(end, end, g.old.at(end), g.new.at(end)); err != nil {
			return err
		}
	}
	return nil
}

// emitAlike emits the change of the windows that end from `end` to last, from slot was to slot is; -1: there is nothing.
func (g *paneGroups) emitAlike(end, last int64, was, is int) error {
	a := g.a
	for end <= last {
		before := a.buf.N
		for i, s := range [2]int{was, is} {
			if s < 0 || a.rows[s] <= 0 {
				continue
			}
			if err := g.appendRow(end, s, int64(2*i-1)); err != nil {
				return err
			}
		}
		rows := a.buf.N - before
		if rows == 2 && a.unchanged(before) {
			a.dropRows(before)
			rows = 0
		}
		if end += g.w.Slide(); g.even {
			if rows == 0 {
				return nil
			}
			// The other windows' rows differ in their times alone.
			more := min((last-end)/g.w.Slide()+1, int64((batch.ChunkRows-a.buf.N+a.passed)/rows))
			if size := batch.VarlenBytes(a.buf, before, nil) + batch.VarlenBytes(a.buf, a.buf.N-1, nil); size > 0 {
				more = min(more, int64(batch.ChunkBytes/size))
			}
			if end <= last && more > 0 {
				g.repeat(before, rows, int(more), end)
				end += more * g.w.Slide()
			}
		}
		if err := a.flushBuf(); err != nil {
			return err
		}
	}
	return nil
}

// repeat appends the last rows of the buffer, those from `row` on, so many times, for the windows from the one that ends at end on.
func (g *paneGroups) repeat(row, rows, times int, end int64) {
	buf := g.a.buf
	for c := range buf.Cols {
		if c != g.nk && c != g.nk+1 {
			repeatValues(&buf.Cols[c], row, rows*times)
		}
	}
	starts, ends := &buf.Cols[g.nk], &buf.Cols[g.nk+1]
	for ; times > 0; times-- {
		for i := range rows {
			starts.AppendInt(g.w.Start(end))
			ends.AppendInt(end)
			buf.Weights = append(buf.Weights, buf.Weights[row+i])
		}
		buf.N += rows
		end += g.w.Slide()
	}
}

// repeatValues appends n values: those from `from` to the column's end, again and again.
func repeatValues(c *record.Column, from, n int) {
	if c.Type.Layout() == record.LayoutInts && c.Validity == nil {
		for i := range n {
			c.Ints = append(c.Ints, c.Ints[from+i])
		}
		c.N += n
		return
	}
	for i := range n {
		c.AppendFrom(c, from+i)
	}
}

// appendRow appends the window of the decoded key with the results of slot s.
func (g *paneGroups) appendRow(end int64, s int, weight int64) error {
	cols := g.a.buf.Cols
	for k := range g.nk {
		cols[k].AppendFrom(&g.one.Cols[k], 0)
	}
	cols[g.nk].AppendInt(g.w.Start(end))
	cols[g.nk+1].AppendInt(end)
	return g.a.appendResults(s, weight)
}
