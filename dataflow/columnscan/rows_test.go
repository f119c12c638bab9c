package columnscan_test

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/big"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/columnar"
)

var (
	names  = []string{"k", "n", "x", "y"}
	schema = record.Schema{{Name: "k", Type: record.BigInt}, {Name: "n", Type: record.BigInt}, {Name: "x", Type: record.Numeric}, {Name: "y", Type: record.Numeric}}
	k, n   = flowtest.Col(schema, 0), flowtest.Col(schema, 1)
	x, y   = flowtest.Col(schema, 2), flowtest.Col(schema, 3)
)

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

func node(kind plan.ExprKind, t record.Type, args ...plan.Expr) plan.Expr {
	return plan.Expr{Kind: kind, Type: t, Args: args}
}

func call(name string, t record.Type, args ...plan.Expr) plan.Expr {
	return plan.Expr{Kind: plan.ExprCall, Func: name, Type: t, Args: args}
}

func constant(v record.Value) plan.Expr {
	return plan.Expr{Kind: plan.ExprConst, Type: v.Type, Const: &v}
}

func randomInt(rng *rand.Rand, extremes bool) record.Value {
	if extremes && rng.IntN(8) == 0 {
		return record.Value{Type: record.BigInt, Int: pick[int64](rng, math.MinInt64, math.MaxInt64)}
	}
	return record.Value{Type: record.BigInt, Int: rng.Int64N(400) - 200}
}

// randomRows returns the rows of a file. Each NUMERIC column has one scale, unless it has a value that prevents coefficients.
func randomRows(t *testing.T, rng *rand.Rand) *record.Delta {
	d := record.NewDelta(schema, 0)
	d.N = pick(rng, 1, 20, 300, 1300)
	for c, f := range schema {
		nulls, scale, limit, odd := pick(rng, 0, 0, 0, 0.2, 0.2, 1), pick(rng, 0, 2, 2, 9, 17), pick[int64](rng, 10, 1000, 1<<31, 1<<32, 1e18), rng.IntN(5) == 0
		for range d.N {
			v := record.Value{Type: f.Type, Int: rng.Int64N(4)}
			switch {
			case rng.Float64() < nulls:
				v = record.Value{Type: f.Type, Null: true}
			case f.Name == "n":
				v = randomInt(rng, odd)
			case f.Type == record.Numeric && odd && rng.IntN(200) == 0:
				v = rowtest.Value(t, f.Type, pick(rng, rowtest.Samples[f.Type]...))
			case f.Type == record.Numeric:
				v = record.Value{Type: f.Type, Bytes: number.AppendSmall(nil, rng.Int64N(limit)*pick[int64](rng, 1, 1, -1), scale)}
			}
			d.Cols[c].AppendValue(v)
		}
	}
	return d
}

func randomCondition(t *testing.T, rng *rand.Rand) plan.Expr {
	ints := []plan.Expr{n, constant(randomInt(rng, true))}
	args := pick(rng, ints, ints, ints, []plan.Expr{x, constant(rowtest.Value(t, record.Numeric, pick(rng, "0", "0.05", "-3", "7.000")))}, []plan.Expr{x, y})
	if rng.IntN(2) == 0 {
		slices.Reverse(args)
	}
	return call(pick(rng, "lt", "le", "gt", "ge", "lt", "le", "gt", "ge", "eq", "ne"), record.Boolean, args...)
}

func randomNumeric(t *testing.T, rng *rand.Rand, depth int) plan.Expr {
	if depth == 0 {
		return pick(rng, x, y, x, y, node(plan.ExprCast, record.Numeric, n), constant(rowtest.Value(t, record.Numeric, pick(rng, "1", "0.50", "NULL"))))
	}
	a, b := randomNumeric(t, rng, rng.IntN(depth)), randomNumeric(t, rng, depth-1)
	return pick(rng, call("add", a.Type, a, b), call("sub", a.Type, a, b), call("mul", a.Type, a, b), call("abs", a.Type, a),
		node(plan.ExprCoal, a.Type, a, b), node(plan.ExprCase, a.Type, randomCondition(t, rng), a, b))
}

