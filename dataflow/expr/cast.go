package expr

import (
	"strconv"

	"github.com/millrace/millrace/dataflow/expr/geofn"
	"github.com/millrace/millrace/dataflow/expr/jsonfn"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/expr/mathfn"
	"github.com/millrace/millrace/dataflow/expr/textfn"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/geometry"
)

// castOf returns the explicit cast between two different types.
func castOf(from, to record.Type, l *record.Locale) (kernel.Impl, bool) {
	switch {
	case from == record.Unknown:
		return kernel.Stateless(func(c *kernel.Call) {
			for i := range c.N {
				c.SetNull(i)
				if to.Varlen() {
					c.Out.Offsets[i+1] = 0
				}
			}
		}), true
	case from.IsArray() && to.IsArray():
		return castElements(from, to, l)
	}
	if f, ok := localCast(from, to, l); ok {
		return f, true
	}
	switch {
	case to == record.Text:
		return toText(from), true
	case from == record.Text:
		return fromText(to), to != record.Unknown && to.Elem() != record.Row
	}
	f, ok := castImpls[[2]record.Type{from, to}]
	return f, ok
}

// castImpls is the casts that don't go through text.
var castImpls = map[[2]record.Type]kernel.Impl{
	{record.BigInt, record.Double}: kernel.Pure(kernel.GetInt, kernel.SetFloat, func(a int64) float64 { return float64(a) }),
	{record.BigInt, record.Numeric}: kernel.UnaryBytes(kernel.GetInt, func(dst []byte, a int64) ([]byte, error) {
		return strconv.AppendInt(dst, a, 10), nil
	}),
	{record.BigInt, record.Boolean}: kernel.Pure(kernel.GetInt, kernel.SetBool, func(a int64) bool { return a != 0 }),
	{record.Boolean, record.BigInt}: kernel.Pure(kernel.GetBool, kernel.SetInt, func(a bool) int64 {
		if a {
			return 1
		}
		return 0
	}),
	{record.Double, record.BigInt}:         kernel.Unary(kernel.GetFloat, kernel.SetInt, mathfn.DoubleToInt),
	{record.Double, record.Numeric}:        kernel.UnaryBytes(kernel.GetFloat, mathfn.DoubleToNumeric),
	{record.Numeric, record.BigInt}:        kernel.Unary(kernel.GetBytes, kernel.SetInt, mathfn.NumericToInt),
	{record.Numeric, record.Double}:        kernel.Unary(kernel.GetBytes, kernel.SetFloat, mathfn.NumericToDouble),
	{record.Date, record.Timestamp}:        kernel.Unary(kernel.GetInt, kernel.SetInt, func(d int64) (int64, error) { return number.TimestampOf(d, 0) }),
	{record.Date, record.TimestampTZ}:      kernel.Unary(kernel.GetInt, kernel.SetInt, func(d int64) (int64, error) { return number.TimestampOf(d, 0) }),
	{record.Timestamp, record.TimestampTZ}: kernel.Pure(kernel.GetInt, kernel.SetInt, func(t int64) int64 { return t }),
	{record.TimestampTZ, record.Timestamp}: kernel.Pure(kernel.GetInt, kernel.SetInt, func(t int64) int64 { return t }),
	{record.Timestamp, record.Date}:        kernel.Pure(kernel.GetInt, kernel.SetInt, number.DateOf),
	{record.TimestampTZ, record.Date}:      kernel.Pure(kernel.GetInt, kernel.SetInt, number.DateOf),
	{record.Timestamp, record.Time}: kernel.NullIfInfinite(0, kernel.Pure(kernel.GetInt, kernel.SetInt, func(t int64) int64 {
		return number.FloorMod(t, number.MicrosPerDay)
	})),
	{record.TimestampTZ, record.Time}: kernel.NullIfInfinite(0, kernel.Pure(kernel.GetInt, kernel.SetInt, func(t int64) int64 {
		return number.FloorMod(t, number.MicrosPerDay)
	})),
	{record.Time, record.IntervalT}: kernel.Pure(kernel.GetInt, kernel.SetInterval, func(t int64) record.Interval {
		return record.Interval{Micros: t}
	}),
	{record.IntervalT, record.Time}: kernel.Pure(kernel.GetInterval, kernel.SetInt, func(v record.Interval) int64 {
		return number.FloorMod(v.Micros, number.MicrosPerDay)
	}),
	{record.CIDR, record.Inet}:      kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) { return append(dst, a...), nil }),
	{record.Inet, record.CIDR}:      kernel.UnaryBytes(kernel.GetBytes, textfn.ToCIDR),
	{record.Geometry, record.Bytea}: geofn.ToBytea,
	{record.Geometry, record.JSONB}: jsonfn.ToJSONB(record.Geometry),
	{record.Bytea, record.Geometry}: kernel.UnaryBytes(kernel.GetBytes, geometry.AppendFromWKB),
	{record.JSONB, record.Boolean}:  fromJSON(kernel.SetBool, record.Boolean, func(v []byte) (bool, error) { return v[0] == 't', nil }),
	{record.JSONB, record.BigInt}:   fromJSON(kernel.SetInt, record.BigInt, mathfn.NumericToInt),
	{record.JSONB, record.Double}:   fromJSON(kernel.SetFloat, record.Double, mathfn.NumericToDouble),
	{record.JSONB, record.Numeric}: kernel.UnaryBytes(kernel.GetBytes, func(dst, v []byte) ([]byte, error) {
		if err := checkJSONKind(v, record.Numeric); err != nil {
			return dst, err
		}
		return append(dst, v...), nil
	}),
}

