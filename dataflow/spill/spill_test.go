package spill_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// query is a stage whose first operators are its inputs, with the chunks of rows for each of them.
type query struct {
	ops    []plan.Op
	chunks [][]*record.Delta
}

// run returns the result, whether it was passed on early or at the end.
func (q *query) run(t *testing.T, env operator.Env) (rowtest.ZSet, error) {
	result := rowtest.ZSet{}
	add := func(d *record.Delta) error {
		for i := range d.N {
			result.Put(rowtest.RowText(d, i), d.Weight(i))
		}
		return nil
	}
	env.Mode, env.Pass = dataflow.AdHoc, add
	f := flowtest.New(t, q.ops, env)
	for at, more := 0, true; more; at++ {
		more = false
		for input, chunks := range q.chunks {
			if at < len(chunks) {
				more = true
				if err := f.Push(input, chunks[at]); err != nil {
					return nil, err
				}
			}
		}
	}
	rest, err := f.EndTick(1, operator.NoMarks)
	if err != nil {
		return nil, err
	}
	return result, add(rest)
}

// generator makes random queries over the schema of a flowtest.History.
type generator struct {
	*flowtest.History
	query
}

// input adds an input of fewer than most rows. It is often empty or tiny, and sometimes has no NULL in its first key.
func (g *generator) input(most int) int {
	n := []int{0, 3, most, most, most, most}[g.Rand.IntN(6)]
	nulls := g.Rand.IntN(2) == 0
	var rows []rowtest.Row
	for range n/2 + g.Rand.IntN(n/2+1) {
		r := rowtest.Row{Values: g.RandomValues(), Weight: int64(1 + g.Rand.IntN(5)/4)}
		r.Values[flowtest.ColInt].Int = g.Rand.Int64N(60)
		if nulls || !r.Values[flowtest.ColKey].Null && !r.Values[flowtest.ColInt].Null {
			rows = append(rows, r)
		}
	}
	var chunks []*record.Delta
	for part := range slices.Chunk(rows, 1+g.Rand.IntN(40)) {
		chunks = append(chunks, rowtest.Delta(g.Schema, part))
	}
	g.chunks = append(g.chunks, chunks)
	return g.add(flowtest.ScanOp(g.Schema))
}

func (g *generator) add(op plan.Op) int {
	g.ops = append(g.ops, op)
	return len(g.ops) - 1
}

// keys returns key columns with few values, some of which are equal in different forms, or with many values.
func (g *generator) keys() []int {
	return [][]int{{flowtest.ColKey}, {flowtest.ColKey, flowtest.ColKey2}, {flowtest.ColInt}, {flowtest.ColInt, flowtest.ColKey}}[g.Rand.IntN(4)]
}

func (g *generator) project(in int, cols []int) int {
	op := plan.Op{Kind: plan.OpProject, Inputs: []int{in}, Project: &plan.Project{}}
	for _, c := range cols {
		op.Schema = append(op.Schema, g.ops[in].Schema[c])
		op.Project.Exprs = append(op.Project.Exprs, flowtest.Col(g.ops[in].Schema, c))
	}
	return g.add(op)
}

func (g *generator) aggregate(twoPhases bool) {
	in := g.input(120)
	a := g.RandomAggregate(false, true)
	if a.Keys = g.keys(); g.Rand.IntN(4) == 0 {
		a.Keys = nil
	}
	if twoPhases {
		a.Phase = plan.AggPartial
		in = g.add(flowtest.AggOp(in, g.Schema, a))
		a = flowtest.FinalOf(a)
	}
	g.add(flowtest.AggOp(in, g.ops[in].Schema, a))
}

func (g *generator) distinct() {
	in := g.project(g.input(120), g.keys())
	g.add(plan.Op{Kind: plan.OpDistinct, Inputs: []int{in}, Schema: g.ops[in].Schema})
}

func (g *generator) setOp() {
	l, r, cols := g.input(200), g.input(200), g.keys()
	l, r = g.project(l, cols), g.project(r, cols)
	g.add(plan.Op{Kind: plan.OpSetOp, Inputs: []int{l, r}, Schema: g.ops[l].Schema, SetOp: &plan.SetOp{Except: g.Rand.IntN(2) == 0, All: g.Rand.IntN(2) == 0}})
}

