package aggregate_test

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestGroupsAreHeld counts what the groups of an ad-hoc aggregate take: no less than their keys and values, as they come,
// and the fragment ends when that isn't allowed.
func TestGroupsAreHeld(t *testing.T) {
	const groups, wide = 20_000, 100
	s := record.Schema{{Name: "k", Type: record.Text}, {Name: "v", Type: record.Text}}
	agg := flowtest.AggOp(0, s, &plan.Aggregate{Phase: plan.AggSingle, Keys: []int{0}, Aggs: []plan.Agg{flowtest.NewAgg(plan.AggMax, 1, record.Text)}})
	push := func(limit int64) (held int64, err error) {
		f, err := dataflow.New([]plan.Op{flowtest.ScanOp(s), agg}, operator.Env{Mode: kernel.AdHoc, Watch: func(n int64) error {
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
	const rows, groups = 32 * batch.ChunkRows, 16 * batch.ChunkRows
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
	median := flowtest.NewAgg(plan.AggApproxPercentile, 2, record.Double)
	median.Const = []record.Value{{Type: record.Double, Float: .5}}
	for _, agg := range []plan.Agg{
		flowtest.NewAgg(plan.AggMax, 1, record.Text), flowtest.NewAgg(plan.AggMode, 1, record.Text), flowtest.NewAgg(plan.AggApproxCountDistinct, 1, record.Text), median,
		flowtest.NewAgg(plan.AggSum, 2, record.Double), flowtest.NewAgg(plan.AggVarPop, 2, record.Double), flowtest.NewAgg(plan.AggVarPop, 4, record.BigInt), flowtest.NewAgg(plan.AggBitOr, 4, record.BigInt),
	} {
		for _, appendOnly := range []bool{false, true} {
			name := fmt.Sprintf("%s of %s, append-only %v", agg.Func, agg.ArgType, appendOnly)
			ops[name] = flowtest.AggOp(0, s, &plan.Aggregate{Phase: plan.AggSingle, Keys: []int{0}, Aggs: []plan.Agg{agg}, AppendOnly: appendOnly})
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
		f, err := dataflow.New([]plan.Op{flowtest.ScanOp(s), op}, operator.Env{State: &opstate.MemState{}, Watch: func(n int64) error { told += n; return nil }})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		before := heap()
		flowtest.Push(t, f, 0, d)
		if took := heap() - before; told < took/2 {
			t.Errorf("%s: %d bytes are told of %d", name, told, took)
		}
		runtime.KeepAlive(f)
	}
}

var errTooMuch = errors.New("too much")

// TestMemoryComesBack checks that a fragment doesn't keep the memory of an unusually large tick.
func TestMemoryComesBack(t *testing.T) {
	s := record.Schema{{Name: "k", Type: record.Text}, {Name: "v", Type: record.Double}}
	agg := flowtest.AggOp(0, s, &plan.Aggregate{Phase: plan.AggPartial, Keys: []int{0}, Aggs: []plan.Agg{flowtest.NewAgg(plan.AggSum, 1, record.Double)}, AppendOnly: true})
	for _, ops := range [][]plan.Op{{flowtest.ScanOp(s), agg}, {flowtest.ScanOp(s)}} {
		f := flowtest.New(t, ops, operator.Env{})
		d := record.NewDelta(s, 0)
		for i := range 300_000 {
			d.Cols[0].AppendString(fmt.Sprint("a key of some length ", i))
			d.Cols[1].AppendFloat(float64(i))
			d.N++
		}
		var small record.Delta
		small.Slice(d, 0, 64)
		flowtest.Push(t, f, 0, d)
		flowtest.EndTick(t, f, 1, operator.NoWatermark)
		var out *record.Delta
		for tick := range 60 {
			flowtest.Push(t, f, 0, &small)
			if out = flowtest.EndTick(t, f, ids.Tick(tick+2), operator.NoWatermark); out.N != 64 {
				t.Fatalf("%d rows", out.N)
			}
		}
		if a, ok := f.Operator(len(ops) - 1).(*aggregate.Operator); ok {
			if table, slots := a.Capacity(); table > 2*buffer.KeptBytes || slots > 16*batch.ChunkRows {
				t.Errorf("a table of %d bytes and %d slots are kept", table, slots)
			}
		}
		if n := cap(out.Cols[0].Bytes) + 8*cap(out.Cols[1].Floats); n > 2*buffer.KeptBytes {
			t.Errorf("%d bytes of output are kept", n)
		}
	}
}
