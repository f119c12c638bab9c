package aggregate_test

import (
	"fmt"
	"maps"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestSortedKeys checks the partial phase of a scan whose key ascends, at least at first.
func TestSortedKeys(t *testing.T) {
	const rows, null = 60000, 0 // the slot of a NULL holds 0, so the keys still seem to ascend
	s := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "v", Type: record.BigInt}}
	partial := &plan.Aggregate{Phase: plan.AggPartial, Keys: []int{0}, AppendOnly: true,
		Aggs: []plan.Agg{flowtest.NewAgg(plan.AggCountStar, -1, record.Unknown), flowtest.NewAgg(plan.AggSum, 1, record.BigInt), flowtest.NewAgg(plan.AggMax, 1, record.BigInt)}}
	ps := flowtest.AggSchema(s, partial)
	for name, keyOf := range map[string]func(row int) int{
		"ascending":                  func(row int) int { return row / 3 },
		"restarting within a chunk":  func(row int) int { return row % 40000 / 3 },
		"restarting between chunks":  func(row int) int { return row % (32 << 10) / 3 },
		"restarting before any runs": func(row int) int { return row % 2000 },
		"descending":                 func(row int) int { return min(row, rows-row) / 3 },
		"with late NULLs":            func(row int) int { return row/3 - 15001 },
	} {
		for _, limit := range []int64{100 << 10, 1 << 30} {
			t.Run(fmt.Sprint(name, " ", limit), func(t *testing.T) {
				in, groups := record.NewDelta(s, rows), map[int][3]int{}
				for ; in.N < rows; in.N++ {
					key := keyOf(in.N) + 1
					in.Cols[0].AppendValue(record.Value{Type: record.BigInt, Int: int64(key), Null: key == null})
					in.Cols[1].AppendInt(int64(in.N % 7))
					g := groups[key]
					groups[key] = [3]int{g[0] + 1, g[1] + in.N%7, max(g[2], in.N%7)}
				}
				second := flowtest.New(t, []plan.Op{flowtest.ScanOp(ps), flowtest.AggOp(0, ps, flowtest.FinalOf(partial))}, operator.Env{Mode: dataflow.AdHoc})
				pass := func(d *record.Delta) error { return second.Push(0, d) }
				env := operator.Env{Mode: dataflow.AdHoc, CombineBytes: limit, Pass: pass, PassAfter: limit / 4}
				first := flowtest.New(t, []plan.Op{flowtest.ScanOp(s), flowtest.AggOp(0, s, partial)}, env)
				for lo := 0; lo < rows; lo += 1024 { // a copy has a bitmap only if it has NULLs
					chunk := record.NewDelta(s, 0)
					for ; chunk.N < min(1024, rows-lo); chunk.N++ {
						chunk.Cols[0].AppendFrom(&in.Cols[0], lo+chunk.N)
						chunk.Cols[1].AppendFrom(&in.Cols[1], lo+chunk.N)
					}
					flowtest.Push(t, first, 0, chunk)
				}
				if name == "ascending" && first.OpRows(nil)[1] == 0 {
					t.Error("no group was emitted early")
				}
				flowtest.Push(t, second, 0, flowtest.EndTick(t, first, 1, operator.NoWatermark))
				got, want := rowtest.ZSet{}, rowtest.ZSet{}
				got.Add(t, flowtest.EndTick(t, second, 1, operator.NoWatermark))
				for key, g := range groups {
					k := rowtest.ValueText(record.Value{Type: record.BigInt, Int: int64(key), Null: key == null})
					want.Put(fmt.Sprintf("%s|%d|%d|%d", k, g[0], g[1], g[2]), 1)
				}
				if !maps.Equal(got, want) {
					t.Fatalf("the %d groups differ from the %d expected ones", len(got), len(want))
				}
			})
		}
	}
}
