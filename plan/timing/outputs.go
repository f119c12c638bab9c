package timing

import (
	"slices"

	"github.com/millrace/millrace/plan"
)

// step is an operator with the changes of its inputs.
type step struct {
	*plan.Op
	in     []changes
	widths []int // the number of columns of each input
	wait   int64 // its plan.Hold.Watermark
}

// outputs states for each kind of operator how its output changes. One that is missing here can change any row at any time.
var outputs = map[plan.OpKind]func(step) changes{
	plan.OpValues:       func(step) changes { return unknown().each(func(c *change) { c.initial = true }) },
	plan.OpFilter:       func(s step) changes { return s.in[0].each(func(c *change) { c.assume(&s.Filter.Pred) }) },
	plan.OpProject:      project,
	plan.OpUnnest:       sameRows,
	plan.OpDistinct:     sameRows,
	plan.OpUnion:        sameRows,
	plan.OpSetOp:        sameRows,
	plan.OpRetain:       sameRows, // readers are not notified when rows expire
	plan.OpReached:      func(s step) changes { return slices.Concat(s.in[0], s.in[0].rows()) },
	plan.OpExpand:       expand,
	plan.OpDropLate:     dropLate,
	plan.OpTumble:       tumble,
	plan.OpHop:          hop,
	plan.OpSession:      session,
	plan.OpAggregate:    aggregate,
	plan.OpEmitFinal:    func(s step) changes { return s.in[0].delayed(s.EmitFinal.WindowEnd, s.wait) },
	plan.OpTopN:         func(s step) changes { return s.in[0].regrouped(s.TopN.Keys, s.TopN.Order, 0) },
	plan.OpDeduplicate:  deduplicate,
	plan.OpWindow:       window,
	plan.OpMatch:        match,
	plan.OpJoin:         func(s step) changes { return joinOf(s).output() },
	plan.OpMultiJoin:    multiJoin,
	plan.OpTemporalJoin: temporalJoin,
	plan.OpAsOfJoin:     asOfJoin,
}

func (s step) output() changes {
	rule := outputs[s.Kind]
	if rule == nil || s.ByTick {
		return unknown()
	}
	out := rule(s)
	if s.HasTTL() && s.Join == nil && s.Deduplicate == nil { // it retracts the rows of idle keys
		out = slices.Concat(out, out.rows())
	}
	return out.pick(sequence(len(s.Schema)), 0).compact()
}

func sameRows(s step) changes { return slices.Concat(s.in...) }

func project(s step) changes {
	out, cols := s.in[0], make([]int, len(s.Project.Exprs))
	for i := range cols {
		e := &s.Project.Exprs[i]
		if cols[i] = e.Col; e.Kind != plan.ExprCol {
			cols[i] = s.widths[0] + i
			out = out.computed(cols[i], e)
		}
	}
	return out.pick(cols, 0)
}

func expand(s step) (out changes) {
	for _, set := range s.Expand.Sets {
		out = append(out, s.in[0].each(func(c *change) {
			for i, key := range s.Expand.Keys {
				if !slices.Contains(set, i) && s.Schema[key].Type.IsInstant() {
					c.setNull(key)
				}
			}
		})...).compact()
	}
	return out
}

// notLate records that the rows have a time above their own watermark plus d, if the operator reads that watermark.
func (c *change) notLate(time, watermark int, d int64) {
	if watermark >= 0 {
		c.limit(watermark, time, -d-1)
	}
}

func dropLate(s step) changes {
	d := s.DropLate
	return s.in[0].each(func(c *change) { c.notLate(d.Time, d.Watermark, tolerance(d.Ties)) })
}

// tolerance is the d of notLate for rows that may or may not have the time of their watermark.
func tolerance(ties bool) int64 {
	if ties {
		return -1
	}
	return 0
}

func tumble(s step) changes {
	t := s.Tumble
	return windows(s, &plan.Hop{Time: t.Time, Watermark: t.Watermark, Size: t.Size, Slide: t.Size, Offset: t.Offset})
}

func hop(s step) changes { return windows(s, s.Hop) }

func windows(s step, h *plan.Hop) changes {
	start, end := s.widths[0], s.widths[0]+1
	return s.in[0].each(func(c *change) {
		c.impossible = c.null[h.Time]
		// A time that is the bound of a smaller window is a whole such window away from the end.
		distance := int64(1)
		if g, ok := c.grids[h.Time]; ok && h.Slide%g.period == 0 && (h.Offset-g.offset)%g.period == 0 {
			distance = g.period
		}
		c.limit(h.Time, end, -distance)
		c.notLate(end, h.Watermark, 0)
		if !h.Pane {
			c.limit(start, h.Time, 0)
			c.windowBounds(start, end, plan.Panes{Size: h.Size, Slide: h.Slide, Offset: h.Offset, Cumulate: h.Cumulate})
		}
	})
}

