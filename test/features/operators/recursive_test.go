package operators

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/testsize"
)

var graph = newCatalog(`CREATE STREAM t_edges (a BIGINT, b BIGINT, w BIGINT); CREATE STREAM t_roots (n BIGINT); CREATE STREAM t_closed (n BIGINT);
	CREATE STREAM t_amounts (x NUMERIC)`)

// visit is a row of the recursive queries below: a node, and a cost or depth.
type visit struct{ n, c any }

// recursion is a recursive term in SQL and in Go. next returns what one iteration derives from the previous one.
type recursion struct {
	term string
	next func(previous []visit, edges []row, closed map[any]bool) []visit
}

// along derives a row from each pair of a visit and an edge that leaves it, unless the cost is negative.
func along(cost func(v visit, e row, closed map[any]bool) int) func([]visit, []row, map[any]bool) []visit {
	return func(previous []visit, edges []row, closed map[any]bool) (out []visit) {
		for _, v := range previous {
			for _, e := range edges {
				if c := cost(v, e, closed); e["a"] == v.n && c >= 0 {
					out = append(out, visit{e["b"], c})
				}
			}
		}
		return out
	}
}

func onlyIf(ok bool, cost int) int {
	if ok {
		return cost
	}
	return -1
}

var byDepth = along(func(v visit, _ row, _ map[any]bool) int { return onlyIf(v.c.(int) < 4, v.c.(int)+1) })

var recursions = []recursion{
	{"UNION SELECT b, c FROM r JOIN t_edges ON a = n", along(func(visit, row, map[any]bool) int { return 0 })},
	{"UNION SELECT DISTINCT b, (c + w) % 3 FROM t_edges, r WHERE a = n", along(func(v visit, e row, _ map[any]bool) int { return (v.c.(int) + e["w"].(int)) % 3 })},
	{"UNION SELECT b, c + w FROM r JOIN t_edges ON a = n WHERE c < 6", along(func(v visit, e row, _ map[any]bool) int { return onlyIf(v.c.(int) < 6, v.c.(int)+e["w"].(int)) })},
	{"UNION SELECT b, c FROM r JOIN t_edges ON a = r.n WHERE NOT EXISTS (SELECT FROM t_closed x WHERE x.n = r.n)",
		along(func(v visit, _ row, closed map[any]bool) int { return onlyIf(!closed[v.n], 0) })},
	{"UNION SELECT b, c FROM r JOIN t_edges ON a = n WHERE false", along(func(visit, row, map[any]bool) int { return -1 })},
	{"UNION ALL SELECT b, c + 1 FROM r JOIN t_edges ON a = n WHERE c < 4", byDepth},
	{"UNION ALL SELECT b, c FROM r JOIN t_edges ON a = n AND b > a AND b < a + 4",
		along(func(_ visit, e row, _ map[any]bool) int {
			d := e["b"].(int) - e["a"].(int)
			return onlyIf(d > 0 && d < 4, 0)
		})},
	{"UNION ALL (SELECT b, c + 1 FROM r JOIN t_edges ON a = n WHERE c < 4 ORDER BY b DESC LIMIT 1)", func(previous []visit, edges []row, _ map[any]bool) (best []visit) {
		for _, v := range byDepth(previous, edges, nil) {
			if best == nil || v.n.(int) > best[0].n.(int) {
				best = []visit{v}
			}
		}
		return best
	}},
}

func (r recursion) sql() string {
	return "WITH RECURSIVE r (n, c) AS (SELECT n, 0::bigint FROM t_roots " + r.term + ") SELECT * FROM r"
}

// model evaluates the recursion from scratch, as the SQL standard defines it.
func (r recursion) model(roots, edges, closedRows []row) bag {
	out, closed := bag{}, map[any]bool{}
	for _, c := range closedRows {
		closed[c["n"]] = true
	}
	var rows []visit
	for _, root := range roots {
		rows = append(rows, visit{root["n"], 0})
	}
	for len(rows) > 0 {
		var added []visit
		for _, v := range rows {
			if text := line(v.n, v.c); out[text] == 0 || strings.HasPrefix(r.term, "UNION ALL") {
				out.add(text, 1)
				added = append(added, v)
			}
		}
		rows = r.next(added, edges, closed)
	}
	return out
}

