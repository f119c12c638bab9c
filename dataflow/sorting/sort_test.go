package sorting_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/sorting"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestSortDropsWhatTheLimitCuts checks a sort that gathers more rows than it keeps.
func TestSortDropsWhatTheLimitCuts(t *testing.T) {
	s := record.Schema{{Name: "v", Type: record.BigInt}}
	ops := []plan.Op{flowtest.ScanOp(s), {Kind: plan.OpSort, Inputs: []int{0}, Schema: s, Sort: &plan.Sort{Keys: []plan.SortKey{{Col: 0, Desc: true}}, Limit: 5, Offset: 2}}}
	f := flowtest.New(t, ops, operator.Env{Mode: kernel.AdHoc})
	rng := rand.New(rand.NewPCG(1, 1))
	var all []int64
	for range 60 {
		d := record.NewDelta(s, batch.ChunkRows)
		for range batch.ChunkRows {
			v := rng.Int64()
			all = append(all, v)
			d.Cols[0].AppendInt(v)
			d.N++
		}
		flowtest.Push(t, f, 0, d)
		if n := sorting.BufferedRows(f.Operator(1)); n > sorting.MaxUnpruned+batch.ChunkRows {
			t.Fatalf("%d rows are gathered for a limit of 5", n)
		}
	}
	slices.Sort(all)
	slices.Reverse(all)
	if out := flowtest.EndTick(t, f, 1, operator.NoWatermark); !slices.Equal(out.Cols[0].Ints, all[2:7]) {
		t.Fatalf("%v, want %v", out.Cols[0].Ints, all[2:7])
	}
}

// TestSortOfWideRows: the first few of many wide rows take little memory, in whatever order they come, and equal ones count each.
func TestSortOfWideRows(t *testing.T) {
	const rows, limit, copies, wide = 20 * batch.ChunkRows, 100, 2, 2000
	s := record.Schema{{Name: "v", Type: record.BigInt}, {Name: "txt", Type: record.Text}}
	ops := []plan.Op{flowtest.ScanOp(s), {Kind: plan.OpSort, Inputs: []int{0}, Schema: s, Sort: &plan.Sort{Keys: []plan.SortKey{{Col: 0}}, Limit: limit}}}
	for name, order := range map[string]func(i int) int{
		"rising":  func(i int) int { return i },
		"falling": func(i int) int { return rows - 1 - i },
		"mixed":   func(i int) int { return i * 7919 % rows },
	} {
		held := int64(0)
		f := flowtest.New(t, ops, operator.Env{Mode: kernel.AdHoc, Watch: func(more int64) error { held += more; return nil }})
		for at := 0; at < rows; at += batch.ChunkRows {
			d := record.NewDelta(s, batch.ChunkRows)
			for ; d.N < batch.ChunkRows; d.N++ {
				d.Cols[0].AppendInt(int64(order(at+d.N) / copies))
				d.Cols[1].AppendBytes(make([]byte, wide))
			}
			flowtest.Push(t, f, 0, d)
		}
		out, n := flowtest.EndTick(t, f, 1, operator.NoWatermark), 0
		for i := range out.N {
			for range out.Weight(i) {
				if got := out.Cols[0].Ints[i]; got != int64(n/copies) {
					t.Fatalf("%s: row %d is %d", name, n, got)
				}
				n++
			}
		}
		if n != limit || held > 2*batch.ChunkRows*wide {
			t.Errorf("%s: %d rows, for which %d bytes were held", name, n, held)
		}
	}
}
