package join_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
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

// climb is a random history of members of groups, each of which has a value that goes one way only.
type climb struct {
	t      *testing.T
	typ    record.Type
	up     bool
	schema record.Schema
	live   [][]record.Value
	ticks  [][]rowtest.Row
}

// Columns of a climb's rows.
const (
	climbGroup = iota
	climbMember
	climbCounts // whether its value is among those of which the group's best one is taken
	climbValue
)

func newClimb(t *testing.T, rng *rand.Rand) *climb {
	c := &climb{t: t, typ: []record.Type{record.BigInt, record.Numeric, record.Text}[rng.IntN(3)], up: rng.IntN(2) == 0}
	c.schema = record.Schema{{Name: "k", Type: record.BigInt}, {Name: "id", Type: record.BigInt}, {Name: "f", Type: record.Boolean}, {Name: "x", Type: c.typ}}
	var steps []int
	for range 1 + rng.IntN(10) {
		var tick []rowtest.Row
		for i, r := range c.live {
			if rng.IntN(4) == 0 {
				tick = append(tick, rowtest.Row{Values: r, Weight: -1})
				steps[i] += 1 + rng.IntN(5)
				c.live[i] = append([]record.Value{}, r...)
				c.live[i][climbValue] = c.value(steps[i])
				tick = append(tick, rowtest.Row{Values: c.live[i], Weight: 1})
			}
		}
		for range rng.IntN(20) {
			id := int64(len(c.live))
			steps = append(steps, rng.IntN(20)-2)
			r := []record.Value{{Type: record.BigInt, Int: rng.Int64N(4)}, {Type: record.BigInt, Int: id}, {Type: record.Boolean, Int: rng.Int64N(2)}, c.value(steps[id])}
			c.live = append(c.live, r)
			tick = append(tick, rowtest.Row{Values: r, Weight: 1})
		}
		c.ticks = append(c.ticks, tick)
	}
	return c
}

// value returns the value after so many steps; below 0 there is none yet.
func (c *climb) value(step int) record.Value {
	if step < 0 {
		return record.Value{Type: c.typ, Null: true}
	}
	n := 100 + step
	if !c.up {
		n = 900 - step
	}
	return rowtest.Value(c.t, c.typ, fmt.Sprint(n))
}

func (c *climb) best() plan.Agg {
	a := flowtest.NewAgg(plan.AggMin, climbValue, c.typ)
	if c.up {
		a.Func = plan.AggMax
	}
	a.Advances = true
	return a
}

// after returns the live rows after each tick, by what changed.
func (c *climb) after(tick int) [][]record.Value {
	rows := map[string][]record.Value{}
	for _, t := range c.ticks[:tick+1] {
		for _, r := range t {
			if r.Weight < 0 {
				delete(rows, rowtest.ValuesText(r.Values))
			} else {
				rows[rowtest.ValuesText(r.Values)] = r.Values
			}
		}
	}
	var out [][]record.Value
	for _, r := range rows {
		out = append(out, r)
	}
	return out
}

// bests returns the best value of each group, NULL where none is there.
func (c *climb) bests(rows [][]record.Value) map[int64]record.Value {
	out := map[int64]record.Value{}
	for _, r := range rows {
		if r[climbCounts].Int == 0 {
			continue
		}
		old, ok := out[r[climbGroup].Int]
		if v := r[climbValue]; !ok || old.Null || !v.Null && record.Compare(v, old) > 0 == c.up && record.Compare(v, old) != 0 {
			out[r[climbGroup].Int] = v
		}
	}
	return out
}

