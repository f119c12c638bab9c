package join_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/join"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Columns of each side of the joins of the property tests.
const (
	joinKey = iota
	joinKey2
	joinAt
	joinInt
	joinText
	joinWidth
)

// joinWorld is a random history of two inputs of a join.
type joinWorld struct {
	t      *testing.T
	rng    *rand.Rand
	schema record.Schema
	join   *plan.Join
	op     plan.Op
	span   int64 // with expiry: a left row matches right rows of this long before it
	few    int   // values of a key
	ticks  []joinTick

	residual kernel.Expression // compiled on first use
	pair     *record.Delta     // its input
}

type joinTick struct {
	rows    [2][]rowtest.Row
	horizon int64
}

var joinKinds = []plan.JoinKind{plan.JoinInner, plan.JoinLeft, plan.JoinRight, plan.JoinFull, plan.JoinSemi, plan.JoinAnti, plan.JoinNotIn}

func newJoinWorld(t *testing.T, rng *rand.Rand) *joinWorld {
	w := &joinWorld{t: t, rng: rng, few: 1 + rng.IntN(6)}
	keyTypes := []record.Type{record.BigInt, record.Text, record.Numeric, record.Double, record.IntervalT, record.Boolean, record.Bytea, record.JSONB}
	w.schema = record.Schema{
		{Name: "k", Type: keyTypes[rng.IntN(len(keyTypes))]}, {Name: "k2", Type: keyTypes[rng.IntN(len(keyTypes))]},
		{Name: "at", Type: record.TimestampTZ}, {Name: "i", Type: record.BigInt}, {Name: "t", Type: record.Text},
	}
	both := append(append(record.Schema{}, w.schema...), w.schema...)
	j := &plan.Join{Kind: joinKinds[rng.IntN(len(joinKinds))]}
	w.join = j
	keys := [][]int{{}, {joinKey}, {joinKey, joinKey2}, {joinKey}}[rng.IntN(4)]
	if j.Kind == plan.JoinNotIn {
		keys = []int{joinKey}
	} else {
		j.NullsEqual = rng.IntN(4) == 0
	}
	j.LeftKeys, j.RightKeys = keys, keys
	j.LeftAppendOnly, j.RightAppendOnly = rng.IntN(2) == 0, rng.IntN(2) == 0
	call := func(name string, t record.Type, args ...plan.Expr) plan.Expr {
		return plan.Expr{Kind: plan.ExprCall, Func: name, Type: t, Args: args}
	}
	if rng.IntN(3) == 0 {
		e := call("ge", record.Boolean, flowtest.Col(both, joinInt), flowtest.Col(both, joinWidth+joinInt))
		j.Residual = &e
	}
	if rng.IntN(3) == 0 && j.Kind != plan.JoinNotIn {
		// A left row at or after the right one, less than span.
		w.span = int64(1+rng.IntN(20)) * timeindex.BucketMicros / 2
		left, right := flowtest.Col(both, joinAt), flowtest.Col(both, joinWidth+joinAt)
		span := plan.Expr{Kind: plan.ExprConst, Type: record.IntervalT, Const: &record.Value{Type: record.IntervalT, Interval: record.Interval{Micros: w.span}}}
		e := plan.Expr{Kind: plan.ExprAnd, Type: record.Boolean, Args: []plan.Expr{
			call("ge", record.Boolean, left, right), call("le", record.Boolean, left, call("add", record.TimestampTZ, right, span))}}
		j.Residual = &e
		if rng.IntN(4) > 0 {
			j.LeftExpire = &plan.Expire{Col: joinAt}
		}
		if rng.IntN(4) > 0 {
			j.RightExpire = &plan.Expire{Col: joinAt, Delay: w.span}
		}
	}
	if len(keys) > 0 && j.LeftExpire == nil && j.RightExpire == nil {
		j.LeftUnique, j.RightUnique = rng.IntN(4) == 0, rng.IntN(4) == 0
	}
	out := both
	if j.Kind == plan.JoinSemi || j.Kind == plan.JoinAnti || j.Kind == plan.JoinNotIn {
		out = w.schema
	}
	w.op = plan.Op{Kind: plan.OpJoin, Inputs: []int{0, 1}, Schema: out, Join: j}
	w.history()
	j.Dense = j.Kind != plan.JoinNotIn && rng.IntN(2) == 0
	return w
}