func toText(from record.Type) kernel.Impl {
	if from == record.Boolean {
		return kernel.UnaryBytes(kernel.GetBool, func(dst []byte, a bool) ([]byte, error) { return strconv.AppendBool(dst, a), nil })
	}
	if from == record.Inet { // not as it is printed
		return kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) { return record.AppendNetworkText(dst, a), nil })
	}
	k := kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		a := c.Args[0]
		return record.AppendText(dst, a.Col, i&a.Mask), nil
	})
	return kernel.Impl{New: func() kernel.Func { return k }}
}

func fromText(to record.Type) kernel.Impl {
	switch to {
	case record.Boolean:
		return kernel.Unary(kernel.GetBytes, kernel.SetBool, func(b []byte) (bool, error) {
			v, err := record.ParseText(to, string(b))
			return v.Int != 0, err
		})
	case record.BigInt:
		return kernel.Unary(kernel.GetBytes, kernel.SetInt, textToInt)
	case record.JSONB:
		return kernel.Impl{New: func() kernel.Func {
			var p record.JSONBParser
			return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
				return p.Append(dst, kernel.BytesArg(c, 0, i))
			})
		}}
	case record.TimestampTZ, record.Timestamp, record.Date, record.Time:
		return kernel.Unary(kernel.GetBytes, kernel.SetInt, func(b []byte) (int64, error) {
			v, err := record.ParseText(to, string(b))
			return v.Int, err
		})
	case record.Double:
		return kernel.Unary(kernel.GetBytes, kernel.SetFloat, func(b []byte) (float64, error) {
			v, err := record.ParseText(to, string(b))
			return v.Float, err
		})
	case record.IntervalT:
		return kernel.Unary(kernel.GetBytes, kernel.SetInterval, func(b []byte) (record.Interval, error) {
			v, err := record.ParseText(to, string(b))
			return v.Interval, err
		})
	}
	return kernel.UnaryBytes(kernel.GetBytes, func(dst, b []byte) ([]byte, error) {
		v, err := record.ParseText(to, string(b))
		return append(dst, v.Bytes...), err
	})
}

