package dataflow_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestLargeResults: texts that are too large together for the memory go through a few rows at a time.
func TestLargeResults(t *testing.T) {
	s := record.Schema{{Name: "id", Type: record.BigInt}, {Name: "v", Type: record.Text}}
	text := func(n int) plan.Expr {
		return plan.Expr{Kind: plan.ExprConst, Type: record.Text, Const: &record.Value{Type: record.Text, Bytes: []byte(strings.Repeat("x", n))}}
	}
	number := func(n int64) plan.Expr {
		return plan.Expr{Kind: plan.ExprConst, Type: record.BigInt, Const: &record.Value{Type: record.BigInt, Int: n}}
	}
	call := func(fn string, typ record.Type, args ...plan.Expr) plan.Expr {
		return plan.Expr{Kind: plan.ExprCall, Type: typ, Func: fn, Args: args}
	}
	known := call("gt", record.Boolean, flowtest.Col(s, 0), number(-1))
	row := strings.Repeat("x", 100)
	for name, test := range map[string]struct {
		value plan.Expr
		size  int64
	}{
		"of a call":  {call("repeat", record.Text, flowtest.Col(s, 1), number(300)), 30_000},
		"a constant": {text(30_000), 30_000},
		"of CASE":    {plan.Expr{Kind: plan.ExprCase, Type: record.Text, Args: []plan.Expr{known, text(30_000), text(0)}}, 30_000},
	} {
		t.Run(name, func(t *testing.T) {
			length := record.Schema{s[0], {Name: "n", Type: record.BigInt}}
			ops := []plan.Op{
				flowtest.ScanOp(s),
				{Kind: plan.OpProject, Inputs: []int{0}, Schema: s, Project: &plan.Project{Exprs: []plan.Expr{flowtest.Col(s, 0), test.value}}},
				{Kind: plan.OpProject, Inputs: []int{1}, Schema: length, Project: &plan.Project{Exprs: []plan.Expr{flowtest.Col(s, 0), call("length", record.BigInt, flowtest.Col(s, 1))}}},
			}
			f := flowtest.New(t, ops, operator.Env{Mode: kernel.AdHoc})
			in := record.NewDelta(s, 0)
			for i := range batch.ChunkRows {
				in.Cols[0].AppendInt(int64(i))
				in.Cols[1].AppendString(row)
				in.N++
			}
			flowtest.Push(t, f, 0, in)
			if n := len(f.Projected(1).Cols[1].Bytes); n > kernel.MaxPartBytes/2 {
				t.Errorf("%d bytes were together", n)
			}
			out := flowtest.EndTick(t, f, ids.Tick(1), operator.NoWatermark)
			seen := map[int64]bool{}
			for i := range out.N {
				seen[out.Cols[0].Ints[i]] = true
				if n := out.Cols[1].Ints[i]; n != test.size {
					t.Fatalf("row %d has %d bytes", i, n)
				}
			}
			if out.N != batch.ChunkRows || len(seen) != batch.ChunkRows {
				t.Errorf("%d rows, %d different ones", out.N, len(seen))
			}
			if held := f.HeldBytes(); held != 0 {
				t.Errorf("%d bytes are held after the tick", held)
			}
		})
	}
}

// TestLargeRow: what one row makes has a bound, too.
func TestLargeRow(t *testing.T) {
	s := record.Schema{{Name: "v", Type: record.Text}}
	twice := flowtest.Col(s, 0)
	for range 10 {
		twice = plan.Expr{Kind: plan.ExprCall, Type: record.Text, Func: "concat_op", Args: []plan.Expr{twice, twice}}
	}
	f := flowtest.New(t, []plan.Op{flowtest.ScanOp(s), {Kind: plan.OpProject, Inputs: []int{0}, Schema: s, Project: &plan.Project{Exprs: []plan.Expr{twice}}}}, operator.Env{Mode: kernel.AdHoc})
	in := record.NewDelta(s, 0)
	in.Cols[0].AppendString(strings.Repeat("x", 1<<16))
	in.N++
	if err := f.Push(0, in); err == nil || !strings.Contains(err.Error(), "exceed the limit of 256 MiB") {
		t.Errorf("%v", err)
	}
}

type portFunc func(*record.Delta) error

func (f portFunc) Push(in *record.Delta) error { return f(in) }

// TestLargePairs: a large row that joins many others is copied for a few of them at a time.
func TestLargePairs(t *testing.T) {
	const pairs, size = 300, 1 << 20
	s := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "v", Type: record.Text}}
	both := append(s[:2:2], record.Field{Name: "rk", Type: record.BigInt}, record.Field{Name: "rv", Type: record.Text})
	length := record.Schema{{Name: "n", Type: record.BigInt}}
	most, rows := 0, 0
	f := flowtest.New(t, []plan.Op{
		flowtest.ScanOp(s), flowtest.ScanOp(s),
		{Kind: plan.OpJoin, Inputs: []int{0, 1}, Schema: both, Join: &plan.Join{Kind: plan.JoinInner, LeftKeys: []int{0}, RightKeys: []int{0}}},
		{Kind: plan.OpProject, Inputs: []int{2}, Schema: length, Project: &plan.Project{Exprs: []plan.Expr{
			{Kind: plan.ExprCall, Type: record.BigInt, Func: "length", Args: []plan.Expr{flowtest.Col(both, 3)}},
		}}},
	}, operator.Env{})
	f.Link(2).Connect(portFunc(func(d *record.Delta) error {
		most, rows = max(most, len(d.Cols[3].Bytes)), rows+d.N
		return nil
	}))
	for side, texts := range [][]string{slices.Repeat([]string{"x"}, pairs), {strings.Repeat("y", size)}} {
		in := record.NewDelta(s, 0)
		for _, v := range texts {
			in.Cols[0].AppendInt(1)
			in.Cols[1].AppendString(v)
			in.N++
		}
		flowtest.Push(t, f, side, in)
	}
	if out := flowtest.EndTick(t, f, ids.Tick(1), operator.NoWatermark); out.N != 1 || out.Weights[0] != pairs || out.Cols[0].Ints[0] != size {
		t.Errorf("%d rows", out.N)
	}
	if rows != pairs || most > kernel.MaxPartBytes {
		t.Errorf("%d pairs, %d bytes were together", rows, most)
	}
}

