package timing

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// offsetOf reads a time that is a column plus a constant.
func offsetOf(e *plan.Expr) (col int, shift int64, ok bool) {
	switch {
	case !e.Type.IsInstant():
	case e.Kind == plan.ExprCol:
		return e.Col, 0, true
	case e.Kind == plan.ExprCast && e.Locale == nil: // a view's time zone is UTC
		return offsetOf(&e.Args[0])
	case e.Kind == plan.ExprCall && (e.Func == "add" || e.Func == "sub"):
		time, by := &e.Args[0], &e.Args[1]
		if time.Kind == plan.ExprConst && e.Func == "add" {
			time, by = by, time
		}
		if by.Kind != plan.ExprConst || by.Type != record.IntervalT || by.Const == nil || by.Const.Null {
			break
		}
		length, fixed := lengthOf(by.Const.Interval)
		if e.Func == "sub" {
			length = -length
		}
		col, shift, ok = offsetOf(time)
		return col, shift + length, ok && fixed && inRange(shift+length)
	}
	return 0, 0, false
}

// lengthOf returns an interval in microseconds, unless its length varies.
func lengthOf(v record.Interval) (int64, bool) {
	const day = 24 * 3600 * 1_000_000
	days := int64(v.Days)
	return days*day + v.Micros, v.Months == 0 && max(days, -days) < maxDistance/day && inRange(v.Micros)
}

// assume records what a condition says about times.
func (c *change) assume(e *plan.Expr) {
	switch {
	case e == nil:
	case e.Kind == plan.ExprAnd:
		for i := range e.Args {
			c.assume(&e.Args[i])
		}
	case e.Kind == plan.ExprNot && e.Args[0].Kind == plan.ExprCall && e.Args[0].Func == "distinct":
		c.compare("eq", e.Args[0].Args, true)
	case e.Kind == plan.ExprCall && len(e.Args) == 2:
		c.compare(e.Func, e.Args, false)
	}
}

// compare records that a comparison is true. With nullsEqual, it is also true for two NULLs.
func (c *change) compare(fn string, args []plan.Expr, nullsEqual bool) {
	a, shiftA, okA := offsetOf(&args[0])
	b, shiftB, okB := offsetOf(&args[1])
	if !okA || !okB {
		return
	}
	switch d := shiftB - shiftA; fn {
	case "le":
		c.limit(a, b, d)
	case "lt":
		c.limit(a, b, d-1)
	case "ge":
		c.limit(b, a, -d)
	case "gt":
		c.limit(b, a, -d-1)
	case "eq":
		c.limit(a, b, d)
		c.limit(b, a, -d)
	default:
		return
	}
	c.impossible = c.impossible || !nullsEqual && (c.null[a] || c.null[b])
}

// computed adds a column with the value of an expression.
func (cs changes) computed(col int, e *plan.Expr) (out changes) {
	if from, shift, ok := offsetOf(e); ok {
		return cs.each(func(c *change) { c.define(col, from, shift) })
	}
	if !e.Type.IsInstant() || e.Kind != plan.ExprCall || e.Func != "greatest" {
		return cs
	}
	// The result is one of the arguments. Keeping these cases apart shows that a row is final when the last of its times has passed.
	for i := range e.Args {
		from, shift, ok := offsetOf(&e.Args[i])
		if !ok {
			return cs
		}
		out = append(out, cs.each(func(c *change) {
			c.define(col, from, shift)
			for k := range e.Args {
				if other, by, ok := offsetOf(&e.Args[k]); ok {
					c.limit(other, col, -by)
				}
			}
		})...)
	}
	return out.compact()
}
