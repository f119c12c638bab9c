package multijoin_test

import (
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
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// row has two keys and a number from which its text is made. 0 stands for NULL.
type row [3]int64

type change struct {
	row
	weight int64
}

var schema = record.Schema{{Name: "a", Type: record.BigInt}, {Name: "b", Type: record.BigInt}, {Name: "n", Type: record.BigInt}, {Name: "text", Type: record.Text}}

func deltaOf(changes []change) *record.Delta {
	d := record.NewDelta(schema, 0)
	for _, c := range changes {
		for i, v := range c.row {
			d.Cols[i].AppendValue(record.Value{Type: record.BigInt, Int: v, Null: v == 0})
		}
		d.Cols[3].AppendString(strings.Repeat("x", int(c.row[2]%7*c.row[2]%90)))
		d.N, d.Weights = d.N+1, append(d.Weights, c.weight)
	}
	return d
}

type tuple [6]row

func add[K comparable](set map[K]int64, k K, weight int64) {
	if set[k] += weight; set[k] == 0 {
		delete(set, k)
	}
}

func addTuples(set map[tuple]int64, d *record.Delta) {
	for i := range d.N {
		var t tuple
		for c := range d.Cols {
			if at := c % len(schema); at < 3 && !d.Cols[c].Null(i) {
				t[c/len(schema)][at] = d.Cols[c].Ints[i]
			}
		}
		add(set, t, d.Weight(i))
	}
}

// nestedLoops computes the join from scratch.
func nestedLoops(j *plan.MultiJoin, inputs []map[row]int64) map[tuple]int64 {
	result := map[tuple]int64{}
	for r, weight := range inputs[0] {
		result[tuple{r}] = weight
	}
	for i, e := range j.Edges {
		next := map[tuple]int64{}
		for t, weight := range result {
			matched := false
			for r, w := range inputs[i+1] {
				if slices.EqualFunc(e.ParentKeys, e.Keys, func(p, c int) bool { return r[c] != 0 && r[c] == t[e.Parent][p] }) {
					pair := t
					pair[i+1], matched = r, true
					next[pair] += weight * w
				}
			}
			if !matched && e.Outer {
				next[t] += weight
			}
		}
		result = next
	}
	return result
}

func randomJoin(rng *rand.Rand) (*plan.MultiJoin, []plan.Op) {
	j, ops, inputs := &plan.MultiJoin{}, []plan.Op{flowtest.ScanOp(schema)}, []int{0}
	for i := range 1 + rng.IntN(5) {
		e := plan.JoinEdge{Parent: rng.IntN(i + 1), ParentKeys: rng.Perm(2), Keys: rng.Perm(2)}
		if e.Outer = j.IsOuter(e.Parent) || rng.IntN(3) == 0; rng.IntN(5) > 0 {
			e.ParentKeys, e.Keys = e.ParentKeys[:1], e.Keys[:1]
		}
		j.Edges, ops, inputs = append(j.Edges, e), append(ops, ops[0]), append(inputs, i+1)
	}
	return j, append(ops, plan.Op{Kind: plan.OpMultiJoin, MultiJoin: j, Inputs: inputs, Schema: slices.Repeat(schema, len(inputs))})
}

// randomChanges inserts up to most rows, and removes a part of the others.
func randomChanges(rng *rand.Rand, rows map[row]int64, most int, part float64) (changes []change) {
	for _, r := range slices.SortedFunc(maps.Keys(rows), func(a, b row) int { return slices.Compare(a[:], b[:]) }) {
		if rng.Float64() < part {
			changes = append(changes, change{r, -rows[r]})
		}
	}
	for range rng.IntN(most + 1) {
		changes = append(changes, change{row{rng.Int64N(4), rng.Int64N(4), 1 + rng.Int64N(int64(most))}, 1 + rng.Int64N(5)/4})
	}
	for _, c := range changes {
		add(rows, c.row, c.weight)
	}
	return changes
}

// contents returns the entries of a state, each with its bytes sorted, because the order of an entry's rows does not matter.
func contents(s *opstate.MemState) map[string]string {
	out := map[string]string{}
	_ = s.Scan(nil, nil, func(key, value []byte) (bool, error) {
		out[string(key)] = string(slices.Sorted(slices.Values(value)))
		return true, nil
	})
	return out
}

func checkStored(t *testing.T, ops []plan.Op, state *opstate.MemState, input int, want map[row]int64) {
	stored, err := dataflow.StoredInput(ops, len(ops)-1, input)
	if err != nil {
		t.Fatal(err)
	}
	got := map[tuple]int64{}
	err = state.Scan(stored.Prefix, opstate.PrefixEnd(stored.Prefix), func(key, value []byte) (bool, error) {
		d, err := stored.Decode(key, value)
		if err != nil || slices.ContainsFunc(d.Weights, func(w int64) bool { return w <= 0 }) {
			t.Fatalf("input %d has a stored retraction, or the error %v", input, err)
		}
		addTuples(got, d)
		return true, nil
	})
	if err != nil || !maps.Equal(got, nestedLoops(&plan.MultiJoin{}, []map[row]int64{want})) {
		t.Fatalf("input %d has %d stored rows, want %d (%v)", input, len(got), len(want), err)
	}
}

// A second operator gets the same ticks in another order, and restarts before each. Replicas rely on both having the same entries.
func TestAgainstNestedLoops(t *testing.T) {
	const ticks = 10
	for seed := range uint64(30) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			j, ops := randomJoin(rng)
			var state, otherState opstate.MemState
			f, sum := flowtest.New(t, ops, operator.Env{Mode: dataflow.Live, State: &state}), map[tuple]int64{}
			inputs, large := make([]map[row]int64, len(ops)-1), rng.IntN(len(ops)-1)
			for tick := ids.Tick(1); tick <= ticks; tick++ {
				other := flowtest.New(t, ops, operator.Env{Mode: dataflow.Live, State: &otherState})
				for i := range inputs {
					most, part := 3, rng.Float64()*rng.Float64()
					if tick == 1 {
						inputs[i] = map[row]int64{}
					}
					if tick == ticks {
						most, part = 0, 1
					} else if i == large {
						most = 600
					}
					changes := randomChanges(rng, inputs[i], most, part)
					flowtest.Push(t, f, i, deltaOf(changes))
					slices.Reverse(changes)
					flowtest.Push(t, other, i, deltaOf(changes))
				}
				addTuples(sum, flowtest.EndTick(t, f, tick, 0))
				if want := nestedLoops(j, inputs); !maps.Equal(sum, want) {
					t.Fatalf("tick %d of %+v has %d rows, want %d", tick, j, len(sum), len(want))
				}
				if flowtest.EndTick(t, other, tick, 0); !maps.Equal(contents(&state), contents(&otherState)) {
					t.Fatalf("the state after tick %d depends on the order of the rows", tick)
				}
				checkStored(t, ops, &state, large, inputs[large])
			}
			if left := contents(&state); len(left) > 0 {
				t.Errorf("%d entries remain without rows", len(left))
			}
		})
	}
}

