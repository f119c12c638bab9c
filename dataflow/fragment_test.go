package dataflow_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestLargeTick checks stages over ticks of many chunks, pushed at once and in pieces, and over one fragment tick after
// tick.
func TestLargeTick(t *testing.T) {
	s, in := benchInput(20_000)
	pred := plan.Expr{Kind: plan.ExprCall, Func: "gt", Type: record.Boolean, Args: []plan.Expr{flowtest.Col(s, 2), constant64(300)}}
	filter := plan.Op{Kind: plan.OpFilter, Inputs: []int{0}, Schema: s, Filter: &plan.Filter{Pred: pred}}
	a := &plan.Aggregate{Phase: plan.AggSingle, Keys: []int{0, 1}, AppendOnly: true, Aggs: []plan.Agg{
		flowtest.NewAgg(plan.AggCountStar, -1, record.Unknown), flowtest.NewAgg(plan.AggSum, 2, record.BigInt), flowtest.NewAgg(plan.AggMax, 1, record.Text),
	}}
	ops := []plan.Op{flowtest.ScanOp(s), filter, flowtest.AggOp(1, s, a)}
	f := flowtest.New(t, ops, operator.Env{State: &opstate.MemState{}})
	type group struct{ n, sum int64 }
	want := map[string]*group{}
	sum := rowtest.ZSet{}
	for tick := range 3 {
		d := in[0]
		if tick == 1 { // in pieces that are no multiple of anything
			for lo := 0; lo < d.N; lo += 8 * 771 {
				var part record.Delta
				part.Slice(d, lo, min(lo+8*771, d.N))
				flowtest.Push(t, f, 0, &part)
			}
		} else {
			flowtest.Push(t, f, 0, d)
		}
		for i := range d.N {
			if v := d.Cols[2].Ints[i]; v > 300 {
				k := fmt.Sprintf("%d|%s", d.Cols[0].Ints[i], d.Cols[1].At(i))
				if want[k] == nil {
					want[k] = &group{}
				}
				want[k].n++
				want[k].sum += v
			}
		}
		sum.Add(t, flowtest.EndTick(t, f, ids.Tick(tick+1), operator.NoWatermark))
		if len(sum) != len(want) {
			t.Fatalf("%d groups, want %d", len(sum), len(want))
		}
		for k, g := range want {
			_, name, _ := strings.Cut(k, "|")
			if text := fmt.Sprintf("%s|%d|%d|%s", k, g.n, g.sum, name); sum[text] != 1 {
				t.Fatalf("tick %d: no row %s", tick, text)
			}
		}
	}
}

