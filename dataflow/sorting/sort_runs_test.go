package sorting_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/sorting"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestSortOutOfMemory sorts rows that don't fit into memory, and compares with the same rows sorted there: with equal rows, some taken back, limits, and
// so many runs that they are merged on the way.
func TestSortOutOfMemory(t *testing.T) {
	s := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "v", Type: record.Text}, {Name: "n", Type: record.Numeric}}
	most := 0
	for seed := range uint64(10) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		op := &plan.Sort{Keys: []plan.SortKey{{Col: 0, Desc: rnd.IntN(2) == 0, NullsFirst: rnd.IntN(2) == 0}}, Limit: -1}
		if rnd.IntN(2) == 0 {
			op.Limit = int64(rnd.IntN(40_000))
		}
		if rnd.IntN(2) == 0 {
			op.Offset = int64(rnd.IntN(3000))
		}
		ops := []plan.Op{flowtest.ScanOp(s), {Kind: plan.OpSort, Inputs: []int{0}, Schema: s, Sort: op}}
		spill, got := &flowtest.Spill{}, &strings.Builder{}
		inMemory := flowtest.New(t, ops, operator.Env{Mode: kernel.AdHoc})
		outside := flowtest.New(t, ops, operator.Env{Mode: kernel.AdHoc, Spill: spill, SpillAfter: int64(8<<10 + rnd.IntN(1<<17)), Pass: func(d *record.Delta) error {
			writeRows(got, d)
			return nil
		}})
		keys := 1 + rnd.IntN(5000)
		for range 100 {
			d := record.NewDelta(s, 400)
			d.Weights = []int64{}
			for range 400 {
				k := rnd.IntN(keys)
				if k == 0 {
					d.Cols[0].AppendNull()
				} else {
					d.Cols[0].AppendInt(int64(k / 3))
				}
				d.Cols[1].AppendString(fmt.Sprintf("%0*d", k%50, k))
				d.Cols[2].AppendString([]string{"1.0", "1.00", "2"}[k%3])
				d.Weights = append(d.Weights, int64(1+rnd.IntN(2)))
				d.N++
			}
			for _, f := range []*dataflow.Fragment{inMemory, outside} {
				if err := f.Push(0, d); err != nil {
					t.Fatal(err)
				}
			}
		}
		want := &strings.Builder{}
		d, err := inMemory.EndTick(1, operator.NoMarks)
		if err != nil {
			t.Fatal(err)
		}
		writeRows(want, d)
		if d, err := outside.EndTick(1, operator.NoMarks); err != nil || d.N > 0 {
			t.Fatalf("%d rows, %v", d.N, err)
		}
		if got.String() != want.String() {
			t.Errorf("seed %d, %+v: with %d runs the rows differ", seed, op, spill.Made)
		}
		if op.Limit < 0 && spill.Open > 0 {
			t.Errorf("seed %d: of %d runs %d are left", seed, spill.Made, spill.Open)
		}
		most = max(most, spill.Made)
	}
	if most <= sorting.MaxRuns {
		t.Errorf("at most %d runs were made, so that none were merged into another one", most)
	}
}

func writeRows(to *strings.Builder, d *record.Delta) {
	for i := range d.N {
		for range d.Weight(i) {
			for c := range d.Cols {
				to.Write(record.AppendText(nil, &d.Cols[c], i))
				to.WriteByte('|')
			}
			to.WriteByte('\n')
		}
	}
}

// TestWhoNeedsMemory has the error of an ad-hoc statement say which part of it needs too much.
func TestWhoNeedsMemory(t *testing.T) {
	s := record.Schema{{Name: "k", Type: record.BigInt}}
	group := flowtest.AggOp(0, s, &plan.Aggregate{Phase: plan.AggSingle, Keys: []int{0}})
	order := plan.Op{Kind: plan.OpSort, Inputs: []int{0}, Schema: s, Sort: &plan.Sort{Keys: []plan.SortKey{{Col: 0}}, Limit: -1}}
	for want, op := range map[string]plan.Op{"GROUP BY or DISTINCT: too much": group, "ORDER BY: too much": order} {
		held := int64(0)
		f := flowtest.New(t, []plan.Op{flowtest.ScanOp(s), op}, operator.Env{Mode: kernel.AdHoc, Watch: func(more int64) error {
			if held += more; held > 1<<16 {
				return fault.New(fault.Exhausted, "too much")
			}
			return nil
		}})
		var err error
		for at := 0; err == nil && at < 1<<20; at += 1000 {
			d := record.NewDelta(s, 400)
			for i := range 1000 {
				d.Cols[0].AppendInt(int64(at + i))
			}
			d.N = 1000
			err = f.Push(0, d)
		}
		if fault.KindOf(err) != fault.Exhausted || err.Error() != want {
			t.Errorf("%v, not %q", err, want)
		}
	}
}
