package operators

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/test/kit/systems"
)

var size = flag.Int("size", 100_000, "rows, edges or events of a benchmark")

var market = newCatalog(`CREATE STREAM t_trades (k BIGINT, ts BIGINT, v BIGINT, pad TEXT); CREATE STREAM t_quotes (k BIGINT, ts BIGINT, v BIGINT, pad TEXT)`)

// asOfCase is a random ASOF JOIN.
type asOfCase struct {
	op                    string
	outer, keyed          bool
	leftOnly, rightOnly   bool // ON has a condition on one side
	mixed, mirrored, wide bool // mixed: ON has a further condition on both sides
}

func newAsOfCase(rng *rand.Rand) asOfCase {
	chance := func(n int) bool { return rng.IntN(n) == 0 }
	return asOfCase{pick(rng, "<", "<=", ">", ">="), chance(2), !chance(4), chance(4), chance(4), chance(10), chance(2), chance(2)}
}

func (c asOfCase) sql() string {
	on := "t.ts " + c.op + " q.ts"
	if c.mirrored {
		on = "q.ts " + strings.NewReplacer("<", ">", ">", "<").Replace(c.op) + " t.ts"
	}
	add := func(is bool, condition string) {
		if is {
			on += " AND " + condition
		}
	}
	add(c.keyed, "q.k = t.k")
	add(c.leftOnly, "t.v <> 1")
	add(c.rightOnly, "q.v <> 2")
	add(c.mixed, "t.v <> q.v")
	kind, more := "", ""
	if c.outer {
		kind = "LEFT "
	}
	if c.wide { // few rows per leaf, so that the trees have several levels
		more = ", length(t.pad) AS tp, length(q.pad) AS qp"
	}
	return "SELECT t.k, t.ts, t.v, q.ts AS qts, q.v AS qv" + more + " FROM t_trades t ASOF " + kind + "JOIN t_quotes q ON " + on
}

func (c asOfCase) matches(t, q row) bool {
	if t["ts"] == nil || q["ts"] == nil || c.keyed && (t["k"] == nil || t["k"] != q["k"]) ||
		c.leftOnly && t["v"] == 1 || c.rightOnly && q["v"] == 2 || c.mixed && t["v"] == q["v"] {
		return false
	}
	d := t["ts"].(int) - q["ts"].(int)
	return d == 0 && len(c.op) == 2 || d > 0 && c.op[0] == '>' || d < 0 && c.op[0] == '<'
}

// model compares every pair of rows.
func (c asOfCase) model(trades, quotes []row) bag {
	out := bag{}
	for _, t := range trades {
		var best row
		distance := func(q row) int { d := t["ts"].(int) - q["ts"].(int); return max(d, -d) }
		for _, q := range quotes {
			if c.matches(t, q) && (best == nil || distance(q) < distance(best) || distance(q) == distance(best) && q["v"].(int) < best["v"].(int)) {
				best = q
			}
		}
		values := []any{t["k"], t["ts"], t["v"], best["ts"], best["v"]}
		if c.wide {
			if values = append(values, len(padding), nil); best != nil {
				values[6] = len(padding)
			}
		}
		if best != nil || c.outer {
			out.add(line(values...), 1)
		}
	}
	return out
}

var padding = strings.Repeat("x", 500)

func TestAsOfAgainstModel(t *testing.T) {
	seeded(t, 120, func(rng *rand.Rand) {
		c, times := newAsOfCase(rng), pick(rng, 5, 40, 1000)
		newRow := func() row {
			return row{"k": orNull(rng, 2), "ts": orNull(rng, times), "v": rng.IntN(4), "pad": padding}
		}
		view := market.view(t, c.sql())
		var trades, quotes []row
		for range 10 {
			view.tick(t, input{
				"t_trades": mutate(rng, &trades, pick(rng, 0, 1, 20), pick(rng, 0, 1, 40), newRow),
				"t_quotes": mutate(rng, &quotes, pick(rng, 0, 1, 20), pick(rng, 0, 1, 40), newRow),
			})
			expect(t, c.sql(), view.rows, c.model(trades, quotes))
			if rng.IntN(3) == 0 {
				view.restart()
			}
		}
		expect(t, "ad hoc: "+c.sql(), market.query(t, c.sql(), input{"t_trades": inserts(trades), "t_quotes": inserts(quotes)}), view.rows)
		view.tick(t, input{"t_trades": mutate(rng, &trades, len(trades), 0, nil), "t_quotes": mutate(rng, &quotes, len(quotes), 0, nil)})
		if _, _, entries := view.work(); len(view.rows) > 0 || entries > 0 && !c.mixed {
			t.Fatalf("%s: %d rows and %d state entries remain of empty inputs", c.sql(), len(view.rows), entries)
		}
	})
}