// TestLargeRepeats: operators that repeat a large row, or order many, pass a few on at a time; a window function tells what its results take.
func TestLargeRepeats(t *testing.T) {
	const rows, size = 100, 1 << 20
	s := record.Schema{{Name: "v", Type: record.Text}, {Name: "at", Type: record.TimestampTZ}}
	with := func(types ...record.Type) record.Schema {
		out := slices.Clone(s)
		for i, typ := range types {
			out = append(out, record.Field{Name: fmt.Sprint("c", i), Type: typ})
		}
		return out
	}
	input := func(n, large int) *record.Delta {
		d := record.NewDelta(s, n)
		for ; d.N < n; d.N++ {
			d.Cols[0].AppendBytes(make([]byte, size*min(1, max(0, large-d.N))))
			d.Cols[1].AppendInt(int64(d.N))
		}
		return d
	}
	for _, c := range []struct {
		op plan.Op
		in int
	}{
		{plan.Op{Kind: plan.OpUnnest, Schema: with(record.BigInt), Unnest: &plan.Unnest{Func: "generate_series", Args: []plan.Expr{constant64(1), constant64(rows)}}}, 1},
		{plan.Op{Kind: plan.OpHop, Schema: with(record.TimestampTZ, record.TimestampTZ), Hop: &plan.Hop{Time: 1, Watermark: -1, Size: rows, Slide: 1}}, 1},
		{plan.Op{Kind: plan.OpSort, Schema: s, Sort: &plan.Sort{Keys: []plan.SortKey{{Col: 1}}, Limit: -1}}, rows},
	} {
		c.op.Inputs = []int{0}
		most, got := 0, 0
		f := flowtest.New(t, []plan.Op{flowtest.ScanOp(s), c.op}, operator.Env{Mode: kernel.AdHoc})
		f.Link(1).Readers()[0] = portFunc(func(d *record.Delta) error {
			most, got = max(most, len(d.Cols[0].Bytes)), got+d.N
			return nil
		})
		flowtest.Push(t, f, 0, input(c.in, c.in))
		if flowtest.EndTick(t, f, 1, operator.NoWatermark); got != rows || most > batch.ChunkBytes {
			t.Errorf("%s: %d rows, %d bytes were together", c.op.Kind, got, most)
		}
	}

	first := plan.WindowFunc{Name: "first_value", Args: []int{0}, Type: record.Text, Frame: plan.Frame{Start: plan.FrameBound{Unbounded: true}}}
	window := plan.Op{Kind: plan.OpWindow, Inputs: []int{0}, Schema: with(record.Text), Window: &plan.Window{Order: []plan.SortKey{{Col: 1}}, Funcs: []plan.WindowFunc{first}}}
	held := int64(0)
	f := flowtest.New(t, []plan.Op{flowtest.ScanOp(s), window}, operator.Env{Mode: kernel.AdHoc, Watch: func(more int64) error {
		if held += more; held > 2*batch.ChunkBytes {
			return errOverLimit
		}
		return nil
	}})
	flowtest.Push(t, f, 0, input(rows, 1))
	if _, err := f.EndTick(1, operator.NoMarks); !errors.Is(err, errOverLimit) || held > 4*batch.ChunkBytes {
		t.Errorf("%d bytes were made before the error %v", held, err)
	}
}

// TestManyElements: a row of a live view keeps the first elements of very many, and a statement gets all.
func TestManyElements(t *testing.T) {
	s := record.Schema{{Name: "a", Type: record.BigInt}}
	out := append(s[:1:1], record.Field{Name: "e", Type: record.BigInt})
	const all = expr.MaxElements + 10
	for mode, want := range map[kernel.Mode]uint64{kernel.Live: expr.MaxElements, kernel.AdHoc: all} {
		f := flowtest.New(t, []plan.Op{flowtest.ScanOp(s), {Kind: plan.OpUnnest, Inputs: []int{0}, Schema: out, Unnest: &plan.Unnest{Func: "generate_series", Args: []plan.Expr{
			flowtest.Col(s, 0), constant64(all),
		}}}}, operator.Env{Mode: mode, AppendOnly: true})
		in := record.NewDelta(s, 1)
		in.Cols[0].AppendInt(1)
		in.N = 1
		flowtest.Push(t, f, 0, in)
		if rows, errors := f.OpRows(nil)[1], f.Counts().Errors; rows != want || (errors > 0) != (mode == kernel.Live) {
			t.Errorf("mode %v: %d elements, %d errors", mode, rows, errors)
		}
	}
}

var errOverLimit = errors.New("over the memory limit")
