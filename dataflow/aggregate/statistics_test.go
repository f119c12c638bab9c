package aggregate_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestRegression checks statistics of pairs against numbers of PostgreSQL.
func TestRegression(t *testing.T) {
	s := record.Schema{{Name: "y", Type: record.Double}, {Name: "x", Type: record.Double}}
	// The table aggtest of PostgreSQL's regression tests: (b, a).
	data := [][2]float64{{7.8, 56}, {99.097, 100}, {0.09561, 0}, {324.78, 42}}
	a := &plan.Aggregate{Phase: plan.AggSingle}
	want := map[plan.AggFunc]float64{
		plan.AggRegrCount: 4, plan.AggRegrSXX: 5099, plan.AggRegrAvgX: 49.5, plan.AggRegrAvgY: 107.943152273074,
		plan.AggRegrSYY: 68756.2156939293, plan.AggRegrSXY: 2614.51582155004, plan.AggRegrR2: 0.0194977982031803,
		plan.AggRegrSlope: 0.512750700441271, plan.AggRegrIntercept: 82.5619926012309, plan.AggCorr: 0.139634516517873,
		plan.AggCovarPop: 653.62895538751, plan.AggCovarSamp: 871.505273850014,
	}
	var funcs []plan.AggFunc
	for f := range want {
		funcs = append(funcs, f)
	}
	slices.Sort(funcs)
	for _, f := range funcs {
		agg := flowtest.NewAgg(f, 0, record.Double)
		agg.More, agg.MoreTypes = []int{1}, []record.Type{record.Double}
		a.Aggs = append(a.Aggs, agg)
	}
	f := flowtest.New(t, []plan.Op{flowtest.ScanOp(s), flowtest.AggOp(0, s, a)}, operator.Env{})
	d := record.NewDelta(s, 4)
	for _, p := range data {
		// aggtest's column b is real.
		d.Cols[0].AppendFloat(float64(float32(p[0])))
		d.Cols[1].AppendFloat(p[1])
		d.N++
	}
	flowtest.Push(t, f, 0, d)
	out := flowtest.EndTick(t, f, 1, operator.NoWatermark)
	for i, fn := range funcs {
		v := out.Cols[i].Value(0)
		got := v.Float
		if v.Type == record.BigInt {
			got = float64(v.Int)
		}
		if math.Abs(got-want[fn]) > 1e-14*math.Abs(want[fn])*100 {
			t.Errorf("%s is %v, in PostgreSQL %v", fn, got, want[fn])
		}
	}
}

// TestSketches checks the errors that the sketches promise.
func TestSketches(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 9))
	s := record.Schema{{Name: "i", Type: record.BigInt}, {Name: "f", Type: record.Double}}
	count, percentile := flowtest.NewAgg(plan.AggApproxCountDistinct, 0, record.BigInt), flowtest.NewAgg(plan.AggApproxPercentile, 1, record.Double)
	percentile.Const = []record.Value{{Type: record.Double, Float: 0.9}}
	a := &plan.Aggregate{Phase: plan.AggSingle, AppendOnly: true, Aggs: []plan.Agg{count, percentile}}
	for _, n := range []int{100, 3000, 7000, 300_000} {
		f := flowtest.New(t, []plan.Op{flowtest.ScanOp(s), flowtest.AggOp(0, s, a)}, operator.Env{})
		values := make([]float64, n)
		d := record.NewDelta(s, n)
		for i := range values {
			values[i] = math.Exp(rng.NormFloat64()*3) * float64(1-2*rng.IntN(2))
			d.Cols[0].AppendInt(int64(i) * 7)
			d.Cols[1].AppendFloat(values[i])
		}
		d.N = n
		flowtest.Push(t, f, 0, d)
		out := flowtest.EndTick(t, f, 1, operator.NoWatermark)
		slices.Sort(values)
		if got := float64(out.Cols[0].Ints[0]); math.Abs(got-float64(n)) > 0.03*float64(n) {
			t.Errorf("%d distinct values are counted as %v", n, got)
		}
		exact := values[int(0.9*float64(n-1))]
		if got := out.Cols[1].Floats[0]; math.Abs(got-exact) > 0.01*math.Abs(exact) {
			t.Errorf("the 0.9 percentile %v of %d values is estimated as %v", exact, n, got)
		}
	}
}
