package timing

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// join is a join of any kind. Its columns are those of the left side, and then those of the right one.
type join struct {
	sides  [2]changes
	widths [2]int
	// matches records what holds for a pair of rows that match.
	matches func(*change)
	// alone says for each side that its rows also appear without the other side's columns, depending on their matches.
	alone [2]bool
}

func newJoin(left, right changes, leftWidth, rightWidth int) join {
	return join{sides: [2]changes{left, right.pick(sequence(rightWidth), leftWidth)}, widths: [2]int{leftWidth, rightWidth}}
}

// equalKeys records that key columns are equal. Only times have other facts, so the type of a key does not matter.
func (c *change) equalKeys(left, right []int, leftWidth int, nullsEqual bool) {
	for i := range left {
		key := func(col int) plan.Expr { return plan.Expr{Kind: plan.ExprCol, Type: record.TimestampTZ, Col: col} }
		c.compare("eq", []plan.Expr{key(left[i]), key(leftWidth + right[i])}, nullsEqual)
	}
}

func joinOf(s step) join {
	p, j := s.Join, newJoin(s.in[0], s.in[1], s.widths[0], s.widths[1])
	j.alone = [2]bool{p.Kind != plan.JoinInner && p.Kind != plan.JoinRight, p.Kind == plan.JoinRight || p.Kind == plan.JoinFull}
	j.matches = func(c *change) {
		if p.Kind != plan.JoinNotIn { // there, a NULL on the right affects every left row
			c.equalKeys(p.LeftKeys, p.RightKeys, s.widths[0], p.NullsEqual)
			c.assume(p.Residual)
		}
	}
	return j
}

// pairs returns the matching pairs of the changes of one side and the stored rows of the other.
func (j join) pairs(changed int) (out changes) {
	for _, rows := range j.sides[1-changed].rows() {
		for _, cause := range j.sides[changed] {
			c := cause.beside(rows)
			j.matches(c)
			out = append(out, c)
		}
	}
	return out.compact()
}

// without returns changes with NULLs in the columns of a side.
func (j join) without(side int, cs changes) changes {
	return cs.each(func(c *change) {
		for i := range j.widths[side] {
			c.setNull(side*j.widths[0] + i)
		}
	})
}

func (j join) output() changes {
	out := slices.Concat(j.pairs(0), j.pairs(1))
	for side, alone := range j.alone {
		if alone { // such a row changes by itself, or when it gains or loses a match
			out = append(out, j.without(1-side, slices.Concat(j.sides[side], j.pairs(1-side)))...)
		}
	}
	return out
}

func multiJoin(s step) changes {
	out, firsts, width := s.in[0], []int{0}, s.widths[0]
	for i, e := range s.MultiJoin.Edges {
		keys := slices.Clone(e.ParentKeys)
		for k := range keys {
			keys[k] += firsts[e.Parent]
		}
		j := newJoin(out, s.in[i+1], width, s.widths[i+1])
		j.alone[0], j.matches = e.Outer, func(c *change) { c.equalKeys(keys, e.Keys, width, false) }
		out, firsts = j.output().compact(), append(firsts, width)
		width += s.widths[i+1]
	}
	return out
}

// awaited returns the left column that the watermark must reach before a temporal join by event time emits a row.
func awaited(t *plan.TemporalJoin) int {
	if t.Until > 0 {
		return t.Until - 1
	}
	return t.LeftTime
}

// temporalJoin: only left rows cause changes.
func temporalJoin(s step) changes {
	t, left := s.TemporalJoin, s.in[0]
	if t.LeftTime >= 0 {
		left = left.delayed(awaited(t), s.wait)
	}
	j := newJoin(left, s.in[1], s.widths[0], s.widths[1])
	j.matches = func(c *change) {
		c.equalKeys(t.LeftKeys, t.RightKeys, s.widths[0], false)
		c.assume(t.Residual)
	}
	if t.Outer {
		return append(j.pairs(0), j.without(1, left)...)
	}
	return j.pairs(0)
}

// asOfJoin: a right row changes the left rows that can match it, but those may have had any other match before.
func asOfJoin(s step) changes {
	a, j := s.AsOfJoin, newJoin(s.in[0], s.in[1], s.widths[0], s.widths[1])
	j.matches = func(c *change) {
		c.equalKeys(a.LeftKeys, a.RightKeys, s.widths[0], false)
		if right := s.widths[0] + a.RightTime; a.Forward {
			c.limit(a.LeftTime, right, 0)
		} else {
			c.limit(right, a.LeftTime, 0)
		}
	}
	j.sides[0] = slices.Concat(j.sides[0], j.pairs(1).pick(sequence(s.widths[0]), 0))
	if a.Outer {
		return append(j.pairs(0), j.without(1, j.sides[0])...)
	}
	return j.pairs(0)
}
