package dataflow

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestGroupsAreHeld counts what the groups of an ad-hoc aggregate take: no less than their keys and values, as they come,
// and the fragment ends when that isn't allowed.
func TestGroupsAreHeld(t *testing.T) {
	const groups, wide = 20_000, 100
	s := record.Schema{{Name: "k", Type: record.Text}, {Name: "v", Type: record.Text}}
	agg := aggOp(0, s, &plan.Aggregate{Phase: plan.AggSingle, Keys: []int{0}, Aggs: []plan.Agg{newAgg(plan.AggMax, 1, record.Text)}})
	push := func(limit int64) (held int64, err error) {
		f, err := New([]plan.Op{scanOp(s), agg}, Env{Mode: expr.AdHoc, Watch: func(n int64) error {
			if n < 0 {
				t.Errorf("%d bytes more", n)
			}
			if held += n; held > limit {
				return errTooMuch
			}
			return nil
		}})
		if err != nil {
			t.Fatal(err)
		}
		for at := 0; at < groups; at += 1000 {
			d := record.NewDelta(s, 1000)
			for i := range 1000 {
				d.Cols[0].AppendString(fmt.Sprintf("%0*d", wide, at+i))
				d.Cols[1].AppendString(fmt.Sprintf("%0*d", wide, i))
			}
			d.N = 1000
			if err := f.Push(0, d); err != nil {
				return held, err
			}
		}
		return held, nil
	}
	held, err := push(1 << 40)
	if err != nil {
		t.Fatal(err)
	}
	if least, most := int64(2*groups*wide), int64(12*groups*wide); held < least || held > most {
		t.Errorf("%d bytes are held by groups of %d", held, least)
	}
	if held, err = push(100_000); !errors.Is(err, errTooMuch) {
		t.Errorf("%d bytes are held, and the error is %v", held, err)
	}
}

// TestHeldIsWhatTheHeapHas: for every kind of accumulator, and the operators that gather rows, what is told of a tick is no less than half of what it takes.
func TestHeldIsWhatTheHeapHas(t *testing.T) {
	const rows, groups = 32 * chunkRows, 16 * chunkRows
	s := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "t", Type: record.Text}, {Name: "f", Type: record.Double}, {Name: "at", Type: record.TimestampTZ}, {Name: "i", Type: record.BigInt}}
	d := record.NewDelta(s, rows)
	for ; d.N < rows; d.N++ {
		d.Cols[0].AppendInt(int64(d.N % groups))
		d.Cols[1].AppendString(fmt.Sprintf("%0200d", d.N))
		d.Cols[2].AppendFloat(math.Ldexp(1, d.N/groups*400)) // far apart, which takes most
		d.Cols[3].AppendInt(int64(d.N))
		d.Cols[4].AppendInt(int64(d.N))
	}
	ops := map[string]plan.Op{
		"emit_final": {Kind: plan.OpEmitFinal, Inputs: []int{0}, Schema: s, EmitFinal: &plan.EmitFinal{WindowEnd: 3}},
		"reached":    {Kind: plan.OpReached, Inputs: []int{0}, Schema: append(slices.Clone(s), record.Field{Name: "reached", Type: record.Boolean}), Reached: &plan.Reached{Time: 3}},
	}
	median := newAgg(plan.AggApproxPercentile, 2, record.Double)
	median.Const = []record.Value{{Type: record.Double, Float: .5}}
	for _, agg := range []plan.Agg{
		newAgg(plan.AggMax, 1, record.Text), newAgg(plan.AggMode, 1, record.Text), newAgg(plan.AggApproxCountDistinct, 1, record.Text), median,
		newAgg(plan.AggSum, 2, record.Double), newAgg(plan.AggVarPop, 2, record.Double), newAgg(plan.AggVarPop, 4, record.BigInt), newAgg(plan.AggBitOr, 4, record.BigInt),
	} {
		for _, appendOnly := range []bool{false, true} {
			name := fmt.Sprintf("%s of %s, append-only %v", agg.Func, agg.ArgType, appendOnly)
			ops[name] = aggOp(0, s, &plan.Aggregate{Phase: plan.AggSingle, Keys: []int{0}, Aggs: []plan.Agg{agg}, AppendOnly: appendOnly})
		}
	}
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	for name, op := range ops {
		told := int64(0)
		f, err := New([]plan.Op{scanOp(s), op}, Env{State: &MemState{}, Watch: func(n int64) error { told += n; return nil }})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		before := heap()
		mustPush(t, f, 0, d)
		if took := heap() - before; told < took/2 {
			t.Errorf("%s: %d bytes are told of %d", name, told, took)
		}
		runtime.KeepAlive(f)
	}
}

var errTooMuch = errors.New("too much")