// TestJoinWhile checks joins of rows with the best one of their group, which keep no row that can't match any more.
func TestJoinWhile(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		c := newClimb(t, rng)
		tops := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "top", Type: c.typ}}
		best := flowtest.AggOp(1, c.schema, &plan.Aggregate{Phase: plan.AggSingle, Keys: []int{climbGroup}, Aggs: []plan.Agg{c.best()}})
		turned := rng.IntN(2) == 0 // the rows are the right side
		inputs, both, rowsAt, topsAt := []int{0, 2}, append(append(record.Schema{}, c.schema...), tops...), 0, len(c.schema)
		if turned {
			inputs, both, rowsAt, topsAt = []int{2, 0}, append(append(record.Schema{}, tops...), c.schema...), len(tops), 0
		}
		compare := func(fn string) *plan.Expr {
			return &plan.Expr{Kind: plan.ExprCall, Func: fn, Type: record.Boolean, Args: []plan.Expr{flowtest.Col(both, rowsAt+climbValue), flowtest.Col(both, topsAt+1)}}
		}
		within := map[bool]string{true: "ge", false: "le"}[c.up]
		equal := rng.IntN(2) == 0
		j := &plan.Join{Kind: plan.JoinInner, LeftKeys: []int{0}, RightKeys: []int{0}, Residual: compare(within)}
		if equal {
			j.Residual = compare("eq")
		}
		if turned {
			j.RightWhile, j.LeftUnique = compare(within), true
		} else {
			j.LeftWhile, j.RightUnique = compare(within), true
		}
		ops := []plan.Op{flowtest.ScanOp(c.schema), {Kind: plan.OpFilter, Inputs: []int{0}, Schema: c.schema, Filter: &plan.Filter{Pred: flowtest.Col(c.schema, climbCounts)}},
			best, {Kind: plan.OpJoin, Inputs: inputs, Schema: both, Join: j}}
		limit := []int{join.DefaultSegmentBytes, 30}[rng.IntN(2)]
		state := &opstate.MemState{}
		var f *dataflow.Fragment
		sum := rowtest.ZSet{}
		for i, tick := range c.ticks {
			if i == 0 || rng.IntN(3) == 0 {
				f = flowtest.New(t, ops, operator.Env{State: state})
				f.Operator(3).(*join.Operator).SetSegmentBytes(limit)
				f.Operator(3).(*join.Operator).SetHashedBytes(limit / 8)
			}
			flowtest.Push(t, f, 0, rowtest.Delta(c.schema, tick))
			sum.Add(t, flowtest.EndTick(t, f, ids.Tick(i+1), operator.NoWatermark))
			want, rows := rowtest.ZSet{}, c.after(i)
			bests := c.bests(rows)
			for _, r := range rows {
				top, ok := bests[r[climbGroup].Int]
				if v := r[climbValue]; !ok || top.Null || v.Null || record.Compare(v, top) != 0 && (equal || record.Compare(v, top) > 0 != c.up) {
					continue
				}
				pair := []string{rowtest.ValuesText(r), rowtest.ValuesText([]record.Value{r[climbGroup], top})}
				if turned {
					pair[0], pair[1] = pair[1], pair[0]
				}
				want[pair[0]+"|"+pair[1]]++
			}
			if !maps.Equal(sum, want) {
				t.Fatalf("%s, up %v, turned %v, equal %v, limit %d, after tick %d:\n%s\nwant:\n%s", c.typ, c.up, turned, equal, limit, i, sum, want)
			}
		}
	})
}

// TestAdvancingPhases checks min and max in two phases over values that are only taken back for better ones.
func TestAdvancingPhases(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		c := newClimb(t, rng)
		a := &plan.Aggregate{Phase: plan.AggPartial, Keys: []int{climbGroup}, Aggs: []plan.Agg{c.best(), flowtest.NewAgg(plan.AggCountStar, -1, record.Unknown)}}
		partial := []plan.Op{flowtest.ScanOp(c.schema), flowtest.AggOp(0, c.schema, a)}
		final := []plan.Op{{Kind: plan.OpInput, Schema: partial[1].Schema, Input: &plan.Input{}}}
		final = append(final, flowtest.AggOp(0, partial[1].Schema, flowtest.FinalOf(a)))
		sources := []*dataflow.Fragment{flowtest.New(t, partial, operator.Env{Partition: 0}), flowtest.New(t, partial, operator.Env{Partition: 1})}
		state := &opstate.MemState{}
		sum := rowtest.ZSet{}
		for i, tick := range c.ticks {
			target := flowtest.New(t, final, operator.Env{State: state})
			for p, s := range sources {
				var mine []rowtest.Row
				for _, r := range tick {
					if int(r.Values[climbMember].Int)%2 == p {
						mine = append(mine, r)
					}
				}
				flowtest.Push(t, s, 0, rowtest.Delta(c.schema, mine))
				flowtest.Push(t, target, 0, flowtest.EndTick(t, s, ids.Tick(i+1), operator.NoWatermark))
			}
			sum.Add(t, flowtest.EndTick(t, target, ids.Tick(i+1), operator.NoWatermark))
			rows := c.after(i)
			counts := map[int64]int{}
			for n := range rows {
				rows[n] = append([]record.Value{}, rows[n]...)
				rows[n][climbCounts].Int = 1
				counts[rows[n][climbGroup].Int]++
			}
			want := rowtest.ZSet{}
			for k, top := range c.bests(rows) {
				want[fmt.Sprintf("%d|%s|%d", k, rowtest.ValueText(top), counts[k])]++
			}
			if !maps.Equal(sum, want) {
				t.Fatalf("%s, up %v, after tick %d:\n%s\nwant:\n%s", c.typ, c.up, i, sum, want)
			}
		}
	})
}

