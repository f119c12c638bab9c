package expr

import (
	"slices"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// implNot is NOT.
var implNot = kernel.Impl{Safe: true, New: func() kernel.Func {
	return func(c *kernel.Call) {
		in := c.Args[0].Col.Bools
		for i := range c.Out.Bools {
			c.Out.Bools[i] = !in[i]
		}
	}
}}

// logic is AND or OR: an argument is evaluated only for the rows that the ones before it haven't decided, unless it is safe. The safe ones
// come first, whatever their order in the query, as they cost least and may decide the row.
type logic struct {
	args    []kernel.Expression
	decider bool // the value that decides: false for AND, true for OR
	out     record.Column
	valid   record.Bitmap
	state   []byte
	open    []int32
	subs    []subset
}

// Bits of a row's state.
const (
	stateNull    = 1 << iota // an argument was NULL
	stateDecided             // an argument decided, whatever others were
)

func newLogic(e *plan.Expr, args []kernel.Expression) (kernel.Expression, error) {
	if len(args) == 0 {
		return nil, kernel.BadPlan("%s requires arguments", e.Kind)
	}
	l := &logic{args: slices.Clone(args), decider: e.Kind == plan.ExprOr}
	slices.SortStableFunc(l.args, func(a, b kernel.Expression) int {
		switch {
		case a.Safe() == b.Safe():
			return 0
		case a.Safe():
			return -1
		}
		return 1
	})
	for _, a := range l.args {
		if a.Typ() != record.Boolean {
			return nil, kernel.BadPlan("%s takes booleans, not %s", e.Kind, a.Typ())
		}
		l.subs = append(l.subs, newSubset(a))
	}
	l.out.Type = record.Boolean
	return l, nil
}

func (l *logic) Typ() record.Type { return record.Boolean }

func (l *logic) Safe() bool {
	for _, a := range l.args {
		if !a.Safe() {
			return false
		}
	}
	return true
}

func (l *logic) Columns(fn func(int)) {
	for _, a := range l.args {
		a.Columns(fn)
	}
}

func (l *logic) Trim() {
	for i, a := range l.args {
		a.Trim()
		l.subs[i].trim()
	}
}

func (l *logic) Eval(in *record.Delta) kernel.Vector {
	l.state = buffer.Resize(l.state, in.N)
	clear(l.state)
	undecided := in.N
	for k, a := range l.args {
		if undecided == 0 {
			break
		}
		if undecided == in.N || a.Safe() {
			l.dense(a.Eval(in))
		} else {
			l.sparse(&l.subs[k], in)
		}
		if k+1 < len(l.args) {
			undecided = in.N
			for _, s := range l.state {
				undecided -= int(s >> 1) // stateDecided is 2
			}
		}
	}
	return l.result(in.N)
}

// dense takes the values of an argument for all rows.
func (l *logic) dense(v kernel.Vector) {
	if v.Scalar() {
		switch {
		case v.Null(0):
			for i := range l.state {
				l.state[i] |= stateNull
			}
		case v.Col.Bools[0] == l.decider:
			buffer.Fill(l.state, stateDecided)
		}
		return
	}
	bools := v.Col.Bools[:len(l.state)]
	if v.Col.Validity == nil {
		state, decider := l.state, l.decider
		for i, b := range bools {
			state[i] |= byte(kernel.BoolToInt(b == decider)) * stateDecided
		}
		return
	}
	for i := range bools {
		l.state[i] |= l.stateOf(v, i)
	}
}

// stateOf is what row i of an argument adds to a state.
func (l *logic) stateOf(v kernel.Vector, i int) byte {
	null := kernel.BoolToInt(v.Null(i))
	return byte(null*stateNull | kernel.BoolToInt(v.Col.Bools[i&v.Mask] == l.decider)&^null*stateDecided)
}

// sparse evaluates an argument for the rows that aren't decided.
func (l *logic) sparse(sub *subset, in *record.Delta) {
	open, n := buffer.Resize(l.open, len(l.state)), 0
	for i, s := range l.state {
		open[n] = int32(i)
		n += kernel.BoolToInt(s&stateDecided == 0)
	}
	l.open = open[:n]
	v := sub.eval(in, l.open)
	for j, i := range l.open {
		l.state[i] |= l.stateOf(v, j)
	}
}

func (l *logic) result(n int) kernel.Vector {
	l.out.Resize(n)
	out, decider, nulls := l.out.Bools, l.decider, 0
	for i, s := range l.state {
		out[i] = (s&stateDecided != 0) == decider
		nulls += kernel.BoolToInt(s == stateNull)
	}
	if nulls > 0 {
		l.valid = kernel.AllValid(l.valid, n)
		for i, s := range l.state {
			if s == stateNull {
				l.valid[i>>3] &^= 1 << (i & 7)
			}
		}
		l.out.Validity = l.valid
		l.out.ZeroNulls()
	}
	return kernel.Vector{Col: &l.out, Mask: -1}
}

// subset evaluates an expression for some rows of a delta.
type subset struct {
	expr kernel.Expression
	need []int // columns that expr reads
	rows record.Delta
}

func newSubset(e kernel.Expression) subset {
	s := subset{expr: e}
	seen := map[int]bool{}
	e.Columns(func(c int) {
		if !seen[c] {
			seen[c] = true
			s.need = append(s.need, c)
		}
	})
	return s
}

// eval returns the values for rows, one after the other.
func (s *subset) eval(in *record.Delta, rows []int32) kernel.Vector {
	if len(s.rows.Cols) != len(in.Cols) {
		s.rows.Cols = make([]record.Column, len(in.Cols))
	}
	for _, c := range s.need {
		s.rows.Cols[c].Gather(&in.Cols[c], rows)
	}
	s.rows.N, s.rows.Weights = len(rows), nil
	if in.Weights != nil {
		s.rows.Weights = record.GatherSlice(s.rows.Weights, in.Weights, rows)
	}
	return s.expr.Eval(&s.rows)
}

func (s *subset) trim() {
	for _, c := range s.need {
		if c < len(s.rows.Cols) {
			s.rows.Cols[c].Trim()
		}
	}
}