func TestRecursionAgainstModel(t *testing.T) {
	seeded(t, 400, func(rng *rand.Rand) {
		r, nodes := pick(rng, recursions...), pick(rng, 5, 12, 30)
		node := func() row { return row{"n": rng.IntN(nodes)} }
		edge := func() row { return row{"a": rng.IntN(nodes), "b": rng.IntN(nodes), "w": rng.IntN(4)} }
		view := graph.view(t, r.sql())
		var roots, edges, closed []row
		for range 25 {
			view.tick(t, input{
				"t_roots":  mutate(rng, &roots, len(roots)/3+pick(rng, 0, 0, 1), pick(rng, 0, 0, 1), node),
				"t_closed": mutate(rng, &closed, pick(rng, 0, 1), pick(rng, 0, 0, 1), node),
				"t_edges":  mutate(rng, &edges, max(len(edges)-2*nodes, pick(rng, 0, 1, 3)), pick(rng, 0, 1, 8), edge),
			})
			expect(t, r.term, view.rows, r.model(roots, edges, closed))
			if rng.IntN(4) == 0 {
				view.restart()
			}
		}
		expect(t, "ad hoc: "+r.term, graph.query(t, r.sql(), input{"t_roots": inserts(roots), "t_edges": inserts(edges), "t_closed": inserts(closed)}), view.rows)
		view.tick(t, input{"t_roots": mutate(rng, &roots, 999, 0, nil), "t_edges": mutate(rng, &edges, 999, 0, nil), "t_closed": mutate(rng, &closed, 999, 0, nil)})
		if _, _, entries := view.work(); len(view.rows) > 0 || entries > 2 {
			t.Fatalf("%s: %d rows and %d state entries remain of empty inputs", r.term, len(view.rows), entries)
		}
	})
}

// With UNION ALL, a cycle that appears in the tick in which its origin disappears must not keep itself alive.
func TestRecursionCycleWithoutOrigin(t *testing.T) {
	view := graph.view(t, recursion{term: "UNION ALL SELECT b, c FROM r JOIN t_edges ON a = n"}.sql())
	view.tick(t, input{"t_roots": inserts([]row{{"n": 1}}), "t_edges": inserts([]row{{"a": 1, "b": 2}})})
	view.tick(t, input{"t_roots": {{row{"n": 1}, -1}}, "t_edges": inserts([]row{{"a": 2, "b": 1}})})
	expect(t, "after the root is gone", view.rows, bag{})
}

func TestRecursionShowsADerivableForm(t *testing.T) {
	view := graph.view(t, "WITH RECURSIVE r (x) AS (SELECT x FROM t_amounts UNION SELECT x + 1 FROM r WHERE x < 2) SELECT * FROM r")
	view.tick(t, input{"t_amounts": inserts([]row{{"x": "1.00"}, {"x": "1.0"}})})
	expect(t, "both forms", view.rows, bagOf("1.0", "2.0"))
	view.tick(t, input{"t_amounts": {{row{"x": "1.0"}, -1}}})
	expect(t, "the remaining form", view.rows, bagOf("1.00", "2.00"))
}

func expectState(t *testing.T, what string, err error, state, message string) {
	t.Helper()
	var e *fault.Error
	if !errors.As(err, &e) || e.GetSQLState() != state || !strings.Contains(e.Error(), message) {
		t.Errorf("%s: got %v, want %s with %q", what, err, state, message)
	}
}