// history makes the ticks.
func (w *joinWorld) history() {
	var live [2][]rowtest.Row
	now := rowtest.Value(w.t, record.TimestampTZ, "2024-01-01 00:00:00+00").Int
	horizon := int64(operator.NoWatermark)
	for range 1 + w.rng.IntN(8) {
		tick := joinTick{horizon: horizon}
		for s := range 2 {
			appendOnly := [2]bool{w.join.LeftAppendOnly, w.join.RightAppendOnly}[s]
			unique := [2]bool{w.join.LeftUnique, w.join.RightUnique}[s]
			for range w.rng.IntN(25) {
				if !appendOnly && len(live[s]) > 0 && w.rng.IntN(5) < 2 {
					at := w.rng.IntN(len(live[s]))
					r := live[s][at]
					if w.span > 0 && (r.Values[joinAt].Null || r.Values[joinAt].Int <= horizon) {
						continue
					}
					live[s] = append(live[s][:at], live[s][at+1:]...)
					tick.rows[s] = append(tick.rows[s], rowtest.Row{Values: r.Values, Weight: -r.Weight})
					continue
				}
				r := rowtest.Row{Values: w.values(now, horizon), Weight: 1}
				if !unique && w.rng.IntN(6) == 0 {
					r.Weight = int64(1 + w.rng.IntN(3))
				}
				if unique && w.hasKey(live[s], r) {
					continue
				}
				live[s] = append(live[s], r)
				tick.rows[s] = append(tick.rows[s], r)
			}
		}
		if w.span > 0 && w.rng.IntN(2) == 0 {
			now += int64(w.rng.IntN(12)) * timeindex.BucketMicros
			horizon = max(horizon, now-int64(w.rng.IntN(5))*timeindex.BucketMicros-int64(w.rng.IntN(timeindex.BucketMicros)))
			tick.horizon = horizon
		}
		w.ticks = append(w.ticks, tick)
	}
}

func (w *joinWorld) values(now, horizon int64) []record.Value {
	vs := make([]record.Value, joinWidth)
	for c, f := range w.schema {
		pool := rowtest.Samples[f.Type]
		n := len(pool)
		if c <= joinKey2 {
			n = min(n, w.few)
			if w.rng.IntN(12) == 0 {
				n = len(pool)
			}
		}
		vs[c] = rowtest.Value(w.t, f.Type, pool[w.rng.IntN(n)])
	}
	if w.span > 0 {
		vs[joinAt].Int = max(now+(w.rng.Int64N(16)-8)*timeindex.BucketMicros/2, horizon+1)
		if w.rng.IntN(12) == 0 {
			vs[joinAt] = record.Value{Type: record.TimestampTZ, Null: true}
		}
	} else if w.rng.IntN(3) == 0 {
		vs[joinText] = rowtest.Value(w.t, record.Text, strings.Repeat("wide ", w.rng.IntN(20)))
	}
	return vs
}

func (w *joinWorld) hasKey(rows []rowtest.Row, r rowtest.Row) bool {
	for _, o := range rows {
		same := true
		for _, k := range w.join.LeftKeys {
			same = same && string(record.AppendOrderedValue(nil, o.Values[k])) == string(record.AppendOrderedValue(nil, r.Values[k]))
		}
		if same {
			return true
		}
	}
	return false
}

// matches tells whether two rows belong together; unknown is what an equality with NULL counts as.
func (w *joinWorld) matches(l, r []record.Value) bool {
	for i, k := range w.join.LeftKeys {
		a, b := l[k], r[w.join.RightKeys[i]]
		if a.Null || b.Null {
			if w.join.Kind == plan.JoinNotIn || w.join.NullsEqual && a.Null && b.Null {
				continue
			}
			return false
		}
		if record.Compare(a, b) != 0 {
			return false
		}
	}
	if w.join.Residual == nil {
		return true
	}
	if w.residual == nil {
		both := slices.Concat(w.schema, w.schema)
		var err error
		if w.residual, err = expr.Compile(w.join.Residual, both, expr.Statement{}, kernel.NewFaults(kernel.Live)); err != nil {
			w.t.Fatal(err)
		}
		w.pair = record.NewDelta(both, 1)
	}
	w.pair.Reset()
	for c := range l {
		w.pair.Cols[c].AppendValue(l[c])
		w.pair.Cols[len(l)+c].AppendValue(r[c])
	}
	w.pair.N = 1
	return w.residual.Eval(w.pair).IsTrue(0)
}

