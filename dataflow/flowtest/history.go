package flowtest

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// History is a random series of ticks that insert and retract rows.
type History struct {
	// T is the running test.
	T testing.TB
	// Rand is the source of all random choices.
	Rand *rand.Rand
	// Schema describes the rows.
	Schema record.Schema
	// Ticks has the changes of each tick.
	Ticks [][]rowtest.Row
	all   []rowtest.Row // the sum at the end
	// Retracts is set if the ticks may contain retractions.
	Retracts bool

	keysFrom int // where in their pools the keys are
	// Adapt is called by Drive, if set, with each new fragment.
	Adapt func(*dataflow.Fragment)
}

// Columns of the property tests' input.
const (
	ColKey = iota
	ColKey2
	ColTime
	ColInt
	ColFloat
	ColNumeric
	ColInterval
	ColText
	ColFlag
)

// NewHistory generates a history, with retractions if requested.
func NewHistory(t testing.TB, rng *rand.Rand, taken bool) *History {
	w := &History{T: t, Rand: rng, Retracts: taken, keysFrom: rng.IntN(100)}
	keyTypes := []record.Type{record.BigInt, record.Text, record.Numeric, record.Double, record.IntervalT, record.Boolean, record.Bytea, record.JSONB}
	w.Schema = record.Schema{
		{Name: "k", Type: keyTypes[rng.IntN(len(keyTypes))]}, {Name: "k2", Type: keyTypes[rng.IntN(len(keyTypes))]},
		{Name: "at", Type: record.TimestampTZ}, {Name: "i", Type: record.BigInt}, {Name: "f", Type: record.Double},
		{Name: "n", Type: record.Numeric}, {Name: "v", Type: record.IntervalT}, {Name: "t", Type: record.Text},
		{Name: "b", Type: record.Boolean},
	}
	var live []rowtest.Row
	for range 1 + rng.IntN(8) {
		var tick []rowtest.Row
		for range rng.IntN(40) {
			if taken && len(live) > 0 && rng.IntN(5) < 2 {
				at := rng.IntN(len(live))
				r := live[at]
				live = append(live[:at], live[at+1:]...)
				tick = append(tick, rowtest.Row{Values: r.Values, Weight: -r.Weight})
				continue
			}
			r := rowtest.Row{Values: w.RandomValues(), Weight: 1}
			if taken && rng.IntN(6) == 0 {
				r.Weight = int64(1 + rng.IntN(3))
			}
			live = append(live, r)
			tick = append(tick, r)
		}
		w.Ticks = append(w.Ticks, tick)
	}
	w.all = live
	return w
}

// RandomValues returns the values of a random row.
func (w *History) RandomValues() []record.Value {
	vs := make([]record.Value, len(w.Schema))
	for i, f := range w.Schema {
		pool := rowtest.Samples[f.Type]
		n := len(pool)
		if i <= ColKey2 {
			// Few groups, with many rows each.
			from := w.keysFrom % n
			pool = append(append([]string{}, pool[from:]...), pool[:from]...)
			n = min(n, 5)
		}
		if f.Type == record.Double && i == ColFloat && w.Rand.IntN(2) == 0 {
			vs[i] = record.Value{Type: f.Type, Float: (w.Rand.Float64() - 0.5) * math.Pow(2, float64(w.Rand.IntN(80)-40))}
			continue
		}
		vs[i] = rowtest.Value(w.T, f.Type, pool[w.Rand.IntN(n)])
	}
	return vs
}

// RandomAggregate returns a random aggregation. If windowed is set, it also groups by the columns that TumbleOp appends.
// extremes allows min and max.
func (w *History) RandomAggregate(windowed, extremes bool) *plan.Aggregate {
	a := &plan.Aggregate{Phase: plan.AggSingle, AppendOnly: !w.Retracts}
	switch w.Rand.IntN(4) {
	case 0:
	case 1:
		a.Keys = []int{ColKey}
	default:
		a.Keys = []int{ColKey, ColKey2}
	}
	if windowed {
		a.Keys = append(a.Keys, len(w.Schema), len(w.Schema)+1)
	}
	choices := []plan.Agg{
		NewAgg(plan.AggCountStar, -1, record.Unknown), NewAgg(plan.AggCount, ColInt, record.BigInt),
		NewAgg(plan.AggCount, ColText, record.Text),
	}
	for c := ColInt; c <= ColInterval; c++ {
		choices = append(choices, NewAgg(plan.AggSum, c, w.Schema[c].Type), NewAgg(plan.AggAvg, c, w.Schema[c].Type))
	}
	if extremes {
		for c := ColTime; c <= ColText; c++ {
			choices = append(choices, NewAgg(plan.AggMin, c, w.Schema[c].Type), NewAgg(plan.AggMax, c, w.Schema[c].Type))
		}
	}
	for range w.Rand.IntN(6) {
		a.Aggs = append(a.Aggs, choices[w.Rand.IntN(len(choices))])
	}
	for range w.Rand.IntN(5) {
		a.Aggs = append(a.Aggs, w.valuesAggregate())
	}
	for range w.Rand.IntN(5) {
		a.Aggs = append(a.Aggs, w.statisticsAggregate())
	}
	for i := range a.Aggs {
		if w.Rand.IntN(3) == 0 {
			a.Aggs[i].Filter = ColFlag + 1
		}
	}
	return a
}