func TestRecursionLimits(t *testing.T) {
	testsize.Slow(t)
	in := input{"t_roots": inserts([]row{{"n": 1}}), "t_edges": inserts([]row{{"a": 1, "b": 1}, {"a": 1, "b": 1}})}
	for term, message := range map[string]string{
		"UNION SELECT n + 1, c FROM r":                       "did not finish after",
		"UNION ALL SELECT n, c FROM r":                       "did not finish after",
		"UNION ALL SELECT b, c FROM r JOIN t_edges ON a = n": "times in one iteration",
	} {
		expectState(t, term, graph.view(t, recursion{term: term}.sql()).tryTick(in, operator.NoWatermark), "54000", message)
	}
	for term, message := range map[string]string{
		"UNION ALL SELECT max(n), max(c) FROM r HAVING max(n) < 3":           "an aggregate",
		"UNION (SELECT n + 1, c FROM r ORDER BY n LIMIT 1)":                  "LIMIT",
		"UNION SELECT b, c FROM t_edges LEFT JOIN r ON a = n":                "nullable side",
		"UNION SELECT b, w FROM t_edges WHERE a IN (SELECT n FROM r)":        "in a subquery",
		"UNION (SELECT n, c FROM r EXCEPT SELECT a, b FROM t_edges)":         "a set operation",
		"UNION SELECT n + 1, c FROM r WHERE to_timestamp(n::float8) > now()": "now()",
	} {
		_, err := graph.tryView(recursion{term: term}.sql())
		expectState(t, term, err, "0A000", message)
	}
}

// shapes are graphs of n edges over which node 0 reaches nearly all nodes.
var shapes = map[string]func(rng *rand.Rand, i, n int) (a, b int){
	"tree":   func(_ *rand.Rand, i, _ int) (int, int) { return i / 4, i + 1 },
	"star":   func(_ *rand.Rand, i, _ int) (int, int) { return 0, i + 1 },
	"random": func(rng *rand.Rand, i, n int) (int, int) { return i / 5, rng.IntN(n / 5) },
	"grid": func(_ *rand.Rand, i, n int) (int, int) {
		return i / 4, (i/4 + n/4 + [4]int{1, -1, 100, -100}[i%4]) % (n / 4)
	},
}

// reachable returns the view of the nodes that node 0 reaches, and a function that removes a random edge and restores
// it in two ticks, and returns how many rows of the view that changed.
func reachable(t testing.TB, shape string, n int) (*engine, func() int) {
	rng, edges := rand.New(rand.NewPCG(1, 1)), make([]row, n)
	for i := range edges {
		a, b := shapes[shape](rng, i, n)
		edges[i] = row{"a": a, "b": b}
	}
	view := graph.view(t, recursions[0].sql())
	view.tick(t, input{"t_roots": inserts([]row{{"n": 0}}), "t_edges": inserts(edges)})
	if len(view.rows) < n/6 {
		t.Fatalf("%s: only %d nodes are reachable", shape, len(view.rows))
	}
	return view, func() (changed int) {
		e := pick(rng, edges...)
		for _, weight := range []int64{-1, 1} {
			changed += must(view.run(view.scans(input{"t_edges": {{e, weight}}}), operator.NoWatermark)).N
		}
		return changed
	}
}

// In the cyclic graphs, deleting all that an edge can reach and deriving it again would touch every row.
func TestRecursionWorkFollowsTheChange(t *testing.T) {
	const flips = 200
	for shape := range shapes {
		view, flip := reachable(t, shape, 100_000)
		before, _, _ := view.work()
		changed := 0
		for range flips {
			changed += flip()
		}
		after, _, _ := view.work()
		t.Logf("%s: %d changes of an edge changed %d rows with %d state accesses", shape, 2*flips, changed, after-before)
		if after-before > 100*(2*flips+changed) {
			t.Errorf("%s: more than 100 state accesses for each changed edge or row", shape)
		}
	}
}

// BenchmarkRecursion removes and restores one of -size edges, and of ten times as many.
func BenchmarkRecursion(b *testing.B) {
	for _, shape := range []string{"tree", "random", "grid"} {
		for _, n := range []int{*size, 10 * *size} {
			b.Run(fmt.Sprint(shape, "/edges=", n), func(b *testing.B) {
				view, flip := reachable(b, shape, n)
				before, _, _ := view.work()
				var cpu cpuTimer
				changed := 0
				for b.Loop() {
					cpu.time(func() { changed += flip() })
				}
				after, _, _ := view.work()
				b.ReportMetric(float64(cpu.total.Microseconds())/float64(2*b.N), "cpu-µs/change")
				b.ReportMetric(float64(changed)/float64(2*b.N), "rows/change")
				b.ReportMetric(float64(after-before)/float64(2*b.N), "accesses/change")
			})
		}
	}
}
