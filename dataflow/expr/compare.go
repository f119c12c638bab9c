package expr

import (
	"bytes"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/record"
)

// compareImpls is the comparisons.
var compareImpls = makeCompareImpls()

func makeCompareImpls() map[string]kernel.Impl {
	m := make(map[string]kernel.Impl)
	for _, t := range record.Types() {
		args := "(" + t.String() + ", " + t.String() + ")"
		for _, rel := range kernel.Relations() {
			im := kernel.Stateless(compareKernel(t, rel))
			im.AcceptsCoefficients = t == record.Numeric
			m[rel.String()+args] = im
		}
		m["distinct"+args] = kernel.Stateless(distinctKernel)
	}
	return m
}

func compareKernel(t record.Type, rel kernel.Relation) kernel.Func {
	switch t {
	case record.BigInt, record.TimestampTZ, record.Timestamp, record.Date, record.Time:
		return compareInts(rel)
	case record.Double:
		return compareDoubles(rel)
	case record.Numeric:
		return compareNumerics(rel)
	case record.Text, record.Bytea, record.UUID, record.Inet, record.CIDR, record.MACAddr, record.Geometry, record.TSVector, record.TSQuery:
		if rel == kernel.Equal || rel == kernel.NotEqual {
			return equalBytes(rel == kernel.Equal)
		}
	}
	want := rel.Outcomes()
	return func(c *kernel.Call) {
		a, b := c.Args[0], c.Args[1]
		for i := range c.Out.Bools {
			if !c.Null(i) {
				c.Out.Bools[i] = want[record.CompareAt(a.Col, i&a.Mask, b.Col, i&b.Mask)+1]
			}
		}
	}
}

func compareInts(rel kernel.Relation) kernel.Func {
	loop := intComparison(rel)
	return func(c *kernel.Call) {
		a, b := c.Args[0], c.Args[1]
		loop(c.Out.Bools, a.Col.Ints, b.Col.Ints, a.Mask, b.Mask)
	}
}

// intComparison returns what sets each of out to whether the relation holds; am and bm are masks of rows.
func intComparison(rel kernel.Relation) func(out []bool, a, b []int64, am, bm int) {
	switch rel {
	case kernel.Equal:
		return func(out []bool, a, b []int64, am, bm int) {
			for i := range out {
				out[i] = a[i&am] == b[i&bm]
			}
		}
	case kernel.NotEqual:
		return func(out []bool, a, b []int64, am, bm int) {
			for i := range out {
				out[i] = a[i&am] != b[i&bm]
			}
		}
	case kernel.Less:
		return func(out []bool, a, b []int64, am, bm int) {
			for i := range out {
				out[i] = a[i&am] < b[i&bm]
			}
		}
	case kernel.LessOrEqual:
		return func(out []bool, a, b []int64, am, bm int) {
			for i := range out {
				out[i] = a[i&am] <= b[i&bm]
			}
		}
	}
	turned := intComparison(map[kernel.Relation]kernel.Relation{kernel.Greater: kernel.Less, kernel.GreaterOrEqual: kernel.LessOrEqual}[rel])
	return func(out []bool, a, b []int64, am, bm int) { turned(out, b, a, bm, am) }
}

// lessDouble is PostgreSQL's order: NaN equals NaN and is above all else.
func lessDouble(a, b float64) bool { return a < b || b != b && a == a }

func equalDouble(a, b float64) bool { return a == b || a != a && b != b }

func compareDoubles(rel kernel.Relation) kernel.Func {
	return func(c *kernel.Call) {
		a, b, out := c.Args[0], c.Args[1], c.Out.Bools
		if rel == kernel.Greater || rel == kernel.LessOrEqual { // a > b: b < a; a <= b: not b < a
			a, b = b, a
		}
		x, y := a.Col.Floats, b.Col.Floats
		switch rel {
		case kernel.Equal:
			for i := range out {
				out[i] = equalDouble(x[i&a.Mask], y[i&b.Mask])
			}
		case kernel.NotEqual:
			for i := range out {
				out[i] = !equalDouble(x[i&a.Mask], y[i&b.Mask])
			}
		case kernel.Less, kernel.Greater:
			for i := range out {
				out[i] = lessDouble(x[i&a.Mask], y[i&b.Mask])
			}
		default:
			for i := range out {
				out[i] = !lessDouble(x[i&a.Mask], y[i&b.Mask])
			}
		}
	}
}