// TestJoinWhileForgets checks that rows which are behind aren't kept.
func TestJoinWhileForgets(t *testing.T) {
	for _, appendOnly := range []bool{true, false} {
		for _, limit := range []int{join.DefaultSegmentBytes, 30} { // the second makes it a large group
			t.Run(fmt.Sprintf("append-only=%v,limit=%d", appendOnly, limit), func(t *testing.T) { joinWhileForgets(t, appendOnly, limit) })
		}
	}
}

func joinWhileForgets(t *testing.T, appendOnly bool, limit int) {
	s := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "x", Type: record.BigInt}}
	both := append(append(record.Schema{}, s...), s...)
	below := &plan.Expr{Kind: plan.ExprCall, Func: "ge", Type: record.Boolean, Args: []plan.Expr{flowtest.Col(both, 1), flowtest.Col(both, 3)}}
	j := &plan.Join{Kind: plan.JoinInner, LeftKeys: []int{0}, RightKeys: []int{0}, Residual: below, LeftWhile: below, RightUnique: true, LeftAppendOnly: appendOnly}
	state := &opstate.MemState{}
	f := flowtest.New(t, []plan.Op{flowtest.ScanOp(s), flowtest.ScanOp(s), {Kind: plan.OpJoin, Inputs: []int{0, 1}, Schema: both, Join: j}}, operator.Env{State: state})
	f.Operator(2).(*join.Operator).SetSegmentBytes(limit)
	f.Operator(2).(*join.Operator).SetHashedBytes(limit / 8)
	at := func(x, w int64) rowtest.Row {
		return rowtest.Row{Values: []record.Value{{Type: record.BigInt, Int: 7}, {Type: record.BigInt, Int: x}}, Weight: w}
	}
	size := func() (n int) {
		err := state.Scan(nil, nil, func(_, value []byte) (bool, error) {
			n += len(value)
			return true, nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	var rows []rowtest.Row
	for x := range int64(31) {
		rows = append(rows, at(x, 1))
	}
	flowtest.Push(t, f, 0, rowtest.Delta(s, rows))
	flowtest.EndTick(t, f, 1, operator.NoWatermark)
	alone := size()
	flowtest.Push(t, f, 1, rowtest.Delta(s, []rowtest.Row{at(30, 1)}))
	if d := flowtest.EndTick(t, f, 2, operator.NoWatermark); d.N != 1 {
		t.Fatalf("%d rows match", d.N)
	}
	one := size()
	for x := int64(31); x < 60; x++ {
		come := []rowtest.Row{at(x, 1), at(x-3, 1)}
		if !appendOnly {
			come = append(come, at(x-2, -1), at(x-1, -1))
		}
		flowtest.Push(t, f, 0, rowtest.Delta(s, come))
		flowtest.Push(t, f, 1, rowtest.Delta(s, []rowtest.Row{at(x-1, -1), at(x, 1)}))
		flowtest.EndTick(t, f, 3, operator.NoWatermark)
	}
	if after := size(); after != one || one > alone/4 {
		t.Fatalf("%d bytes for all rows, %d for one with its match, %d after more have come", alone, one, after)
	}
}