// join adds a join, and a projection that leaves most of its columns unused.
func (g *generator) join(kind plan.JoinKind, l, r int) int {
	j := &plan.Join{Kind: kind, LeftKeys: g.keys(), LeftAppendOnly: true, RightAppendOnly: true}
	if kind == plan.JoinNotIn {
		j.LeftKeys = j.LeftKeys[:1]
	} else if j.NullsEqual = g.Rand.IntN(4) == 0; g.Rand.IntN(5) == 0 {
		j.LeftKeys = nil
	}
	j.RightKeys = j.LeftKeys
	schema := slices.Concat(g.Schema, g.Schema)
	if g.Rand.IntN(3) == 0 {
		j.Residual = &plan.Expr{Kind: plan.ExprCall, Type: record.Boolean, Func: "eq",
			Args: []plan.Expr{flowtest.Col(schema, flowtest.ColText), flowtest.Col(schema, len(g.Schema)+flowtest.ColText)}}
	}
	cols := []int{flowtest.ColInt, flowtest.ColKey, len(g.Schema) + flowtest.ColNumeric}
	if kind == plan.JoinSemi || kind == plan.JoinAnti || kind == plan.JoinNotIn {
		schema, cols = g.Schema, cols[:2]
	}
	return g.project(g.add(plan.Op{Kind: plan.OpJoin, Inputs: []int{l, r}, Schema: schema, Join: j}), cols[:1+g.Rand.IntN(len(cols))])
}

func (g *generator) asOf() {
	keys := g.keys()
	keys = keys[:g.Rand.IntN(len(keys)+1)]
	g.add(plan.Op{Kind: plan.OpAsOfJoin, Inputs: []int{g.input(120), g.input(120)}, Schema: slices.Concat(g.Schema, g.Schema), AsOfJoin: &plan.AsOfJoin{
		LeftKeys: keys, RightKeys: keys, LeftTime: flowtest.ColTime, RightTime: flowtest.ColTime,
		Forward: g.Rand.IntN(2) == 0, Strict: g.Rand.IntN(2) == 0, Outer: g.Rand.IntN(2) == 0}})
}

func (g *generator) temporal() {
	keys, time := g.keys(), []int{-1, flowtest.ColTime}[g.Rand.IntN(2)]
	joined := g.add(plan.Op{Kind: plan.OpTemporalJoin, Inputs: []int{g.input(60), g.input(30)}, Schema: slices.Concat(g.Schema, g.Schema),
		TemporalJoin: &plan.TemporalJoin{LeftKeys: keys, RightKeys: keys, LeftTime: time, RightTime: time, Outer: g.Rand.IntN(2) == 0}})
	g.project(joined, []int{flowtest.ColInt, len(g.Schema) + flowtest.ColText})
}

// chain adds operators that compete for memory: a self-join emits rows while it and the aggregate behind it are still receiving some.
func (g *generator) chain() {
	in := g.input(60)
	joined := g.join(plan.JoinFull, in, in)
	g.add(flowtest.AggOp(joined, g.ops[joined].Schema, &plan.Aggregate{Phase: plan.AggSingle, AppendOnly: true, Keys: []int{0},
		Aggs: []plan.Agg{flowtest.NewAgg(plan.AggCountStar, -1, record.Unknown)}}))
}

func (g *generator) topN() {
	p := &plan.TopN{Func: []plan.RankFunc{plan.RankRowNumber, plan.RankRank, plan.RankDense}[g.Rand.IntN(3)], Keys: g.keys(), AppendOnly: true,
		Order: []plan.SortKey{{Col: flowtest.ColFloat, Desc: g.Rand.IntN(2) == 0}}, Limit: 1 + g.Rand.Int64N(4), Offset: g.Rand.Int64N(3), Place: g.Rand.IntN(2) == 0}
	if g.Rand.IntN(4) == 0 {
		p.Keys = nil
	}
	g.add(flowtest.TopNOp(g.input(120), g.Schema, p))
}

func (g *generator) window() {
	w := &plan.Window{Keys: g.keys(), Order: []plan.SortKey{{Col: flowtest.ColFloat}}, Funcs: []plan.WindowFunc{
		{Name: "row_number", Type: record.BigInt}, {Name: "cume_dist", Type: record.Double}}}
	schema := slices.Concat(g.Schema, record.Schema{{Name: "number", Type: record.BigInt}, {Name: "share", Type: record.Double}})
	g.add(plan.Op{Kind: plan.OpWindow, Inputs: []int{g.input(120)}, Schema: schema, Window: w})
}

