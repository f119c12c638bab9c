package views

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/store"
)

// inGroups has a view's rows read from its groups.
func inGroups(v testView) testView {
	v.name += "_in_groups"
	v.plan.ReadGroups()
	if !store.NewCodec(v.plan).Grouped() {
		panic(v.name + " has rows of its own")
	}
	return v
}

// spans: SELECT window_end, window_start, k, count(*) FROM TUMBLE(s, ts, ...) GROUP BY k, window_start, window_end, of which the start is computed
func spans() testView {
	v := windows(false)
	v.name = "spans"
	last := &v.plan.Stages[1]
	out := record.Schema{stamp("window_end"), stamp("window_start"), text("k"), bigint("c")}
	columns := project(1, out, 1, 1, 0, 2)
	columns.Project.Exprs[1] = plan.Expr{Kind: plan.ExprCall, Type: record.TimestampTZ, Func: "sub", Args: []plan.Expr{columns.Project.Exprs[1],
		{Kind: plan.ExprConst, Type: record.IntervalT, Const: &record.Value{Type: record.IntervalT, Interval: record.Interval{Micros: testWindow}}}}}
	last.Ops[1].Aggregate.Expire = &plan.Expire{Col: 1} // groups that are the view's rows stay all the same
	last.Ops = append(last.Ops, columns)
	v.plan.Output, v.plan.Key = out, []int{2, 1, 0}
	naive := v.naive
	v.naive = func(m *model, k ids.Tick) map[string]int64 {
		out := map[string]int64{}
		for row, w := range naive(m, k) {
			f := strings.Split(row, "|")
			var end int64
			fmt.Sscan(f[1], &end)
			out[fmt.Sprintf("%d|%d|%s|%s", end, end-testWindow, f[0], f[2])] = w
		}
		return out
	}
	return v
}

// sharedSizes: SELECT c, count(*) FROM (SELECT k, count(*) AS c FROM s GROUP BY k) GROUP BY c: groups that come and go
func sharedSizes() testView {
	v := sizes()
	v.name = "shared_sizes"
	aggs := []plan.Agg{countStar}
	out := record.Schema{bigint("c"), bigint("keys")}
	v.plan.Stages[1].Exchange = &plan.Exchange{Key: []int{0}}
	in := plan.Op{Kind: plan.OpInput, Schema: v.plan.Output, Input: &plan.Input{Stage: 1}}
	count := aggregate(0, plan.AggSingle, out, []int{0}, aggs...)
	count.Aggregate.AppendOnly = false
	v.plan.Stages = append(v.plan.Stages, plan.Stage{Ops: []plan.Op{in, count}})
	v.plan.Output, v.plan.Key = out, []int{0}
	naive := v.naive
	v.naive = func(m *model, k ids.Tick) map[string]int64 {
		out := map[string]int64{}
		for size, n := range naive(m, k) {
			out[fmt.Sprintf("%s|%d", size, n)] = 1
		}
		return out
	}
	return v
}

// TestGroupedReads reads the rows that the state of an aggregate has: all of them, by the beginning of their keys and by whole keys, at several ticks.
func TestGroupedReads(t *testing.T) {
	c := newTestCluster(t, 2, 4, func(cfg *Config) { cfg.ReadBytes = 1 })
	rng := rand.New(rand.NewPCG(4, 4))
	v := inGroups(spans())
	m := c.createView(100, v, false)
	var ticks []ids.Tick
	for range 12 {
		c.fill(rng, 1, 20)
		ticks = append(ticks, c.tick)
	}
	found := 0
	for _, tick := range []ids.Tick{ticks[11], ticks[6], ticks[0]} {
		c.check(100, v, m, tick)
		all := v.naive(m, tick)
		for row := range all {
			f := strings.Split(row, "|")
			var end int64
			fmt.Sscan(f[0], &end)
			key := []record.Value{{Type: record.Text, Bytes: []byte(f[2]), Null: f[2] == "NULL"}, {Type: record.TimestampTZ, Int: end - testWindow}, {Type: record.TimestampTZ, Int: end}}
			for columns := 1; columns <= 3; columns++ {
				want := maps.Clone(all)
				maps.DeleteFunc(want, func(row string, _ int64) bool {
					g := strings.Split(row, "|")
					return g[2] != f[2] || columns > 2 && g[0] != f[0] // the key begins with its text and, behind that, has the window's end alone
				})
				read, points := map[string]int64{}, map[string]int64{}
				for p := range ids.PartitionID(4) {
					rt := c.primary(p).rt
					err := rt.Reader().Read(t.Context(), 100, p, tick, key[:columns], func(d *record.Delta) error { addRows(read, d); return nil })
					if err == nil && columns == 3 {
						scan := &plan.Scan{Keys: []plan.KeyRead{{Partition: uint32(p), Key: key}}}
						err = rt.Reader().ReadScan(t.Context(), 100, p, tick, scan, false, nil, func(d *record.Delta) error { addRows(points, d); return nil })
					}
					if err != nil {
						t.Fatal(err)
					}
				}
				if !maps.Equal(read, want) || columns == 3 && !maps.Equal(points, want) {
					t.Fatalf("%d columns of the key of %s at %d are\n  %s\nby whole keys\n  %s\nwant\n  %s", columns, row, tick, show(read), show(points), show(want))
				}
				found += len(read)
			}
		}
	}
	if found == 0 {
		t.Error("no row was looked for")
	}
}