// model computes the join of what came up to a tick from scratch.
func (w *joinWorld) model(upTo int) rowtest.ZSet {
	var sides [2]map[string]*rowtest.Row
	for s := range sides {
		sides[s] = map[string]*rowtest.Row{}
		for _, tick := range w.ticks[:upTo+1] {
			for _, r := range tick.rows[s] {
				id := rowtest.ValuesText(r.Values)
				if sides[s][id] == nil {
					sides[s][id] = &rowtest.Row{Values: r.Values}
				}
				sides[s][id].Weight += r.Weight
			}
		}
	}
	out := rowtest.ZSet{}
	add := func(text string, weight int64) {
		if out[text] += weight; out[text] == 0 {
			delete(out, text)
		}
	}
	nulls := strings.Repeat("NULL|", joinWidth-1) + "NULL"
	found := map[*rowtest.Row]int64{}
	kind := w.join.Kind
	for lid, l := range sides[0] {
		n := int64(0)
		for rid, r := range sides[1] {
			if !w.matches(l.Values, r.Values) {
				continue
			}
			n += r.Weight
			found[r] += l.Weight
			if kind == plan.JoinInner || kind == plan.JoinLeft || kind == plan.JoinRight || kind == plan.JoinFull {
				add(lid+"|"+rid, l.Weight*r.Weight)
			}
		}
		switch {
		case kind == plan.JoinSemi && n > 0, (kind == plan.JoinAnti || kind == plan.JoinNotIn) && n <= 0:
			add(lid, l.Weight)
		case (kind == plan.JoinLeft || kind == plan.JoinFull) && n <= 0:
			add(lid+"|"+nulls, l.Weight)
		}
	}
	if kind == plan.JoinRight || kind == plan.JoinFull {
		for rid, r := range sides[1] {
			if found[r] <= 0 {
				add(nulls+"|"+rid, r.Weight)
			}
		}
	}
	return out
}

// TestJoinMatchesModel checks that after each tick the sum of the deltas is the join of the inputs so far.
func TestJoinMatchesModel(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := newJoinWorld(t, rng)
		limit := []int{join.DefaultSegmentBytes, 100, 400}[rng.IntN(3)]
		ops := []plan.Op{flowtest.ScanOp(w.schema), flowtest.ScanOp(w.schema), w.op}
		state := &opstate.MemState{}
		var f *dataflow.Fragment
		start := func() {
			f = flowtest.New(t, ops, operator.Env{State: state})
			f.Operator(2).(*join.Operator).SetSegmentBytes(limit)
			f.Operator(2).(*join.Operator).SetHashedBytes(limit / 8)
		}
		start()
		sum := rowtest.ZSet{}
		for i, tick := range w.ticks {
			if rng.IntN(3) == 0 {
				start()
			}
			for s := range 2 {
				rng.Shuffle(len(tick.rows[s]), func(a, b int) { tick.rows[s][a], tick.rows[s][b] = tick.rows[s][b], tick.rows[s][a] })
				for lo := 0; lo < len(tick.rows[s]); {
					hi := min(lo+1+rng.IntN(20), len(tick.rows[s]))
					flowtest.Push(t, f, s, rowtest.Delta(w.schema, tick.rows[s][lo:hi]))
					lo = hi
				}
			}
			d, err := f.EndTick(ids.Tick(i+1), operator.Marks{Watermark: tick.horizon, Horizon: tick.horizon})
			if err != nil {
				t.Fatal(err)
			}
			sum.Add(t, d)
			if want := w.model(i); !maps.Equal(sum, want) {
				t.Fatalf("%s\nafter tick %d:\n%s\nwant:\n%s", w.describe(), i, sum, want)
			}
		}
	})
}

func (w *joinWorld) describe() string {
	return fmt.Sprintf("%+v of %s, %s", *w.join, w.schema[0].Type, w.schema[1].Type)
}

