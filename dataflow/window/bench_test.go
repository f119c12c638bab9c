package window_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// windowBench is a window over (k bigint, at timestamptz, v bigint) with rows in the state already.
type windowBench struct {
	f      *dataflow.Fragment
	schema record.Schema
	tick   ids.Tick
}

func newWindowBench(b *testing.B, f plan.WindowFunc) *windowBench {
	s := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "at", Type: record.TimestampTZ}, {Name: "v", Type: record.BigInt}}
	op := plan.Op{Kind: plan.OpWindow, Inputs: []int{0}, Schema: append(append(record.Schema{}, s...), record.Field{Name: "w", Type: record.BigInt}),
		Window: &plan.Window{Keys: []int{0}, Order: []plan.SortKey{{Col: 1}}, Funcs: []plan.WindowFunc{f}}}
	return &windowBench{f: flowtest.New(b, []plan.Op{flowtest.ScanOp(s), op}, operator.Env{State: &opstate.MemState{}}), schema: s}
}

// insert makes a tick of n rows, of which the i-th has what row says.
func (w *windowBench) insert(b *testing.B, n int, row func(i int) (k, at int64)) {
	for lo := 0; lo < n; lo += batch.ChunkRows {
		d := record.NewDelta(w.schema, batch.ChunkRows)
		for i := lo; i < min(lo+batch.ChunkRows, n); i++ {
			k, at := row(i)
			d.Cols[0].AppendInt(k)
			d.Cols[1].AppendInt(at)
			d.Cols[2].AppendInt(at % 1000)
			d.N++
		}
		flowtest.Push(b, w.f, 0, d)
	}
	w.tick++
	flowtest.EndTick(b, w.f, w.tick, operator.NoWatermark)
}

// BenchmarkWindow is ticks of 100 rows that come to a partition of many rows, at its end or anywhere, and to 10,000 partitions.
func BenchmarkWindow(b *testing.B) {
	count := flowtest.NewAgg(plan.AggCount, 2, record.BigInt)
	running := plan.Frame{Mode: "range", Start: plan.FrameBound{Unbounded: true}}
	lag := plan.WindowFunc{Name: "lag", Args: []int{2}, Type: record.BigInt}
	for _, c := range []struct {
		name string
		f    plan.WindowFunc
	}{
		{"lag", lag},
		{"row_number", plan.WindowFunc{Name: "row_number", Type: record.BigInt}},
		{"running_count", plan.WindowFunc{Name: "agg", Agg: &count, Type: record.BigInt, Frame: running}},
	} {
		for _, rows := range []int{100_000, 1_000_000} {
			for _, where := range []string{"end", "random"} {
				b.Run(fmt.Sprintf("%s/%s/rows=%d", c.name, where, rows), func(b *testing.B) {
					w := newWindowBench(b, c.f)
					w.insert(b, rows, func(i int) (int64, int64) { return 1, int64(i) * 1000 })
					rng, next := rand.New(rand.NewPCG(1, 2)), int64(rows)
					w.run(b, func(int) (int64, int64) {
						if where == "random" {
							return 1, rng.Int64N(int64(rows) * 1000)
						}
						next++
						return 1, next * 1000
					})
				})
			}
		}
	}
	b.Run("lag/partitions=10000", func(b *testing.B) {
		w := newWindowBench(b, lag)
		w.insert(b, 1_000_000, func(i int) (int64, int64) { return int64(i % 10_000), int64(i) })
		rng, next := rand.New(rand.NewPCG(1, 2)), int64(1_000_000)
		w.run(b, func(int) (int64, int64) {
			next++
			return rng.Int64N(10_000), next
		})
	})
}

func (w *windowBench) run(b *testing.B, row func(int) (int64, int64)) {
	cpu := flowtest.CPUSeconds()
	ticks := 0
	for b.Loop() {
		w.insert(b, 100, row)
		ticks++
	}
	b.ReportMetric((flowtest.CPUSeconds()-cpu)*1e6/float64(ticks), "cpu-µs/tick")
}