// TestBadPlans checks that a plan that can't be run, a row that doesn't fit, or state of something else is an error.
func TestBadPlans(t *testing.T) {
	s := record.Schema{{Name: "k", Type: record.Text}, {Name: "v", Type: record.BigInt}, {Name: "at", Type: record.TimestampTZ}}
	scan := flowtest.ScanOp(s)
	over := func(op plan.Op) []plan.Op {
		op.Inputs = []int{0}
		if op.Schema == nil {
			op.Schema = s
		}
		return []plan.Op{scan, op}
	}
	agg := func(a plan.Aggregate) []plan.Op { return over(flowtest.AggOp(0, s, &a)) }
	countAll := []plan.Agg{flowtest.NewAgg(plan.AggCountStar, -1, record.Unknown)}
	for name, ops := range map[string][]plan.Op{
		"nothing":          {},
		"unknown kind":     over(plan.Op{Kind: "join"}),
		"part missing":     over(plan.Op{Kind: plan.OpFilter}),
		"reads itself":     {{Kind: plan.OpFilter, Inputs: []int{0}, Schema: s, Filter: &plan.Filter{Pred: constant64(1)}}},
		"scan with input":  over(scan),
		"filter by bigint": over(plan.Op{Kind: plan.OpFilter, Filter: &plan.Filter{Pred: constant64(1)}}),
		"project count":    over(plan.Op{Kind: plan.OpProject, Project: &plan.Project{}}),
		"project type":     over(plan.Op{Kind: plan.OpProject, Schema: s[:1], Project: &plan.Project{Exprs: []plan.Expr{constant64(1)}}}),
		"project column":   over(plan.Op{Kind: plan.OpProject, Schema: s[:1], Project: &plan.Project{Exprs: []plan.Expr{{Kind: plan.ExprCol, Col: 9, Type: record.Text}}}}),
		"tumble schema":    over(plan.Op{Kind: plan.OpTumble, Tumble: &plan.Tumble{Time: 2, Size: 1, Watermark: -1}}),
		"sort column":      over(plan.Op{Kind: plan.OpSort, Sort: &plan.Sort{Keys: []plan.SortKey{{Col: 7}}}}),
		"emit by text":     over(plan.Op{Kind: plan.OpEmitFinal, EmitFinal: &plan.EmitFinal{WindowEnd: 0}}),
		"no phase":         agg(plan.Aggregate{Phase: "third", Keys: []int{0}, Aggs: countAll}),
		"sum of text":      over(plan.Op{Kind: plan.OpAggregate, Aggregate: &plan.Aggregate{Phase: plan.AggSingle, Aggs: []plan.Agg{{Func: plan.AggSum, ArgType: record.Text}}}}),
		"final of rows":    agg(plan.Aggregate{Phase: plan.AggFinal, Keys: []int{0}, Aggs: countAll}),
		"values width":     {{Kind: plan.OpValues, Schema: s, Values: &plan.Values{Rows: [][]plan.Expr{{constant64(1)}}}}},
	} {
		if _, err := dataflow.New(ops, operator.Env{}); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
	key := over(plan.Op{Kind: plan.OpAggregate, Schema: record.Schema{s[0], {Type: record.BigInt}},
		Aggregate: &plan.Aggregate{Phase: plan.AggSingle, Keys: []int{8}, Aggs: countAll}})
	if _, err := dataflow.New(key, operator.Env{}); err == nil {
		t.Error("a key that isn't there: no error")
	}

	for name, d := range map[string]*record.Delta{
		"columns": rowtest.Delta(s[:2], []rowtest.Row{{Values: []record.Value{rowtest.Value(t, record.Text, "a"), rowtest.Value(t, record.BigInt, "1")}, Weight: 1}}),
		"types":   rowtest.Delta(record.Schema{s[1], s[0], s[2]}, []rowtest.Row{{Values: []record.Value{rowtest.Value(t, record.BigInt, "1"), rowtest.Value(t, record.Text, "a"), rowtest.Value(t, record.TimestampTZ, "NULL")}, Weight: 1}}),
	} {
		f := flowtest.New(t, []plan.Op{scan}, operator.Env{})
		err := f.Push(0, d)
		if err == nil {
			t.Errorf("%s: no error", name)
		}
		if _, again := f.EndTick(1, operator.NoMarks); again != err {
			t.Errorf("%s: after the error, %v", name, again)
		}
	}
	if err := flowtest.New(t, []plan.Op{scan}, operator.Env{}).Push(3, record.NewDelta(s, 0)); err == nil {
		t.Error("rows for an operator that isn't there: no error")
	}

	state := &opstate.MemState{}
	state.Set([]byte{1, 0x01, 'a', 0, 1}, []byte{9, 9})
	f := flowtest.New(t, agg(plan.Aggregate{Phase: plan.AggSingle, Keys: []int{0}, Aggs: countAll}), operator.Env{State: state})
	flowtest.Push(t, f, 0, rowtest.Delta(s, []rowtest.Row{{Values: []record.Value{rowtest.Value(t, record.Text, "a"), rowtest.Value(t, record.BigInt, "1"), rowtest.Value(t, record.TimestampTZ, "NULL")}, Weight: 1}}))
	if _, err := f.EndTick(1, operator.NoMarks); !errors.Is(err, fault.Of(fault.Corrupted)) {
		t.Errorf("state of something else: %v", err)
	}
}

// failingState fails at the n-th call.
type failingState struct {
	opstate.MemState
	left int
}

var errState = errors.New("the disk is gone")

func (s *failingState) fail() error {
	s.left--
	if s.left < 0 {
		return errState
	}
	return nil
}

func (s *failingState) Get(key []byte) ([]byte, bool, error) {
	if err := s.fail(); err != nil {
		return nil, false, err
	}
	return s.MemState.Get(key)
}

func (s *failingState) Set(key, value []byte) error {
	if err := s.fail(); err != nil {
		return err
	}
	return s.MemState.Set(key, value)
}

func (s *failingState) Delete(key []byte) error {
	if err := s.fail(); err != nil {
		return err
	}
	return s.MemState.Delete(key)
}

func (s *failingState) Scan(lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
	if err := s.fail(); err != nil {
		return err
	}
	return s.MemState.Scan(lo, hi, fn)
}

// TestFragmentsRunAtOnce checks (with the race detector) that fragments of one plan share nothing.
func TestFragmentsRunAtOnce(t *testing.T) {
	w := flowtest.NewHistory(t, rand.New(rand.NewPCG(4, 2)), true)
	text := func(v string) plan.Expr {
		return plan.Expr{Kind: plan.ExprConst, Type: record.Text, Const: &record.Value{Type: record.Text, Bytes: []byte(v)}}
	}
	call := func(t record.Type, name string, args ...plan.Expr) plan.Expr {
		return plan.Expr{Kind: plan.ExprCall, Type: t, Func: name, Args: args}
	}
	exprs := []plan.Expr{
		call(record.Boolean, "like", flowtest.Col(w.Schema, flowtest.ColText), text("a%_")), call(record.Boolean, "ilike", flowtest.Col(w.Schema, flowtest.ColText), text("A%")),
		call(record.Numeric, "extract", text("hour"), flowtest.Col(w.Schema, flowtest.ColTime)), call(record.Text, "to_char", flowtest.Col(w.Schema, flowtest.ColTime), text("YYYY-MM")),
		call(record.Text, "greatest", flowtest.Col(w.Schema, flowtest.ColText), text("b")), call(record.BigInt, "add", flowtest.Col(w.Schema, flowtest.ColInt), constant64(1)),
		call(record.Numeric, "div", flowtest.Col(w.Schema, flowtest.ColNumeric), flowtest.Col(w.Schema, flowtest.ColNumeric)), call(record.Text, "upper", flowtest.Col(w.Schema, flowtest.ColText)),
	}
	var out record.Schema
	for i, e := range exprs {
		out = append(out, record.Field{Name: fmt.Sprint("c", i), Type: e.Type})
	}
	ops := []plan.Op{flowtest.ScanOp(w.Schema), {Kind: plan.OpProject, Inputs: []int{0}, Schema: out, Project: &plan.Project{Exprs: exprs}}}
	results := make([]rowtest.ZSet, 4)
	var wait sync.WaitGroup
	for i := range results {
		wait.Go(func() {
			results[i] = rowtest.ZSet{}
			f, err := dataflow.New(ops, operator.Env{})
			for tick, rows := range w.Ticks {
				if err == nil {
					err = f.Push(0, rowtest.Delta(w.Schema, rows))
				}
				var d *record.Delta
				if err == nil {
					d, err = f.EndTick(ids.Tick(tick+1), operator.NoMarks)
				}
				if err != nil {
					t.Error(err)
					return
				}
				for r := range d.N {
					results[i][rowtest.RowText(d, r)] += d.Weight(r)
				}
			}
		})
	}
	wait.Wait()
	for _, r := range results[1:] {
		if r.String() != results[0].String() {
			t.Error("fragments of one plan differ")
		}
	}
}

// TestStateErrors checks that an error of the state, at whatever call, ends the fragment with that error.
func TestStateErrors(t *testing.T) {
	w := flowtest.NewHistory(t, rand.New(rand.NewPCG(9, 9)), true)
	ops := []plan.Op{flowtest.ScanOp(w.Schema), flowtest.TumbleOp(0, w.Schema)}
	a := &plan.Aggregate{Phase: plan.AggSingle, Keys: []int{flowtest.ColKey, len(w.Schema) + 1}, Aggs: []plan.Agg{
		flowtest.NewAgg(plan.AggMin, flowtest.ColInt, record.BigInt), flowtest.NewAgg(plan.AggMax, flowtest.ColText, record.Text),
	}}
	ops = append(ops, flowtest.AggOp(1, ops[1].Schema, a))
	ops = append(ops, plan.Op{Kind: plan.OpEmitFinal, Inputs: []int{2}, Schema: ops[2].Schema, EmitFinal: &plan.EmitFinal{WindowEnd: 1}})
	run := func(left int) error {
		state := &failingState{left: left}
		f, err := dataflow.New(ops, operator.Env{State: state})
		if err != nil {
			return err
		}
		for i, tick := range w.Ticks {
			if err := f.Push(0, rowtest.Delta(w.Schema, tick)); err != nil {
				return err
			}
			mark := rowtest.Value(t, record.TimestampTZ, "2024-01-01 00:01:00+00").Int + int64(i)*flowtest.WindowSize
			if _, err := f.EndTick(ids.Tick(i+1), operator.Marks{Watermark: mark, Horizon: mark}); err != nil {
				if _, again := f.EndTick(ids.Tick(i+2), operator.Marks{Watermark: mark, Horizon: mark}); again != err {
					t.Fatalf("after %v, %v", err, again)
				}
				return err
			}
		}
		return nil
	}
	calls := 0
	for ; calls < 100_000; calls++ {
		err := run(calls)
		if err == nil {
			break
		}
		if !errors.Is(err, errState) {
			t.Fatalf("at call %d: %v", calls, err)
		}
	}
	if calls < 50 || calls == 100_000 {
		t.Fatalf("%d calls", calls)
	}
}