// TestJoinAdHoc checks a join that keeps nothing, of which some columns only are read.
func TestJoinAdHoc(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := newJoinWorld(t, rng)
		all := joinTick{horizon: operator.NoWatermark}
		for _, tick := range w.ticks {
			for s := range 2 {
				all.rows[s] = append(all.rows[s], tick.rows[s]...)
			}
		}
		w.ticks = []joinTick{all}
		var cols []int
		for c := range w.op.Schema {
			if rng.IntN(2) == 0 {
				cols = append(cols, c)
			}
		}
		project := plan.Op{Kind: plan.OpProject, Inputs: []int{2}, Project: &plan.Project{}}
		for _, c := range cols {
			project.Schema = append(project.Schema, w.op.Schema[c])
			project.Project.Exprs = append(project.Project.Exprs, flowtest.Col(w.op.Schema, c))
		}
		f := flowtest.New(t, []plan.Op{flowtest.ScanOp(w.schema), flowtest.ScanOp(w.schema), w.op, project}, operator.Env{Mode: kernel.AdHoc})
		for s := range 2 {
			flowtest.Push(t, f, s, rowtest.Delta(w.schema, all.rows[s]))
		}
		got := rowtest.ZSet{}
		got.Add(t, flowtest.EndTick(t, f, 1, operator.NoWatermark))
		want := rowtest.ZSet{}
		for text, n := range w.model(0) {
			parts := strings.Split(text, "|")
			var kept []string
			for _, c := range cols {
				kept = append(kept, parts[c])
			}
			if want[strings.Join(kept, "|")] += n; want[strings.Join(kept, "|")] == 0 {
				delete(want, strings.Join(kept, "|"))
			}
		}
		if !maps.Equal(got, want) {
			t.Fatalf("%s, columns %v:\n%s\nwant:\n%s", w.describe(), cols, got, want)
		}
	})
}

// TestJoinManyPairs checks joins of which one key's rows and pairs are many chunks, and that they go away again.
func TestJoinManyPairs(t *testing.T) {
	s := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "v", Type: record.BigInt}, {Name: "t", Type: record.Text}}
	both := append(append(record.Schema{}, s...), s...)
	rows := func(n int, from int64, w int64) *record.Delta {
		d := record.NewDelta(s, n)
		d.Weights = []int64{}
		for i := range n {
			d.Cols[0].AppendInt(7)
			d.Cols[1].AppendInt(from + int64(i))
			d.Cols[2].AppendString(strings.Repeat("x", i%50))
			d.Weights = append(d.Weights, w)
		}
		d.N = n
		return d
	}
	for _, kind := range []plan.JoinKind{plan.JoinInner, plan.JoinFull, plan.JoinAnti} {
		for _, residual := range []bool{false, true} {
			j := &plan.Join{Kind: kind, LeftKeys: []int{0}, RightKeys: []int{0}}
			if residual {
				j.Residual = &plan.Expr{Kind: plan.ExprCall, Func: "gt", Type: record.Boolean, Args: []plan.Expr{flowtest.Col(both, 1), flowtest.Col(both, 4)}}
			}
			out := both
			if kind == plan.JoinAnti {
				out = s
			}
			count := plan.Op{Kind: plan.OpAggregate, Inputs: []int{2}, Schema: record.Schema{{Name: "n", Type: record.BigInt}},
				Aggregate: &plan.Aggregate{Phase: plan.AggSingle, Aggs: []plan.Agg{flowtest.NewAgg(plan.AggCountStar, -1, record.Unknown)}}}
			state := &opstate.MemState{}
			f := flowtest.New(t, []plan.Op{flowtest.ScanOp(s), flowtest.ScanOp(s), {Kind: plan.OpJoin, Inputs: []int{0, 1}, Schema: out, Join: j}, count}, operator.Env{State: state})
			sum := rowtest.ZSet{}
			step := func(tick, side int, d *record.Delta, want int64) {
				t.Helper()
				flowtest.Push(t, f, side, d)
				sum.Add(t, flowtest.EndTick(t, f, ids.Tick(tick), operator.NoWatermark))
				if sum.String() != fmt.Sprintf("+1 %d", want) {
					t.Fatalf("%s, residual %v, tick %d: %s, want %d", kind, residual, tick, sum, want)
				}
			}
			lone := func(n int64) int64 {
				if kind == plan.JoinInner {
					return 0
				}
				return n
			}
			pairs := func(n int64) int64 {
				if kind == plan.JoinAnti {
					return 0
				}
				return n
			}
			step(1, 0, rows(6000, 0, 1), lone(6000))
			if residual {
				// Right values 0, 1, 2: left values above them match; right 2 and below have a match.
				step(2, 1, rows(3, 0, 1), pairs(5999+5998+5997)+lone(1))
			} else {
				step(2, 1, rows(3, 0, 1), pairs(18000))
			}
			step(3, 1, rows(3, 0, -1), lone(6000))
			step(4, 0, rows(6000, 0, -1), 0)
			if n := state.Len(); n != 1 {
				t.Fatalf("%d entries are left", n)
			}
		}
	}
}