func (g *generator) session() {
	schema := slices.Concat(g.Schema, record.Schema{{Name: "start", Type: record.TimestampTZ}, {Name: "end", Type: record.TimestampTZ}})
	g.add(plan.Op{Kind: plan.OpSession, Inputs: []int{g.input(120)}, Schema: schema,
		Session: &plan.Session{Keys: g.keys(), Time: flowtest.ColTime, Watermark: -1, Gap: flowtest.WindowSize}})
}

// TestSpilledResults compares each kind of operator with itself in memory, at limits of a few rows.
func TestSpilledResults(t *testing.T) {
	kinds := map[string]func(*generator){
		"aggregate": func(g *generator) { g.aggregate(false) }, "final": func(g *generator) { g.aggregate(true) }, "distinct": (*generator).distinct,
		"setop": (*generator).setOp, "topn": (*generator).topN, "window": (*generator).window, "session": (*generator).session, "chain": (*generator).chain,
		"asof": (*generator).asOf, "temporal": (*generator).temporal,
	}
	for _, kind := range []plan.JoinKind{plan.JoinInner, plan.JoinLeft, plan.JoinRight, plan.JoinFull, plan.JoinSemi, plan.JoinAnti, plan.JoinNotIn} {
		kinds[fmt.Sprint("join_", kind)] = func(g *generator) { g.join(kind, g.input(60), g.input(60)) }
	}
	for name, generate := range kinds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runs, spilled := 0, 0
			rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
				g := &generator{History: flowtest.NewHistory(t, rng, false)}
				generate(g)
				want, wantErr := g.run(t, operator.Env{})
				disk := &flowtest.Spill{}
				got, err := g.run(t, operator.Env{Spill: disk, SpillAfter: 256 << rng.IntN(5), PassAfter: 1 + rng.Int64N(2000)})
				if (err == nil) != (wantErr == nil) { // a random aggregate can overflow
					t.Fatalf("the error is %v, but %v in memory", err, wantErr)
				}
				if got.String() != want.String() {
					t.Fatalf("got\n%s\nbut in memory\n%s", got, want)
				}
				if err == nil && disk.Open != 0 {
					t.Errorf("%d of %d runs were not closed", disk.Open, disk.Made)
				}
				if runs++; err == nil && disk.Made > 0 {
					spilled++
				}
			})
			if rowtest.AllSeeds() && spilled < runs/3 {
				t.Errorf("only %d of %d queries spilled", spilled, runs)
			}
		})
	}
}

var pairs = record.Schema{{Name: "k", Type: record.BigInt}, {Name: "v", Type: record.BigInt}}

// numbers returns the rows (i % keys, i) for i below n.
func numbers(n, keys int) (chunks []*record.Delta) {
	for i := range n {
		if i%1000 == 0 {
			chunks = append(chunks, record.NewDelta(pairs, 1000))
		}
		d := chunks[len(chunks)-1]
		d.Cols[0].AppendInt(int64(i % keys))
		d.Cols[1].AppendInt(int64(i))
		d.N++
	}
	return chunks
}

func unary(op plan.Op, rows []*record.Delta) query {
	return query{[]plan.Op{flowtest.ScanOp(pairs), op}, [][]*record.Delta{rows}}
}

func joined(kind plan.JoinKind, keys []int, left, right []*record.Delta) query {
	op := plan.Op{Kind: plan.OpJoin, Inputs: []int{0, 1}, Schema: slices.Concat(pairs, pairs), Join: &plan.Join{Kind: kind, LeftKeys: keys, RightKeys: keys}}
	if kind == plan.JoinSemi {
		op.Schema = pairs
	}
	return query{[]plan.Op{flowtest.ScanOp(pairs), flowtest.ScanOp(pairs), op}, [][]*record.Delta{left, right}}
}

// limited returns an environment that fails above a memory limit, which it divides like a statement does.
func limited(limit int64) operator.Env {
	held := int64(0)
	return operator.Env{Spill: &flowtest.Spill{}, SpillAfter: limit / 4, PassAfter: limit / 16, Watch: func(more int64) error {
		if held += more; held > limit {
			return fault.New(fault.Exhausted, "too much")
		}
		return nil
	}}
}

