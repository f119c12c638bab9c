package expr

import (
	"slices"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// choice is CASE and COALESCE: the result of each row comes from one of several expressions, and each of these is
// evaluated only for the rows that reach it, unless it is safe.
type choice struct {
	whens []kernel.Expression // CASE: the conditions; COALESCE: nil
	thens []kernel.Expression
	tests []subset
	takes []subset
	errs  *kernel.Faults

	out     record.Column
	held    int             // bytes of out that errs counts
	results []kernel.Vector // of thens
	from    []int32         // row -> index in thens
	at      []int32         // row -> index in that result; -1: NULL
	open    []int32
	taken   []int32
	rest    []int32
}

func newCase(e *plan.Expr, args []kernel.Expression, errs *kernel.Faults) (kernel.Expression, error) {
	if len(args)%2 == 0 || len(args) < 3 {
		return nil, kernel.BadPlan("CASE has %d arguments", len(args))
	}
	c := &choice{errs: errs}
	for i := 0; i+1 < len(args); i += 2 {
		if args[i].Typ() != record.Boolean {
			return nil, kernel.BadPlan("CASE has a condition of type %s", args[i].Typ())
		}
		c.whens, c.thens = append(c.whens, args[i]), append(c.thens, args[i+1])
	}
	c.thens = append(c.thens, args[len(args)-1])
	return c, c.init(e)
}

func newCoalesce(e *plan.Expr, args []kernel.Expression, errs *kernel.Faults) (kernel.Expression, error) {
	if len(args) == 0 {
		return nil, kernel.BadPlan("COALESCE without arguments")
	}
	c := &choice{thens: args, errs: errs}
	return c, c.init(e)
}

func (c *choice) init(e *plan.Expr) error {
	for i, t := range c.thens {
		if t.Typ() != e.Type {
			if k, ok := t.(*kernel.Constant); !ok || !k.Column().Null(0) {
				return kernel.BadPlan("%s of type %s has an argument of type %s", e.Kind, e.Type, t.Typ())
			}
			c.thens[i] = kernel.NewConstant(e.Type, record.Value{Type: e.Type, Null: true})
		}
		c.takes = append(c.takes, newSubset(c.thens[i]))
	}
	for _, w := range c.whens {
		c.tests = append(c.tests, newSubset(w))
	}
	c.out.Type = e.Type
	c.results = make([]kernel.Vector, len(c.thens))
	return nil
}

func (c *choice) Typ() record.Type { return c.out.Type }

func (c *choice) Safe() bool {
	for _, a := range c.whens {
		if !a.Safe() {
			return false
		}
	}
	for _, a := range c.thens {
		if !a.Safe() {
			return false
		}
	}
	return true
}

func (c *choice) Columns(fn func(int)) {
	for _, a := range c.whens {
		a.Columns(fn)
	}
	for _, a := range c.thens {
		a.Columns(fn)
	}
}

func (c *choice) Trim() {
	c.release()
	c.out.Trim()
	for i := range c.whens {
		c.whens[i].Trim()
		c.tests[i].trim()
	}
	for i := range c.thens {
		c.thens[i].Trim()
		c.takes[i].trim()
	}
}

// release gives up the results of the last rows.
func (c *choice) release() {
	c.errs.Release(c.held)
	c.held = 0
}

func (c *choice) Eval(in *record.Delta) kernel.Vector {
	c.release()
	c.from, c.at = buffer.Resize(c.from, in.N), buffer.Resize(c.at, in.N)
	c.open = c.open[:0]
	for i := range in.N {
		c.open = append(c.open, int32(i))
	}
	for k := range c.thens {
		if len(c.open) == 0 {
			break
		}
		c.taken, c.rest = c.taken[:0], c.rest[:0]
		switch {
		case c.whens == nil:
			c.coalesce(k, in)
		case k < len(c.whens):
			c.when(k, in)
			c.take(k, in)
		default:
			c.taken = append(c.taken, c.open...)
			c.take(k, in)
		}
		c.open, c.rest = c.rest, c.open
	}
	for _, i := range c.open { // COALESCE of nothing but NULLs
		c.at[i] = -1
	}
	c.assemble(in.N)
	return kernel.Vector{Col: &c.out, Mask: -1}
}

// evalRows evaluates e for rows; direct tells that the result is by rows of in.
func evalRows(e kernel.Expression, sub *subset, in *record.Delta, rows []int32) (v kernel.Vector, direct bool) {
	if len(rows) == in.N || e.Safe() {
		return e.Eval(in), true
	}
	return sub.eval(in, rows), false
}

// when splits the open rows into taken and rest by condition k.
func (c *choice) when(k int, in *record.Delta) {
	v, direct := evalRows(c.whens[k], &c.tests[k], in, c.open)
	taken, rest, n := buffer.Resize(c.taken, len(c.open)), buffer.Resize(c.rest, len(c.open)), 0
	for j, i := range c.open {
		taken[n], rest[j-n] = i, i // one of them stays
		if direct {
			j = int(i)
		}
		n += kernel.BoolToInt(v.Col.Bools[j&v.Mask]) &^ kernel.BoolToInt(v.Null(j))
	}
	c.taken, c.rest = taken[:n], rest[:len(rest)-n]
}

// take takes the results of the taken rows from expression k.
func (c *choice) take(k int, in *record.Delta) {
	if len(c.taken) == 0 {
		return
	}
	v, direct := evalRows(c.thens[k], &c.takes[k], in, c.taken)
	c.results[k] = v
	for j, i := range c.taken {
		if direct {
			j = int(i)
		}
		c.from[i], c.at[i] = int32(k), int32(j&v.Mask)
	}
}

// coalesce takes the results of the open rows from argument k where that isn't NULL.
func (c *choice) coalesce(k int, in *record.Delta) {
	v, direct := evalRows(c.thens[k], &c.takes[k], in, c.open)
	c.results[k] = v
	for j, i := range c.open {
		if direct {
			j = int(i)
		}
		if v.Null(j) {
			c.rest = append(c.rest, i)
		} else {
			c.from[i], c.at[i] = int32(k), int32(j&v.Mask)
		}
	}
}

// assemble puts the result together.
func (c *choice) assemble(n int) {
	c.out.Reset()
	if c.out.Type.Varlen() {
		c.assembleBytes(n)
		return
	}
	for i := range n {
		if c.at[i] < 0 {
			c.out.AppendNull()
		} else {
			c.out.AppendFrom(c.results[c.from[i]].Col, int(c.at[i]))
		}
	}
}

// assembleBytes is assemble for texts and the like.
func (c *choice) assembleBytes(n int) {
	size, nulls := 0, false
	for i := range n {
		if c.at[i] < 0 {
			nulls = true
			continue
		}
		from := c.results[c.from[i]].Col
		size += len(from.At(int(c.at[i])))
		nulls = nulls || from.Validity != nil
	}
	if !nulls && c.errs.Reserve(size) {
		c.held += size
		c.out.Resize(n)
		b := slices.Grow(c.out.Bytes, size)
		for i := range n {
			b = append(b, c.results[c.from[i]].Col.At(int(c.at[i]))...)
			c.out.Offsets[i+1] = int32(len(b))
		}
		c.out.Bytes = b
		return
	}
	for i := range n {
		if c.at[i] < 0 {
			c.out.AppendNull()
			continue
		}
		from, at := c.results[c.from[i]].Col, int(c.at[i])
		size := len(from.At(at))
		if !c.errs.Reserve(size) {
			c.errs.Fail(kernel.ErrResultSize, 1)
			c.out.AppendNull()
			continue
		}
		c.held += size
		c.out.AppendFrom(from, at)
	}
}
