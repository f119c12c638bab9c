package aggregate_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// modelSessions computes the sessions of rows that aren't late, in the plainest way.
func modelSessions(t testing.TB, ticks [][]rowtest.Row, gap int64, aggs []plan.Agg, emitted func(end int64) bool) rowtest.ZSet {
	keys := map[int64][]rowtest.Row{}
	for _, tick := range ticks {
		for _, r := range tick {
			if at, wm := r.Values[1].Int, r.Values[2]; wm.Null || at+gap > wm.Int {
				keys[r.Values[0].Int] = append(keys[r.Values[0].Int], r)
			}
		}
	}
	out := rowtest.ZSet{}
	for k, rows := range keys {
		slices.SortFunc(rows, func(a, b rowtest.Row) int { return cmp.Compare(a.Values[1].Int-b.Values[1].Int, 0) })
		for lo := 0; lo < len(rows); {
			hi := lo + 1
			for hi < len(rows) && rows[hi].Values[1].Int-rows[hi-1].Values[1].Int < gap {
				hi++
			}
			end := rows[hi-1].Values[1].Int + gap
			parts := []string{fmt.Sprint(k), timeText(rows[lo].Values[1].Int), timeText(end)}
			for i := range aggs {
				parts = append(parts, flowtest.ModelAggregate(t, &aggs[i], rows[lo:hi], int64(hi-lo)))
			}
			if emitted(end) {
				out[strings.Join(parts, "|")]++
			}
			lo = hi
		}
	}
	return out
}

func timeText(at int64) string {
	return rowtest.ValueText(record.Value{Type: record.TimestampTZ, Int: at})
}

// TestSessionKeys compares sessions of a grouping with the model, in two phases, with restarts and late rows.
func TestSessionKeys(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := newEventWorld(t, rng, 2+rng.IntN(12), 1+rng.IntN(12))
		gap := (1 + rng.Int64N(8)) * eventSecond / 2
		ended := append(append(record.Schema{}, w.schema...), record.Field{Name: "end", Type: record.TimestampTZ})
		project := plan.Op{Kind: plan.OpProject, Inputs: []int{0}, Schema: ended, Project: &plan.Project{}}
		for i := range w.schema {
			project.Project.Exprs = append(project.Project.Exprs, flowtest.Col(w.schema, i))
		}
		project.Project.Exprs = append(project.Project.Exprs, plan.Expr{Kind: plan.ExprCall, Func: "add", Type: record.TimestampTZ, Args: []plan.Expr{
			flowtest.Col(w.schema, 1), {Kind: plan.ExprConst, Type: record.IntervalT, Const: &record.Value{Type: record.IntervalT, Interval: record.Interval{Micros: gap}}}}})
		late := plan.Op{Kind: plan.OpDropLate, Inputs: []int{1}, Schema: ended, DropLate: &plan.DropLate{Time: 7, Watermark: 2}}
		partial := &plan.Aggregate{Phase: plan.AggPartial, Keys: []int{0, 1, 7}, Aggs: w.aggs(), AppendOnly: true, Session: &plan.SessionKeys{Gap: gap}}
		source := []plan.Op{flowtest.ScanOp(w.schema), project, late, flowtest.AggOp(2, ended, partial)}
		final := flowtest.FinalOf(partial)
		final.Session = &plan.SessionKeys{Gap: gap, Final: rng.IntN(2) == 0}
		if rng.IntN(3) > 0 {
			final.Expire = &plan.Expire{Col: 2}
		}
		single := *partial
		single.Phase = plan.AggSingle
		target := []plan.Op{{Kind: plan.OpInput, Schema: source[3].Schema, Input: &plan.Input{}}, flowtest.AggOp(0, source[3].Schema, final)}
		target[1].Schema = flowtest.AggSchema(ended, &single)
		state := &opstate.MemState{}
		f := flowtest.New(t, target, operator.Env{State: state})
		var sources []*dataflow.Fragment
		for range w.slices[0] {
			sources = append(sources, flowtest.New(t, source, operator.Env{}))
		}
		sum := rowtest.ZSet{}
		for i := range w.ticks {
			if rng.IntN(4) == 0 {
				f = flowtest.New(t, target, operator.Env{State: state})
			}
			for p, rows := range w.slices[i] {
				flowtest.Push(t, sources[p], 0, rowtest.Delta(w.schema, rows))
				flowtest.Push(t, f, 0, flowtest.EndTick(t, sources[p], ids.Tick(i+1), operator.NoWatermark))
			}
			d, err := f.EndTick(ids.Tick(i+1), w.marks[i])
			if err != nil {
				t.Fatal(err)
			}
			sum.Add(t, d)
			want := modelSessions(t, w.ticks[:i+1], gap, partial.Aggs, func(end int64) bool { return !final.Session.Final || end <= w.marks[i].Watermark })
			if !maps.Equal(sum, want) {
				t.Fatalf("gap %d, %+v\nafter tick %d, marks %v:\n%s\nwant:\n%s", gap, final, i, w.marks[i], sum, want)
			}
		}
		if final.Expire == nil {
			return
		}
		flowtest.EndTick(t, flowtest.New(t, target, operator.Env{State: state}), ids.Tick(len(w.ticks)+1), 1<<50)
		if state.Len() != 1 {
			t.Fatalf("%d entries are left", state.Len())
		}
	})
}
