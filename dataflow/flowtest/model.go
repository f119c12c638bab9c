package flowtest

import (
	"fmt"
	"math"
	"math/big"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/dataflow/sortkey"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// modelValues computes an aggregate that needs the values of rows, in the plainest way.
func modelValues(t testing.TB, a *plan.Agg, rows []rowtest.Row) string {
	type element struct {
		arg   []record.Value
		order []record.Value
		n     int64
	}
	there := map[string]*element{}
	for _, r := range rows {
		e := element{n: r.Weight}
		null := false
		for _, c := range append([]int{a.Arg}, a.More...) {
			v := r.Values[c]
			if a.Distinct {
				v = CanonicalValue(t, v)
			}
			null = null || v.Null
			e.arg = append(e.arg, v)
		}
		keepsNulls := a.Func == plan.AggFirst || a.Func == plan.AggLast || a.Func == plan.AggJSONBAgg
		if null && !keepsNulls {
			continue
		}
		for _, k := range a.Order {
			e.order = append(e.order, r.Values[k.Col])
		}
		id := fmt.Sprint(valuesText(e.arg), valuesText(e.order))
		if there[id] == nil {
			there[id] = &e
		} else {
			there[id].n += r.Weight
		}
	}
	var all []element
	for _, e := range there {
		if e.n > 0 {
			if a.Distinct {
				e.n = 1
			}
			all = append(all, *e)
		}
	}
	slices.SortFunc(all, func(x, y element) int {
		for i, k := range a.Order {
			if d := CompareSorted(x.order[i], y.order[i], k); d != 0 {
				if a.Func == plan.AggLast {
					return -d
				}
				return d
			}
		}
		for i := range x.arg {
			if d := CompareSorted(x.arg[i], y.arg[i], plan.SortKey{}); d != 0 {
				return d
			}
			if !x.arg[i].Null && formOf(x.arg[i]) != formOf(y.arg[i]) {
				return strings.Compare(formOf(x.arg[i]), formOf(y.arg[i]))
			}
		}
		return 0
	})
	var values []record.Value
	if a.Func == plan.AggCount {
		return fmt.Sprint(len(all))
	}
	best := int64(0)
	var mode record.Value
	for _, e := range all {
		if e.n > best {
			best, mode = e.n, e.arg[0]
		}
		for range e.n {
			values = append(values, e.arg[0])
		}
	}
	if len(values) == 0 {
		return "NULL"
	}
	switch a.Func {
	case plan.AggSum, plan.AggAvg:
		var distinct []counted
		for _, v := range values {
			distinct = append(distinct, counted{v, 1})
		}
		return modelSum(t, a, distinct, int64(len(values)))
	case plan.AggMode:
		return rowtest.ValueText(mode)
	case plan.AggPercentileDisc:
		at := max(int(math.Ceil(a.Const[0].Float*float64(len(values)))), 1)
		return rowtest.ValueText(values[at-1])
	case plan.AggPercentileCont:
		at := a.Const[0].Float * float64(len(values)-1)
		lo, hi := values[int(math.Floor(at))], values[int(math.Ceil(at))]
		if at == math.Floor(at) {
			return rowtest.ValueText(lo)
		}
		step := (at - math.Floor(at)) * (hi.Float - lo.Float)
		return rowtest.ValueText(record.Value{Type: record.Double, Float: lo.Float + float64(step)})
	case plan.AggStringAgg, plan.AggJSONBAgg:
		var parts []string
		for _, v := range values {
			if a.Func == plan.AggStringAgg {
				parts = append(parts, rowtest.ValueText(v))
			} else {
				parts = append(parts, string(record.AppendJSONValue(nil, v)))
			}
		}
		text := strings.Join(parts, ", ")
		if a.Func == plan.AggJSONBAgg {
			text = "[" + text + "]"
		}
		return text
	}
	return rowtest.ValueText(values[0])
}

func valuesText(vs []record.Value) string {
	var parts []string
	for _, v := range vs {
		parts = append(parts, fmt.Sprintf("%t%q", v.Null, rowtest.ValueText(v)))
	}
	return strings.Join(parts, "|")
}

// CompareSorted compares two values by a sort key.
func CompareSorted(x, y record.Value, k plan.SortKey) int {
	switch {
	case x.Null && y.Null:
		return 0
	case x.Null || y.Null:
		if x.Null == k.NullsFirst {
			return -1
		}
		return 1
	}
	d := record.Compare(x, y)
	if k.Desc {
		d = -d
	}
	return d
}

// CanonicalValue returns the representation that a value has as a group key.
func CanonicalValue(t testing.TB, v record.Value) record.Value {
	if v.Null {
		return v
	}
	switch v.Type {
	case record.Numeric:
		s := string(v.Bytes)
		if strings.Contains(s, ".") {
			s = strings.TrimSuffix(strings.TrimRight(s, "0"), ".")
		}
		v.Bytes = []byte(s)
	case record.Double:
		if v.Float == 0 {
			v.Float = 0
		}
	case record.JSONB:
		v.Bytes = []byte(strings.ReplaceAll(strings.ReplaceAll(string(v.Bytes), "1.00", "1"), "1.0", "1"))
	case record.IntervalT:
		days := new(big.Int).Add(new(big.Int).Mul(big.NewInt(int64(v.Interval.Months)), big.NewInt(30)), big.NewInt(int64(v.Interval.Days)))
		total := new(big.Int).Add(new(big.Int).Mul(days, big.NewInt(number.MicrosPerDay)), big.NewInt(v.Interval.Micros))
		months, rest := new(big.Int).QuoRem(total, big.NewInt(30*number.MicrosPerDay), new(big.Int))
		d, micros := new(big.Int).QuoRem(rest, big.NewInt(number.MicrosPerDay), new(big.Int))
		v.Interval = record.Interval{Months: int32(months.Int64()), Days: int32(d.Int64()), Micros: micros.Int64()}
	}
	return v
}

// counted is a value and how many times it is there.
type counted struct {
	v record.Value
	n int64
}

// ModelAggregate computes an aggregate from scratch, as text. n is the total weight of the rows.
func ModelAggregate(t testing.TB, a *plan.Agg, rows []rowtest.Row, n int64) string {
	if a.Filter > 0 {
		n = 0
		var passed []rowtest.Row
		for _, r := range rows {
			if v := r.Values[a.Filter-1]; !v.Null && v.Int != 0 {
				passed = append(passed, r)
				n += r.Weight
			}
		}
		rows = passed
	}
	if a.KeepsValues() {
		return modelValues(t, a, rows)
	}
	if text, ok := modelStatistics(t, a, rows); ok {
		return text
	}
	if a.Func == plan.AggCountStar {
		return fmt.Sprint(n)
	}
	there := map[string]*counted{}
	count := int64(0)
	for _, r := range rows {
		v := r.Values[a.Arg]
		if v.Null {
			continue
		}
		count += r.Weight
		id := rowtest.ValueText(v)
		if there[id] == nil {
			there[id] = &counted{v: v}
		}
		there[id].n += r.Weight
	}
	var values []counted
	for _, c := range there {
		if c.n > 0 {
			values = append(values, *c)
		}
	}
	switch {
	case a.Func == plan.AggCount:
		return fmt.Sprint(count)
	case len(values) == 0:
		return "NULL"
	case a.Func == plan.AggMin, a.Func == plan.AggMax:
		return modelExtreme(values, a.Func == plan.AggMax)
	}
	return modelSum(t, a, values, count)
}

func modelExtreme(values []counted, isMax bool) string {
	best := values[0].v
	for _, c := range values[1:] {
		d := record.Compare(c.v, best)
		if isMax {
			d = -d
		}
		if d < 0 || d == 0 && formOf(c.v) < formOf(best) {
			best = c.v
		}
	}
	return rowtest.ValueText(best)
}

// modelSum computes sum or avg of values, of which there are count.
func modelSum(t testing.TB, a *plan.Agg, values []counted, count int64) string {
	sum, scale, special := new(big.Rat), 0, map[string]int64{}
	var months, days int64
	for _, c := range values {
		var x big.Rat
		text := rowtest.ValueText(c.v)
		switch {
		case text == "NaN" || strings.HasSuffix(text, "Infinity"):
			special[text] += c.n
			continue
		case a.ArgType == record.Double:
			x.SetFloat64(c.v.Float)
		case a.ArgType == record.IntervalT:
			months += int64(c.v.Interval.Months) * c.n
			days += int64(c.v.Interval.Days) * c.n
			x.SetInt64(c.v.Interval.Micros)
		default:
			x.SetString(text)
			if dot := strings.IndexByte(text, '.'); dot >= 0 {
				scale = max(scale, len(text)-dot-1)
			}
		}
		sum.Add(sum, x.Mul(&x, new(big.Rat).SetInt64(c.n)))
	}
	switch {
	case special["NaN"] > 0 || special["Infinity"] > 0 && special["-Infinity"] > 0:
		return "NaN"
	case special["Infinity"] > 0:
		return "Infinity"
	case special["-Infinity"] > 0:
		return "-Infinity"
	}
	switch a.ArgType {
	case record.IntervalT:
		v := record.Interval{Months: int32(months), Days: int32(days), Micros: sum.Num().Int64()}
		if a.Func == plan.AggAvg {
			var err error
			if v, err = number.DivInterval(v, float64(count)); err != nil {
				t.Fatal(err)
			}
		}
		return rowtest.ValueText(record.Value{Type: record.IntervalT, Interval: v})
	case record.Double:
		if a.Func == plan.AggAvg {
			sum.Quo(sum, new(big.Rat).SetInt64(count))
		}
		v, _ := sum.Float64()
		if math.IsInf(v, 0) {
			return "NULL" // an overflow
		}
		return rowtest.ValueText(record.Value{Type: record.Double, Float: v})
	}
	text := sum.FloatString(scale)
	if a.Func == plan.AggAvg {
		b, err := number.DivNumeric(nil, []byte(text), []byte(fmt.Sprint(count)))
		if err != nil {
			t.Fatal(err)
		}
		text = string(b)
	}
	return text
}

func formOf(v record.Value) string {
	c := record.NewColumn(v.Type, 1)
	c.AppendValue(v)
	return string(sortkey.AppendForm(nil, &c, 0))
}

// modelStatistics computes what statisticsAggregate may return in the plainest way.
func modelStatistics(t testing.TB, a *plan.Agg, rows []rowtest.Row) (string, bool) {
	there := map[string]*counted{}
	if a.Arg < 0 {
		return "", false
	}
	for _, r := range rows {
		v := r.Values[a.Arg]
		if v.Null {
			continue
		}
		if id := rowtest.ValueText(v); there[id] == nil {
			there[id] = &counted{v, r.Weight}
		} else {
			there[id].n += r.Weight
		}
	}
	var values []record.Value
	for _, c := range there {
		for range c.n {
			values = append(values, c.v)
		}
	}
	slices.SortFunc(values, record.Compare)
	null := len(values) == 0
	switch a.Func {
	case plan.AggBoolAnd, plan.AggBoolOr, plan.AggBitAnd, plan.AggBitOr, plan.AggBitXor:
		if null {
			return "NULL", true
		}
		v := values[0]
		for _, x := range values[1:] {
			switch a.Func {
			case plan.AggBoolAnd, plan.AggBitAnd:
				v.Int &= x.Int
			case plan.AggBitXor:
				v.Int ^= x.Int
			default:
				v.Int |= x.Int
			}
		}
		return rowtest.ValueText(v), true
	case plan.AggApproxCountDistinct:
		distinct := map[string]bool{}
		for _, v := range values {
			distinct[string(record.AppendOrderedValue(nil, v))] = true
		}
		return fmt.Sprint(len(distinct)), true
	case plan.AggApproxPercentile:
		if null {
			return "NULL", true
		}
		v := values[int(a.Const[0].Float*float64(len(values)-1))]
		v.Float = sketchValue(v.Float)
		return rowtest.ValueText(v), true
	case plan.AggStddevPop, plan.AggStddevSamp, plan.AggVarPop, plan.AggVarSamp:
		if a.ArgType != record.Double {
			return modelVariance(t, a.Func, values), true
		}
		return modelMoments(a.Func, values), true
	}
	if a.Func.Pair() {
		return modelMoments(a.Func, values), true
	}
	return "", false
}

// modelVariance is numeric_stddev_internal over rationals.
func modelVariance(t testing.TB, f plan.AggFunc, values []record.Value) string {
	n := int64(len(values))
	sample := f == plan.AggStddevSamp || f == plan.AggVarSamp
	if n == 0 || n == 1 && sample {
		return "NULL"
	}
	sum, squares, scale := new(big.Rat), new(big.Rat), 0
	for _, v := range values {
		text := rowtest.ValueText(v)
		if text == "NaN" {
			return "NaN"
		}
		if dot := strings.IndexByte(text, '.'); dot >= 0 {
			scale = max(scale, len(text)-dot-1)
		}
		x, _ := new(big.Rat).SetString(text)
		sum.Add(sum, x)
		squares.Add(squares, x.Mul(x, x))
	}
	num := new(big.Rat).Mul(squares, new(big.Rat).SetInt64(n))
	num.Sub(num, sum.Mul(sum, sum))
	if num.Sign() <= 0 {
		return "0"
	}
	den := n * n
	if sample {
		den = n * (n - 1)
	}
	b, err := number.DivNumeric(nil, []byte(num.FloatString(2*scale)), []byte(fmt.Sprint(den)))
	if err != nil {
		t.Fatal(err)
	}
	if f == plan.AggVarPop || f == plan.AggVarSamp {
		return string(b)
	}
	_, frac, _ := strings.Cut(string(b), ".")
	v, _, _ := new(big.Float).SetPrec(2000).Parse(string(b), 10)
	return v.Sqrt(v).Text('f', len(frac))
}

// modelMoments computes statistics of doubles, those of pairs as of each value with itself.
func modelMoments(f plan.AggFunc, values []record.Value) string {
	n := int64(len(values))
	if f == plan.AggRegrCount {
		return fmt.Sprint(n)
	}
	sample := f == plan.AggStddevSamp || f == plan.AggVarSamp || f == plan.AggCovarSamp
	if n == 0 || n == 1 && sample {
		return "NULL"
	}
	sum, squares := new(big.Rat), new(big.Rat)
	overflow := false
	for _, v := range values {
		if math.IsNaN(v.Float) || math.IsInf(v.Float, 0) {
			return "NaN"
		}
		if math.Abs(v.Float) < 0x1p-480 {
			v.Float = 0
		}
		overflow = overflow || math.IsInf(v.Float*v.Float, 0)
		x := new(big.Rat).SetFloat64(v.Float)
		sum.Add(sum, x)
		squares.Add(squares, new(big.Rat).Mul(x, x))
	}
	if overflow {
		return "NULL"
	}
	by := new(big.Rat).SetInt64(n)
	spread := new(big.Rat).Mul(squares, by)
	spread.Sub(spread, new(big.Rat).Mul(sum, sum))
	float := func(v *big.Rat) string {
		x, _ := v.Float64()
		switch f {
		case plan.AggStddevPop, plan.AggStddevSamp:
			x = math.Sqrt(x)
		}
		return rowtest.ValueText(record.Value{Type: record.Double, Float: x})
	}
	switch f {
	case plan.AggRegrAvgX, plan.AggRegrAvgY:
		return float(sum.Quo(sum, by))
	case plan.AggRegrSXX, plan.AggRegrSXY, plan.AggRegrSYY:
		return float(spread.Quo(spread, by))
	case plan.AggCorr, plan.AggRegrR2, plan.AggRegrSlope, plan.AggRegrIntercept:
		switch {
		case spread.Sign() == 0:
			return "NULL"
		case f == plan.AggRegrIntercept:
			return "0"
		}
		return "1"
	}
	if sample {
		by.Mul(by, new(big.Rat).SetInt64(n-1))
	} else {
		by.Mul(by, by)
	}
	return float(spread.Quo(spread, by))
}

// sketchValue returns the value by which a quantile sketch represents v: the midpoint of all doubles with the same sign,
// exponent and first six bits of the mantissa.
func sketchValue(v float64) float64 {
	const width = 1 << (52 - 6)
	low := math.Float64bits(v) / width * width
	switch {
	case math.IsNaN(v) || math.IsInf(v, 0):
		return v
	case v == 0 || low == 0:
		return 0
	}
	return math.Float64frombits(low + width/2)
}