// With this many rows, some share their address, and the matches of one key fill several chunks.
func TestSharedAddresses(t *testing.T) {
	j := &plan.MultiJoin{Edges: []plan.JoinEdge{{ParentKeys: []int{0}, Keys: []int{0}}, {ParentKeys: []int{1}, Keys: []int{0}, Outer: true}}}
	scan := flowtest.ScanOp(schema)
	f := flowtest.New(t, []plan.Op{scan, scan, scan, {Kind: plan.OpMultiJoin, MultiJoin: j, Inputs: []int{0, 1, 2}, Schema: slices.Repeat(schema, 3)}}, operator.Env{Mode: dataflow.Live})
	var facts []change
	for n := range int64(40_000) {
		facts = append(facts, change{row{1 + n%2, 1, n + 1}, 1})
	}
	flowtest.Push(t, f, 0, deltaOf(facts))
	flowtest.EndTick(t, f, 1, 0)
	flowtest.Push(t, f, 1, deltaOf([]change{{row{1, 1, 1}, 1}}))
	if out := flowtest.EndTick(t, f, 2, 0); out.N != len(facts)/2 || slices.Max(out.Cols[0].Ints) != 1 || slices.Contains(out.Weights, 2) {
		t.Errorf("got %d rows, want each of the %d with the key once", out.N, len(facts)/2)
	}
}