// castElements casts an array's elements.
func castElements(from, to record.Type, l *record.Locale) (kernel.Impl, bool) {
	f, ok := castOf(from.Elem(), to.Elem(), l)
	if !ok {
		return kernel.Impl{}, false
	}
	return kernel.Impl{New: func() kernel.Func {
		elems := record.NewColumn(from.Elem(), 0)
		inner := kernel.NewCall(f, to.Elem(), []kernel.Expression{&elementsOf{&elems}}, true, nil)
		return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
			elems.Reset()
			if err := record.DecodeArray(kernel.BytesArg(c, 0, i), &elems); err != nil {
				return dst, err
			}
			out, err := inner.TryEval(&record.Delta{N: elems.N})
			if err != nil {
				return dst, err
			}
			cast := record.NewColumn(to.Elem(), 0)
			for e := range elems.N {
				cast.AppendFrom(out.Col, e&out.Mask)
			}
			return record.AppendReshaped(dst, kernel.BytesArg(c, 0, i), &cast), nil
		})
	}}, true
}

// elementsOf is an array's elements as an expression.
type elementsOf struct{ col *record.Column }

func (e *elementsOf) Typ() record.Type                 { return e.col.Type }
func (e *elementsOf) Safe() bool                       { return true }
func (e *elementsOf) Columns(func(int))                {}
func (e *elementsOf) Trim()                            {}
func (e *elementsOf) Eval(*record.Delta) kernel.Vector { return kernel.Vector{Col: e.col, Mask: -1} }

// textToInt parses plain numbers of up to 18 digits itself.
func textToInt(b []byte) (int64, error) {
	digits, neg := b, len(b) > 0 && b[0] == '-'
	if neg {
		digits = b[1:]
	}
	plain, v := len(digits) > 0 && len(digits) <= 18, int64(0)
	for _, c := range digits {
		plain = plain && c-'0' <= 9
		v = v*10 + int64(c-'0')
	}
	if !plain {
		parsed, err := record.ParseText(record.BigInt, string(b))
		return parsed.Int, err
	}
	if neg {
		v = -v
	}
	return v, nil
}

// checkJSONKind checks that v is a scalar that can be cast to t.
func checkJSONKind(v []byte, t record.Type) error {
	kind := jsonfn.TypeOf(v)
	want := "number"
	if t == record.Boolean {
		want = "boolean"
	}
	if kind == want {
		return nil
	}
	return fault.SQL(fault.Invalid, "22023", "cannot cast jsonb %s to type %s", kind, t)
}

func fromJSON[R any](set kernel.Setter[R], t record.Type, f func([]byte) (R, error)) kernel.Impl {
	return kernel.Unary(kernel.GetBytes, set, func(v []byte) (R, error) {
		if err := checkJSONKind(v, t); err != nil {
			var none R
			return none, err
		}
		return f(v)
	})
}

// localCast is a cast that depends on a locale; ok false: that between these types doesn't.
func localCast(from, to record.Type, l *record.Locale) (kernel.Impl, bool) {
	if l == nil || !plan.LocalCast(from, to) {
		return kernel.Impl{}, false
	}
	switch {
	case to == record.Text:
		style := record.TextStyle{Locale: l}
		k := kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
			a := c.Args[0]
			return style.Append(dst, a.Col.Value(i&a.Mask)), nil
		})
		return kernel.Impl{New: func() kernel.Func { return k }}, true
	case from == record.Text && to.IsArray():
		return kernel.UnaryBytes(kernel.GetBytes, func(dst, b []byte) ([]byte, error) {
			v, err := l.Parse(record.Field{Type: to}, string(b))
			return append(dst, v.Bytes...), err
		}), true
	case from == record.Text:
		return kernel.Unary(kernel.GetBytes, kernel.SetInt, func(b []byte) (int64, error) {
			v, err := l.Parse(record.Field{Type: to}, string(b))
			return v.Int, err
		}), true
	case from == record.TimestampTZ: // to what the clocks show
		return kernel.Unary(kernel.GetInt, kernel.SetInt, func(t int64) (int64, error) {
			local := t + l.Offset(t)
			switch to {
			case record.Date:
				return number.DateOf(local), nil
			case record.Time:
				return number.FloorMod(local, number.MicrosPerDay), nil
			}
			return local, nil
		}), true
	case from == record.Date:
		return kernel.Unary(kernel.GetInt, kernel.SetInt, func(d int64) (int64, error) {
			t, err := number.TimestampOf(d, 0)
			return l.Instant(t), err
		}), true
	}
	return kernel.Pure(kernel.GetInt, kernel.SetInt, l.Instant), true
}