// valuesAggregate returns an aggregate that needs the group's values.
func (w *History) valuesAggregate() plan.Agg {
	pick := func(cols ...int) int { return cols[w.Rand.IntN(len(cols))] }
	of := func(f plan.AggFunc, c int) plan.Agg { return NewAgg(f, c, w.Schema[c].Type) }
	var a plan.Agg
	switch w.Rand.IntN(9) {
	case 0, 1:
		a = of(plan.AggCount, pick(ColInt, ColText, ColNumeric, ColFloat, ColTime, ColKey))
		a.Distinct = true
		if w.Rand.IntN(4) == 0 {
			a.More, a.MoreTypes = []int{ColText}, []record.Type{record.Text}
		}
	case 2:
		a = of(plan.AggSum, pick(ColInt, ColFloat))
		a.Distinct = true
	case 3:
		a = of(plan.AggPercentileCont, ColFloat)
	case 4:
		a = of(plan.AggPercentileDisc, pick(ColInt, ColText, ColTime))
	case 5:
		a = of(plan.AggMode, pick(ColInt, ColText))
	case 6:
		a = of(plan.AggStringAgg, ColText)
		a.Const = []record.Value{{Type: record.Text, Bytes: []byte(", ")}}
	case 7:
		a = of(plan.AggJSONBAgg, pick(ColInt, ColText))
	case 8:
		a = of([]plan.AggFunc{plan.AggFirst, plan.AggLast}[w.Rand.IntN(2)], pick(ColInt, ColText))
	}
	switch a.Func {
	case plan.AggPercentileCont, plan.AggPercentileDisc:
		a.Const = []record.Value{{Type: record.Double, Float: []float64{0, 0.25, 0.5, 1}[w.Rand.IntN(4)]}}
	case plan.AggStringAgg, plan.AggJSONBAgg:
		a.Distinct = w.Rand.IntN(3) == 0
	}
	ordered := slices.Contains([]plan.AggFunc{plan.AggFirst, plan.AggLast, plan.AggStringAgg, plan.AggJSONBAgg}, a.Func)
	if ordered && !a.Distinct && w.Rand.IntN(4) > 0 {
		a.Order = []plan.SortKey{{Col: pick(ColTime, ColInt, ColFloat), Desc: w.Rand.IntN(2) == 0, NullsFirst: w.Rand.IntN(2) == 0}}
		a.OrderTypes = []record.Type{w.Schema[a.Order[0].Col].Type}
	}
	return a
}

// Drive runs ops over the ticks with random restarts. It calls check with the sum of the output after each tick, and returns
// the final sum.
func (w *History) Drive(ops []plan.Op, ticks [][]rowtest.Row, watermark func(tick int) int64, check func(tick int, sum rowtest.ZSet)) rowtest.ZSet {
	state := &opstate.MemState{}
	env := operator.Env{State: state}
	start := func() *dataflow.Fragment {
		f := New(w.T, ops, env)
		if w.Adapt != nil {
			w.Adapt(f)
		}
		return f
	}
	f := start()
	sum := rowtest.ZSet{}
	for i, tick := range ticks {
		if w.Rand.IntN(3) == 0 {
			f = start()
		}
		for lo := 0; lo < len(tick); {
			hi := min(lo+1+w.Rand.IntN(20), len(tick))
			Push(w.T, f, 0, rowtest.Delta(w.Schema, tick[lo:hi]))
			lo = hi
		}
		sum.Add(w.T, EndTick(w.T, f, ids.Tick(i+1), watermark(i)))
		check(i, sum)
	}
	return sum
}

// statisticsAggregate returns an aggregate whose state is of a fixed size, or a sketch.
func (w *History) statisticsAggregate() plan.Agg {
	of := func(c int, fs ...plan.AggFunc) plan.Agg { return NewAgg(fs[w.Rand.IntN(len(fs))], c, w.Schema[c].Type) }
	variances := []plan.AggFunc{plan.AggStddevPop, plan.AggStddevSamp, plan.AggVarPop, plan.AggVarSamp}
	switch w.Rand.IntN(7) {
	case 0:
		return of(ColFlag, plan.AggBoolAnd, plan.AggBoolOr)
	case 1:
		return of(ColInt, plan.AggBitAnd, plan.AggBitOr, plan.AggBitXor)
	case 2:
		return of([]int{ColInt, ColNumeric}[w.Rand.IntN(2)], variances...)
	case 3:
		return of(ColFloat, variances...)
	case 4:
		a := of(ColFloat, plan.AggCovarPop, plan.AggCovarSamp, plan.AggCorr, plan.AggRegrAvgX, plan.AggRegrAvgY, plan.AggRegrCount,
			plan.AggRegrIntercept, plan.AggRegrR2, plan.AggRegrSlope, plan.AggRegrSXX, plan.AggRegrSXY, plan.AggRegrSYY)
		a.More, a.MoreTypes = []int{ColFloat}, []record.Type{record.Double} // of y with itself, whose answers are known
		return a
	case 5:
		return of([]int{ColInt, ColText, ColNumeric}[w.Rand.IntN(3)], plan.AggApproxCountDistinct)
	}
	a := of(ColFloat, plan.AggApproxPercentile)
	a.Const = []record.Value{{Type: record.Double, Float: []float64{0, 0.25, 0.5, 1}[w.Rand.IntN(4)]}}
	return a
}