func TestMemoryLimit(t *testing.T) {
	const n, limit = 50_000, 128 << 10
	unique, oneKey, key := numbers(n, n), numbers(n, 1), []int{0}
	count := flowtest.NewAgg(plan.AggCount, 1, record.BigInt)
	count.Distinct = true
	group := flowtest.AggOp(0, pairs, &plan.Aggregate{Phase: plan.AggSingle, AppendOnly: true, Keys: key, Aggs: []plan.Agg{count}})
	window := plan.Op{Kind: plan.OpWindow, Inputs: []int{0}, Schema: slices.Concat(pairs, pairs[:1]),
		Window: &plan.Window{Keys: key, Funcs: []plan.WindowFunc{{Name: "row_number", Type: record.BigInt}}}}
	frame := window
	frame.Window = &plan.Window{Funcs: []plan.WindowFunc{{Name: "agg", Agg: &count, Type: record.BigInt}}}
	list := flowtest.AggOp(0, pairs, &plan.Aggregate{Phase: plan.AggSingle, AppendOnly: true, Aggs: []plan.Agg{flowtest.NewAgg(plan.AggJSONBAgg, 1, record.BigInt)}})
	top := flowtest.TopNOp(0, pairs, &plan.TopN{Func: plan.RankRank, Keys: key, Order: []plan.SortKey{{Col: 1}}, Limit: 3, AppendOnly: true})
	for name, c := range map[string]struct {
		query
		rows  int
		fails string
	}{
		"many groups":                  {query: unary(group, unique), rows: n},
		"large groups":                 {query: unary(group, numbers(n, 100)), rows: 100},
		"one group":                    {query: unary(group, oneKey), rows: 1},
		"one list":                     {query: unary(list, oneKey), fails: "aggregate function: "},
		"many window partitions":       {query: unary(window, numbers(n, 100)), rows: n},
		"one window partition":         {query: unary(window, oneKey), rows: n},
		"distinct values of a frame":   {query: unary(frame, oneKey), fails: "OVER: "},
		"top-N of one key":             {query: unary(top, oneKey), rows: 3},
		"join":                         {query: joined(plan.JoinFull, key, unique, unique), rows: n},
		"left join with one large key": {query: joined(plan.JoinLeft, key, unique, oneKey), rows: 2*n - 1},
		"semi join of one key":         {query: joined(plan.JoinSemi, key, oneKey, oneKey), rows: n},
		"cross join":                   {query: joined(plan.JoinInner, nil, numbers(2, 2), unique), rows: 2 * n},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := c.run(t, limited(limit))
			if c.fails != "" && (fault.KindOf(err) != fault.Exhausted || !strings.HasPrefix(err.Error(), c.fails)) {
				t.Errorf("the error is %v, want one that starts with %q", err, c.fails)
			}
			if c.fails == "" && (err != nil || len(got) != c.rows) {
				t.Errorf("got %d rows and error %v, want %d rows", len(got), err, c.rows)
			}
		})
	}
}

func TestSmallQueryUsesNoDisk(t *testing.T) {
	q, env := joined(plan.JoinInner, []int{0}, numbers(100, 100), numbers(100, 100)), limited(1<<20)
	if got, err := q.run(t, env); err != nil || len(got) != 100 || env.Spill.(*flowtest.Spill).Made > 0 {
		t.Errorf("got %d rows and error %v with %+v", len(got), err, env.Spill)
	}
}

// TestCancellation cancels a join without any match at various points, so that emitting rows cannot be what notices it.
func TestCancellation(t *testing.T) {
	q := joined(plan.JoinInner, []int{0}, numbers(20_000, 20_000), nil)
	canceled := errors.New("canceled")
	for _, after := range []int{5, 20, 50} { // runs
		disk := &flowtest.Spill{}
		_, err := q.run(t, operator.Env{Spill: disk, SpillAfter: 8 << 10, Watch: func(int64) error {
			if disk.Made >= after {
				return canceled
			}
			return nil
		}})
		if !errors.Is(err, canceled) || disk.Made > after+16 {
			t.Errorf("canceled after %d runs, the join made %d and returned %v", after, disk.Made, err)
		}
	}
}