func compareNumerics(rel kernel.Relation) kernel.Func {
	want, loop := rel.Outcomes(), intComparison(rel)
	return func(c *kernel.Call) {
		x, y := kernel.NewNumerics(c.Args[0]), kernel.NewNumerics(c.Args[1])
		if a, b, am, bm, ok := kernel.SameScale(&x, &y); ok {
			loop(c.Out.Bools, a, b, am, bm)
			return
		}
		for i := range c.Out.Bools {
			if c.Null(i) {
				continue
			}
			ac, as, ok := x.At(i)
			bc, bs, ok2 := y.At(i)
			order := 0
			if ok && ok2 {
				order = number.CompareSmall(ac, as, bc, bs)
			} else {
				order = record.CompareNumeric(x.Bytes(i), y.Bytes(i))
			}
			c.Out.Bools[i] = want[order+1]
		}
	}
}

func equalBytes(want bool) kernel.Func {
	return func(c *kernel.Call) {
		a, b := c.Args[0], c.Args[1]
		if b.Scalar() && !a.Scalar() { // most values differ from the constant in their length or first byte, which saves a call
			constant, out, data, offsets := b.Col.At(0), c.Out.Bools, a.Col.Bytes, a.Col.Offsets[:len(c.Out.Bools)+1]
			for i := range out {
				v := data[offsets[i]:offsets[i+1]]
				out[i] = (len(v) == len(constant) && (len(v) == 0 || v[0] == constant[0] && (len(v) == 1 || bytes.Equal(v, constant)))) == want
			}
			return
		}
		for i := range c.Out.Bools {
			c.Out.Bools[i] = bytes.Equal(a.Col.At(i&a.Mask), b.Col.At(i&b.Mask)) == want
		}
	}
}

// distinctKernel is IS DISTINCT FROM.
func distinctKernel(c *kernel.Call) {
	a, b := c.Args[0], c.Args[1]
	for i := range c.Out.Bools {
		an, bn := a.Null(i), b.Null(i)
		if an || bn {
			c.Out.Bools[i] = an != bn
		} else {
			c.Out.Bools[i] = record.CompareAt(a.Col, i&a.Mask, b.Col, i&b.Mask) != 0
		}
	}
}

// extremeImpls is GREATEST and LEAST: NULLs are passed over.
var extremeImpls = makeExtremeImpls()

func makeExtremeImpls() map[string]kernel.Impl {
	m := make(map[string]kernel.Impl)
	for _, t := range record.Types() {
		m["greatest("+t.String()+")"] = kernel.Impl{New: func() kernel.Func { return extremeKernel(1) }}
		m["least("+t.String()+")"] = kernel.Impl{New: func() kernel.Func { return extremeKernel(-1) }}
	}
	return m
}

func extremeKernel(sign int) kernel.Func {
	var out record.Column
	return func(c *kernel.Call) {
		out.Type = c.Out.Type
		out.Reset()
		for i := range c.N {
			best := -1
			for k, a := range c.Args {
				if a.Null(i) {
					continue
				}
				if best < 0 || sign*record.CompareAt(a.Col, i&a.Mask, c.Args[best].Col, i&c.Args[best].Mask) > 0 {
					best = k
				}
			}
			if best < 0 {
				out.AppendNull()
			} else {
				out.AppendFrom(c.Args[best].Col, i&c.Args[best].Mask)
			}
		}
		// What was there is used again next time.
		c.Out, out = out, c.Out
	}
}