// randomStage returns a scan, a filter and a projection to a key, a condition and three numbers.
func randomStage(t *testing.T, rng *rand.Rand) []plan.Op {
	pred := node(plan.ExprAnd, record.Boolean, randomCondition(t, rng), randomCondition(t, rng))
	if rng.IntN(2) == 0 { // few rows pass, so the other columns are decoded sparsely
		low := randomInt(rng, false)
		pred.Args[0] = call("ge", record.Boolean, n, constant(low))
		low.Int += 30
		pred.Args = append(pred.Args, call("lt", record.Boolean, n, constant(low)))
	}
	project := plan.Op{Kind: plan.OpProject, Inputs: []int{1}, Project: &plan.Project{Exprs: []plan.Expr{
		k, randomCondition(t, rng), randomNumeric(t, rng, 0), randomNumeric(t, rng, 1), randomNumeric(t, rng, 2),
	}}}
	for i, e := range project.Project.Exprs {
		project.Schema = append(project.Schema, record.Field{Name: fmt.Sprint("c", i), Type: e.Type})
	}
	return []plan.Op{flowtest.ScanOp(schema), {Kind: plan.OpFilter, Inputs: []int{0}, Schema: schema, Filter: &plan.Filter{Pred: pred}}, project}
}

// scan runs a stage over column files. Like the scan of a column copy, it replaces one row of each file with a row of text.
func scan(t *testing.T, rng *rand.Rand, ops []plan.Op, files []*record.Delta) rowtest.ZSet {
	env := operator.Env{Mode: dataflow.AdHoc}
	if rng.IntN(3) == 0 {
		env.Spill, env.SpillAfter = &flowtest.Spill{}, 16<<10
	}
	f := flowtest.New(t, ops, env)
	s := columnscan.NewRowScanner(columnscan.Config{Stage: &plan.Stage{Ops: ops}, Coefficients: f.Coefficients(0)}, schema, names)
	defer s.Close()
	w := columnar.Writer{Fast: true, Coefficients: func(_ string, text, out *record.Column) bool { return number.ToCoefficients(text, out) }}
	push := func(d *record.Delta) error { return f.Push(0, d) }
	for _, rows := range files {
		file, err := w.Write(schema, rows, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.LoadRows(bytes.NewReader(file), int64(len(file)), nil); err != nil {
			t.Fatal(err)
		}
		changed := rng.IntN(rows.N)
		for _, err := range []error{s.EmitRows(0, changed, push), push(rows.Gathered([]int32{int32(changed)})), s.EmitRows(changed+1, rows.N, push)} {
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	got := rowtest.ZSet{}
	got.Add(t, flowtest.EndTick(t, f, 1, operator.NoWatermark))
	return got
}

// model computes an aggregate by the first column from scratch.
func model(t *testing.T, a *plan.Aggregate, d *record.Delta) rowtest.ZSet {
	groups, weights := map[string][]rowtest.Row{}, map[string]int64{}
	for i := range d.N {
		row := rowtest.Row{Weight: d.Weight(i)}
		for c := range d.Cols {
			row.Values = append(row.Values, d.Cols[c].Value(i))
		}
		key := rowtest.ValueText(row.Values[0])
		groups[key], weights[key] = append(groups[key], row), weights[key]+row.Weight
	}
	want := rowtest.ZSet{}
	for key, rows := range groups {
		text := key
		for i := range a.Aggs {
			text += "|" + flowtest.ModelAggregate(t, &a.Aggs[i], rows, weights[key])
		}
		want.Put(text, 1)
	}
	return want
}

// TestScanEqualsRows compares scans of files that have coefficients with a view over the same rows, whose operators exchange only text.
func TestScanEqualsRows(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		files := []*record.Delta{randomRows(t, rng), randomRows(t, rng), randomRows(t, rng)}
		ops := randomStage(t, rng)
		if rng.IntN(4) == 0 { // no projection converts the columns
			ops = ops[:2]
		}
		view := flowtest.New(t, ops, operator.Env{Mode: dataflow.Live})
		for _, rows := range files {
			flowtest.Push(t, view, 0, rows)
		}
		rows, want := flowtest.EndTick(t, view, 1, operator.NoWatermark).Clone(), rowtest.ZSet{}
		want.Add(t, rows)
		if got := scan(t, rng, ops, files); !maps.Equal(got, want) {
			t.Fatalf("got rows:\n%s\nwant:\n%s", got, want)
		}

		out, a := ops[len(ops)-1].Schema, &plan.Aggregate{Phase: plan.AggSingle, Keys: []int{0}, AppendOnly: rng.IntN(2) == 0}
		for range 5 {
			f := pick(rng, plan.AggSum, plan.AggSum, plan.AggSum, plan.AggAvg, plan.AggCount, plan.AggMin)
			agg := flowtest.NewAgg(f, 2+rng.IntN(len(out)-2), record.Numeric)
			if out[1].Type == record.Boolean && rng.IntN(3) == 0 {
				agg.Filter = 2
			}
			a.Aggs = append(a.Aggs, agg)
		}
		if got, want := scan(t, rng, append(ops, flowtest.AggOp(len(ops)-1, out, a)), files), model(t, a, rows); !maps.Equal(got, want) {
			t.Fatalf("%+v:\n%s\nwant:\n%s", a.Aggs, got, want)
		}
	})
}

func TestSumsAcceptCoefficients(t *testing.T) {
	a := &plan.Aggregate{Phase: plan.AggSingle, Aggs: []plan.Agg{flowtest.NewAgg(plan.AggSum, 2, record.Numeric), flowtest.NewAgg(plan.AggMin, 3, record.Numeric)}}
	ops := []plan.Op{flowtest.ScanOp(schema), flowtest.AggOp(0, schema, a)}
	if got := flowtest.New(t, ops, operator.Env{Mode: dataflow.AdHoc}).Coefficients(0); !slices.Equal(got, []bool{false, false, true, false}) {
		t.Errorf("a query accepts coefficients for %v", got)
	}
	if got := flowtest.New(t, ops, operator.Env{Mode: dataflow.Live}).Coefficients(0); got != nil {
		t.Errorf("a view accepts coefficients for %v", got)
	}
}

// TestOverflow computes with coefficients whose results are near the limits of 64 bits. Each chunk has one row, which alone selects the loop.
func TestOverflow(t *testing.T) {
	var values []int64
	for _, bit := range []int{1, 31, 32, 61, 62, 63} {
		values = append(values, 1<<bit-1, -1<<bit)
	}
	a, b := node(plan.ExprCast, record.Numeric, k), node(plan.ExprCast, record.Numeric, n)
	project := plan.Op{Kind: plan.OpProject, Inputs: []int{0}, Schema: record.Schema{{Name: "r", Type: record.Numeric}}}
	for name, exact := range map[string]func(z, a, b *big.Int) *big.Int{"add": (*big.Int).Add, "sub": (*big.Int).Sub, "mul": (*big.Int).Mul} {
		project.Project = &plan.Project{Exprs: []plan.Expr{call(name, record.Numeric, a, b)}}
		f := flowtest.New(t, []plan.Op{flowtest.ScanOp(schema[:2]), project}, operator.Env{Mode: dataflow.AdHoc})
		for _, v := range values {
			for _, w := range values {
				row := rowtest.Row{Weight: 1, Values: []record.Value{{Type: record.BigInt, Int: v}, {Type: record.BigInt, Int: w}}}
				flowtest.Push(t, f, 0, rowtest.Delta(schema[:2], []rowtest.Row{row}))
				got := rowtest.RowText(flowtest.EndTick(t, f, 1, operator.NoWatermark), 0)
				if want := exact(new(big.Int), big.NewInt(v), big.NewInt(w)).String(); got != want {
					t.Errorf("%s(%d, %d) = %s, want %s", name, v, w, got, want)
				}
			}
		}
	}
}
