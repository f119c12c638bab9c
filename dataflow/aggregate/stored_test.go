package aggregate_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestGroupRows checks after each tick that the rows that are read from an aggregate's state are the sum of what it has put out.
func TestGroupRows(t *testing.T) {
	rows := 0
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := flowtest.NewHistory(t, rng, rng.IntN(3) > 0)
		a := w.RandomAggregate(false, !w.Retracts)
		a.Keys = [][]int{{flowtest.ColText}, {flowtest.ColTime, flowtest.ColFlag}, {flowtest.ColInt, flowtest.ColText}}[rng.IntN(3)]
		of := func(aggs []plan.Agg) *plan.Plan {
			single := *a
			single.Aggs = aggs
			ops := []plan.Op{flowtest.ScanOp(w.Schema), flowtest.AggOp(0, w.Schema, &single)}
			p := &plan.Plan{Stages: []plan.Stage{{Ops: ops}}, Output: ops[1].Schema, Key: []int{0, 1}[:len(a.Keys)]}
			p.ReadGroups()
			return p
		}
		a.Aggs = slices.DeleteFunc(a.Aggs, func(g plan.Agg) bool { return of([]plan.Agg{g}).GroupRows() == nil })
		p := of(a.Aggs)
		g := p.GroupRows()
		if g == nil {
			t.Fatalf("%v have groups to read each, but not together", a.Aggs)
		}
		ops, state := p.Stages[0].Ops, &opstate.MemState{}
		f, sum := flowtest.New(t, ops, operator.Env{State: state}), rowtest.ZSet{}
		for i, tick := range w.Ticks {
			if rng.IntN(3) == 0 {
				f = flowtest.New(t, ops, operator.Env{State: state})
			}
			flowtest.Push(t, f, 0, rowtest.Delta(w.Schema, tick))
			sum.Add(t, flowtest.EndTick(t, f, ids.Tick(i+1), operator.NoWatermark))
			reader, err := aggregate.NewGroupRows(g.Op, &ops[g.Op])
			if err != nil {
				t.Fatal(err)
			}
			read := rowtest.ZSet{}
			lo := reader.Prefix()
			err = state.Scan(lo, opstate.PrefixEnd(lo), func(key, value []byte) (bool, error) {
				err := reader.Add(key[len(lo):], value)
				if reader.Rows().N == 3 {
					read.Add(t, reader.Rows())
					reader.Reset()
				}
				rows++
				return err == nil, err
			})
			if err != nil {
				t.Fatal(err)
			}
			read.Add(t, reader.Rows())
			if read.String() != sum.String() {
				t.Fatalf("keys %v, aggregates %v, after tick %d the state has\n%s\nwhat came out is\n%s", a.Keys, a.Aggs, i, read, sum)
			}
		}
	})
	if rows == 0 {
		t.Error("no group was read")
	}
}

// TestGroupRowsHoldOneGroup reads many groups with long texts: that takes the memory of one, whatever the view's size.
func TestGroupRowsHoldOneGroup(t *testing.T) {
	const groups, longest = 5000, 2000
	schema := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "txt", Type: record.Text}}
	op := flowtest.AggOp(0, schema, &plan.Aggregate{Phase: plan.AggSingle, AppendOnly: true, Keys: []int{0}, Aggs: []plan.Agg{flowtest.NewAgg(plan.AggMax, 1, record.Text)}})
	text := func(k int) string { return strings.Repeat(string(rune('a'+k%26)), k*7%longest) }
	d := record.NewDelta(schema, groups)
	for d.N = range groups {
		d.Cols[0].AppendInt(int64(d.N))
		d.Cols[1].AppendString(text(d.N))
	}
	d.N = groups
	state := &opstate.MemState{}
	f := flowtest.New(t, []plan.Op{flowtest.ScanOp(schema), op}, operator.Env{State: state, AppendOnly: true})
	flowtest.Push(t, f, 0, d)
	flowtest.EndTick(t, f, 1, operator.NoWatermark)

	reader, err := aggregate.NewGroupRows(1, &op)
	if err != nil {
		t.Fatal(err)
	}
	lo, read := reader.Prefix(), 0
	err = state.Scan(lo, opstate.PrefixEnd(lo), func(key, value []byte) (bool, error) {
		reader.Reset()
		if err := reader.Add(key[len(lo):], value); err != nil {
			return false, err
		}
		rows := reader.Rows()
		if got := rows.Cols[1].At(0); string(got) != text(int(rows.Cols[0].Ints[0])) {
			t.Errorf("group %d has a text of %d bytes, %.5q", rows.Cols[0].Ints[0], len(got), got)
		}
		read++
		return true, nil
	})
	if err != nil || read != groups {
		t.Fatalf("%d groups were read: %v", read, err)
	}
	if held := reader.ExtremeBytes(); held > 2*buffer.KeptBytes+longest {
		t.Errorf("%d bytes are held after all groups, of %d bytes", held, groups*longest/2)
	}
}