const tradesWithQuotes = "SELECT t.ts, q.v FROM t_trades t ASOF JOIN t_quotes q ON t.k = q.k AND t.ts >= q.ts"

// ticker returns ticks of 100 trades and 100 quotes of one symbol, with n of each in all.
func ticker(n int) (ticks []input) {
	for i := range n {
		if i%100 == 0 {
			ticks = append(ticks, input{})
		}
		in := ticks[len(ticks)-1]
		in["t_trades"] = append(in["t_trades"], change{row{"k": 1, "ts": 2*i + 1}, 1})
		in["t_quotes"] = append(in["t_quotes"], change{row{"k": 1, "ts": 2 * i, "v": i}, 1})
	}
	return ticks
}

func TestAsOfWorkIsLinear(t *testing.T) {
	work := func(n int) int {
		view := market.view(t, tradesWithQuotes)
		for _, in := range ticker(n) {
			view.tick(t, in)
		}
		if len(view.rows) != n {
			t.Fatalf("%d trades give %d rows", n, len(view.rows))
		}
		_, bytes, _ := view.work()
		return bytes
	}
	if small, large := work(10_000), work(100_000); large > 12*small {
		t.Errorf("10,000 rows read and write %d bytes of state, and 100,000 rows %d", small, large)
	}
}

// BenchmarkAsOf joins -size trades with as many quotes of one symbol, and ten times as many.
func BenchmarkAsOf(b *testing.B) {
	for _, n := range []int{*size, 10 * *size} {
		b.Run(fmt.Sprint("rows=", n), func(b *testing.B) {
			ticks := ticker(n)
			var cpu cpuTimer
			for b.Loop() {
				view := market.view(b, tradesWithQuotes)
				for _, in := range ticks {
					scans := view.scans(in)
					cpu.time(func() { must(view.run(scans, operator.NoWatermark)) })
				}
			}
			b.ReportMetric(float64(cpu.total)/float64(b.N*n), "cpu-ns/trade")
		})
	}
}

const duckDBScript = `
import duckdb, json, sys
out = []
for case in json.load(sys.stdin):
    db = duckdb.connect()
    for name in ("t_trades", "t_quotes"):
        db.execute(f"CREATE TABLE {name} (k BIGINT, ts BIGINT, v BIGINT)")
        db.executemany(f"INSERT INTO {name} VALUES (?, ?, ?)", [(r["k"], r["ts"], r["v"]) for r in case[name]])
    out.append(db.execute(case["sql"]).fetchall())
json.dump(out, sys.stdout)
`

// TestSystemAsOfAgainstDuckDB runs the same text in DuckDB. Quotes have distinct times, because DuckDB does not define
// which of several equal ones matches.
func TestSystemAsOfAgainstDuckDB(t *testing.T) {
	python := systems.Install(t, "lakereaders")["LAKE_PYTHON"]
	var cases []map[string]any
	var ours []bag
	seeded(t, 32, func(rng *rand.Rand) {
		c := newAsOfCase(rng)
		c.leftOnly, c.rightOnly, c.mixed, c.wide = false, false, false, false
		times := rng.Perm(100)
		trade := func() row { return row{"k": orNull(rng, 3), "ts": orNull(rng, 100), "v": rng.IntN(1000)} }
		quote := func() row {
			r := trade()
			if r["ts"] != nil {
				r["ts"], times = times[0], times[1:]
			}
			return r
		}
		view := market.view(t, c.sql())
		var trades, quotes []row
		for range 5 {
			view.tick(t, input{"t_trades": mutate(rng, &trades, 4, 12, trade), "t_quotes": mutate(rng, &quotes, 4, 12, quote)})
		}
		cases, ours = append(cases, map[string]any{"sql": c.sql(), "t_trades": trades, "t_quotes": quotes}), append(ours, view.rows)
	})
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), python, "-c", duckDBScript)
	cmd.Stdin, cmd.Stderr = strings.NewReader(string(must(json.Marshal(cases)))), &stderr
	out, err := cmd.Output()
	var theirs [][][]any
	if err != nil || json.Unmarshal(out, &theirs) != nil || len(theirs) != len(cases) {
		t.Fatalf("DuckDB: %v\n%s", err, &stderr)
	}
	for i, rows := range theirs {
		want := bag{}
		for _, r := range rows {
			want.add(line(r...), 1)
		}
		expect(t, cases[i]["sql"].(string), ours[i], want)
	}
}