// windowBounds records how the bounds of windows are related.
func (c *change) windowBounds(start, end int, w plan.Panes) {
	c.limit(end, start, w.Size)
	c.grids[end] = grid{w.Slide, w.Offset % w.Slide}
	if w.Cumulate {
		c.limit(start, end, -w.Slide)
		c.grids[start] = grid{w.Size, w.Offset % w.Size}
		return
	}
	c.limit(start, end, -w.Size)
	c.grids[start] = grid{w.Slide, (w.Offset - w.Size) % w.Slide}
}

// session: a row changes the sessions of its key that end after its time.
func session(s step) changes {
	p, start, end := s.Session, s.widths[0], s.widths[0]+1
	in := s.in[0].each(func(c *change) { c.notLate(p.Time, p.Watermark, -p.Gap) })
	out := in.regrouped(p.Keys, nil, 0)
	for i, c := range out {
		c.limit(start, p.Time, 0)
		c.limit(p.Time, end, -p.Gap)
		c.follow(end, in[i], p.Time, -1)
		c.impossible = in[i].null[p.Time]
	}
	return out
}

// groups returns the changes of an aggregate's groups, before it holds any back.
func groups(a *plan.Aggregate, in changes) changes {
	if a.Panes == nil && a.Session == nil || a.Phase == plan.AggPartial {
		return in.pick(a.Keys, 0)
	}
	start, end := len(a.Keys)-2, len(a.Keys)-1
	out := in.pick(a.Keys[:start], 0)
	for i, c := range out {
		if a.Panes != nil { // the input has the first window that changes
			c.follow(end, in[i], a.Keys[end], 0)
			c.windowBounds(start, end, *a.Panes)
		} else { // the input has the row's time plus the gap
			c.follow(end, in[i], a.Keys[end], a.Session.Gap-1)
			c.limit(start, end, -a.Session.Gap)
		}
	}
	return out
}

func isFinal(a *plan.Aggregate) bool {
	return a.Panes != nil && a.Panes.Final || a.Session != nil && a.Session.Final
}

func aggregate(s step) changes {
	out := groups(s.Aggregate, s.in[0])
	if isFinal(s.Aggregate) {
		return out.delayed(len(s.Aggregate.Keys)-1, s.wait)
	}
	return out
}

// regrouped returns, for each change, those of the rows with the same keys. With an order, only rows from ahead before the changed one onward change.
func (cs changes) regrouped(keys []int, order []plan.SortKey, ahead int64) changes {
	out, rows := make(changes, len(cs)), cs.rows()
	for i, cause := range cs {
		c := rows[0].clone()
		out[i], c.initial = c, cause.initial
		keep := func(col int, shift int64) {
			if c.follow(col, cause, col, shift); cause.null[col] {
				c.setNull(col)
			}
		}
		for _, key := range keys {
			keep(key, 0)
		}
		if len(order) > 0 && !order[0].Desc {
			// A NULL that sorts first changes all rows. The bounds of windows are not NULL.
			if _, bound := cause.grids[order[0].Col]; bound || !order[0].NullsFirst {
				keep(order[0].Col, ahead)
			}
		}
	}
	return out
}

func deduplicate(s step) changes {
	if d := s.Deduplicate; d.Replaces {
		return s.in[0].regrouped(d.Keys, d.Order, 0)
	}
	return s.in[0]
}

func window(s step) changes {
	w, in := s.Window, s.in[0]
	order, ahead := w.Order, int64(0)
	for i := range w.Funcs {
		f := &w.Funcs[i]
		length, fixed := lengthOf(f.Frame.End.Interval)
		if !f.CanBeFinal() || f.RowsAhead() > 0 || f.RangeAhead() && !fixed {
			order = nil // a row can depend on one that is arbitrarily later
		} else if f.RangeAhead() {
			ahead = max(ahead, length)
		}
	}
	if !w.Final {
		return in.regrouped(w.Keys, order, ahead)
	}
	if order != nil { // rows without a time are dropped
		order = []plan.SortKey{{Col: order[0].Col}}
	}
	return in.delayed(w.Order[0].Col, w.Lag+s.wait+ahead).regrouped(w.Keys, order, 0)
}

// match: a match is decided no later than Within after its first row.
func match(s step) (out changes) {
	m := s.Match
	if !m.Timed || m.Within == 0 {
		return unknown()
	}
	time := m.Order[0].Col
	for _, cause := range s.in[0].delayed(time, m.Lag+s.wait) {
		c := newChange()
		c.initial, c.impossible = cause.initial, cause.null[time]
		for i, ref := range m.Output {
			if r := m.Refs[ref]; r.Col == time && r.Prev == 0 && (r.Kind == plan.RefFirst || r.Kind == plan.RefLast) {
				c.follow(len(m.Keys)+i, cause, time, m.Within)
			}
		}
		out = append(out, c)
	}
	return out
}
