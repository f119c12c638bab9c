package join_test

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/join"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestJoinShortened compares joins that copy only what the operators behind them want, or write straight to the sink, with the same ones that do neither.
func TestJoinShortened(t *testing.T) {
	chose, wrote := 0, 0
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := newJoinWorld(t, rng)
		for w.join.Kind != plan.JoinInner || !w.join.LeftAppendOnly || !w.join.RightAppendOnly {
			w = newJoinWorld(t, rng)
		}
		ops := []plan.Op{flowtest.ScanOp(w.schema), flowtest.ScanOp(w.schema), w.op}
		env := operator.Env{AppendOnly: true}
		if rng.IntN(2) == 0 {
			env.AppendOnly = false
			top := &plan.TopN{Func: plan.RankRowNumber, Limit: 1, AppendOnly: true, Keys: [][]int{{}, {joinKey}, {joinWidth + joinInt}}[rng.IntN(3)]}
			for range rng.IntN(3) {
				top.Order = append(top.Order, plan.SortKey{Col: rng.IntN(2 * joinWidth), Desc: rng.IntN(2) == 0, NullsFirst: rng.IntN(2) == 0})
			}
			ops = append(ops, flowtest.TopNOp(2, w.op.Schema, top))
		}
		for range rng.IntN(3) {
			ops = append(ops, w.someColumns(ops))
		}
		var frags [2]*dataflow.Fragment
		var states [2]opstate.MemState
		start := func() {
			for i := range frags {
				env.State = &states[i]
				frags[i] = flowtest.New(t, ops, env)
			}
			chooses, direct := frags[1].Operator(2).(*join.Operator).Unfuse()
			if chooses {
				chose++
			}
			if direct {
				wrote++
			}
		}
		start()
		var sums [2]rowtest.ZSet
		sums[0], sums[1] = rowtest.ZSet{}, rowtest.ZSet{}
		for i, tick := range w.ticks {
			if i > 0 && rng.IntN(3) == 0 {
				start()
			}
			for s := range 2 {
				for rows := range slices.Chunk(tick.rows[s], 1+rng.IntN(20)) {
					for _, f := range frags {
						flowtest.Push(t, f, s, rowtest.Delta(w.schema, rows))
					}
				}
			}
			for n, f := range frags {
				d, err := f.EndTick(ids.Tick(i+1), operator.Marks{Watermark: tick.horizon, Horizon: tick.horizon})
				if err != nil {
					t.Fatal(err)
				}
				for i := range d.N { // equal rows may come apart
					row := rowtest.RowText(d, i)
					if sums[n][row] += d.Weight(i); sums[n][row] == 0 {
						delete(sums[n], row)
					}
				}
			}
			if !maps.Equal(sums[0], sums[1]) {
				t.Fatalf("%s\nafter tick %d:\n%s\nwant:\n%s", w.describe(), i, sums[0], sums[1])
			}
			if got, want := frags[0].OpRows(nil), frags[1].OpRows(nil); !slices.Equal(got, want) {
				t.Fatalf("after tick %d %v rows were passed on, not %v", i, got, want)
			}
		}
	})
	if rowtest.AllSeeds() && (chose == 0 || wrote == 0) {
		t.Errorf("%d joins were asked for some rows alone, %d wrote to the sink", chose, wrote)
	}
}

// someColumns projects the last operator's rows to some columns, of which one may be there twice.
func (w *joinWorld) someColumns(ops []plan.Op) plan.Op {
	in := ops[len(ops)-1].Schema
	op := plan.Op{Kind: plan.OpProject, Inputs: []int{len(ops) - 1}, Project: &plan.Project{}}
	cols := w.rng.Perm(len(in))[:1+w.rng.IntN(len(in))]
	if w.rng.IntN(6) == 0 {
		cols = append(cols, cols[0])
	}
	for _, c := range cols {
		op.Schema = append(op.Schema, record.Field{Name: "c", Type: in[c].Type})
		op.Project.Exprs = append(op.Project.Exprs, flowtest.Col(in, c))
	}
	return op
}
