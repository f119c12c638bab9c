package isolation

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// spillingQueries each need several times the memory that TestSpilling allows.
var spillingQueries = map[string]string{
	"group":            "SELECT pad, count(*), min(price), avg(id) FROM ev GROUP BY pad",
	"count distinct":   "SELECT id % 500, count(DISTINCT pad), count(DISTINCT k) FILTER (WHERE id % 3 = 0) FROM ev GROUP BY 1",
	"all distinct":     "SELECT count(DISTINCT pad), count(*), sum(DISTINCT price) FILTER (WHERE id % 3 = 0), avg(DISTINCT k), max(pad) FILTER (WHERE k < 9) FROM ev",
	"large groups":     "SELECT k > 10, count(DISTINCT pad), count(k > 10), count(*) FILTER (WHERE k > 10) FROM ev GROUP BY 1",
	"distinct of join": "SELECT count(DISTINCT a.pad || b.pad), count(*) FROM ev a JOIN ev b ON a.k = b.id",
	"group of join":    "SELECT a.pad, string_agg(b.pad, ',' ORDER BY b.id) FROM ev a JOIN ev b ON a.k = b.id GROUP BY a.pad",
	"hop":              "SELECT pad, window_start, count(*) FROM HOP(ev, at, INTERVAL '1 minute', INTERVAL '2 minutes') GROUP BY pad, window_start, window_end",
	"session":          "SELECT k, window_start, window_end, max(pad) FROM SESSION(ev, at, INTERVAL '1 hour') GROUP BY k, window_start, window_end",
	"distinct":         "SELECT DISTINCT pad, price FROM ev",
	"numeric key":      "SELECT a.pad, b.pad FROM ev a JOIN ev b ON a.price = b.price * 1.000",
	"full join":        "SELECT a.pad, b.pad FROM ev a FULL JOIN ev b ON a.k = b.id + 10000",
	"skewed join":      "SELECT a.pad, b.pad FROM ev a LEFT JOIN ev b ON a.id = b.id / 20000",
	"cross join":       "SELECT count(*) FROM ev a, ev b WHERE b.id < 3 AND a.pad < b.pad",
	"not exists":       "SELECT pad FROM ev a WHERE NOT EXISTS (SELECT FROM ev b WHERE b.k = a.id AND b.pad > a.pad)",
	"not in":           "SELECT pad FROM ev WHERE k NOT IN (SELECT id * 2 FROM ev)",
	"not in null":      "SELECT pad FROM ev WHERE id NOT IN (SELECT k FROM ev) UNION ALL SELECT 'only this'",
	"scalar":           "SELECT pad FROM ev WHERE price > (SELECT avg(price) FROM ev)",
	"except":           "SELECT pad FROM ev EXCEPT SELECT pad FROM ev WHERE id % 3 = 0",
	"top-n":            "SELECT DISTINCT ON (k) k, pad FROM ev ORDER BY k, id DESC",
	"window":           "SELECT pad, sum(price) OVER (PARTITION BY id % 1000 ORDER BY id), lag(id) OVER (PARTITION BY k ORDER BY id) FROM ev",
	"one partition":    "SELECT pad, rank() OVER w, sum(price) OVER (w ROWS BETWEEN 9000 PRECEDING AND 5 FOLLOWING), total(id) OVER w, count(*) OVER () FROM ev WINDOW w AS (ORDER BY k)",
	"percentiles":      "SELECT percentile_cont(0.99) WITHIN GROUP (ORDER BY id), mode() WITHIN GROUP (ORDER BY pad), max_by(pad, id), total(id ORDER BY pad) FROM ev",
	"asof":             "SELECT a.pad, b.pad FROM ev a ASOF JOIN ev b ON a.id % 2 = b.k % 2 AND a.at > b.at ASOF JOIN ev c ON a.pad = c.pad AND a.at >= c.at",
	"pattern":          "SELECT * FROM ev MATCH_RECOGNIZE (PARTITION BY k ORDER BY at MEASURES b.pad AS second PATTERN (a b) DEFINE b AS b.pad > a.pad)",
	"few long lists":   "SELECT id % 12, percentile_disc(0.5) WITHIN GROUP (ORDER BY pad), min_by(pad, id) FROM ev GROUP BY 1",
	"large limit":      "SELECT pad FROM ev ORDER BY pad, id LIMIT 25000 OFFSET 10",
}

func sortedLines(rows [][]string) (lines []string) {
	for _, row := range rows {
		lines = append(lines, strings.Join(row, "|"))
	}
	slices.Sort(lines)
	return lines
}

// TestSpilling compares the results under a role's and a resource group's memory limit with those of a role that has enough memory.
func TestSpilling(t *testing.T) {
	t.Parallel()
	testSpilling(t, process.Start(t, spillingFlags...))
}

// TestSpillingOnAllNodes is TestSpilling on two nodes that spread even small queries.
func TestSpillingOnAllNodes(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	n := process.StartWithShortIntervals(t, spillingFlags...)
	process.StartWithShortIntervals(t, append([]string{"--name", "n2", "--join", n.Gossip}, spillingFlags...)...)
	n.AwaitInSync(2)
	testSpilling(t, n)
	if plan := process.At(t, as(n, "root")).SQL("%s", "EXPLAIN ANALYZE "+spillingQueries["full join"]); !strings.Contains(plan[0][0], "spread over 2 nodes") {
		t.Errorf("the plan is %s", plan)
	}
}

var spillingFlags = []string{"--partitions", "2", "--query-memory", "100MiB", "--query-memory-total", "100MiB"}

func testSpilling(t *testing.T, n *process.Node) {
	n.SQL("%s", `CREATE STREAM ev (id BIGINT, k BIGINT, price NUMERIC, pad TEXT, at TIMESTAMPTZ); GRANT SELECT ON ev TO PUBLIC;
		CREATE FUNCTION mix(s BIGINT, x BIGINT) RETURNS BIGINT RETURN (s * 31 + x) % 1000003;
		CREATE AGGREGATE total(BIGINT) (SFUNC = mix, STYPE = BIGINT, INITCOND = '0');
		INSERT INTO ev SELECT g, nullif(g % 20000, 7), g / 4.0, repeat(md5((g % 25000)::text), 2), TIMESTAMPTZ '2020-01-01' + g * INTERVAL '1 s'
		FROM generate_series(1, 30000) g`)
	createRoles(n)
	root, ann, bob := as(n, "root"), as(n, "ann"), as(n, "bob")
	process.At(t, root).SQL("ALTER ROLE ann SET query_memory = '1MB'")
	process.At(t, root).SQL("CREATE RESOURCE GROUP small WITH (memory_share = 1); ALTER ROLE bob SET resource_group = 'small'")
	process.At(t, root).AwaitRows("SELECT count(*) FROM ev", one("30000"))
	for name, query := range spillingQueries {
		t.Run(name, func(t *testing.T) {
			want := sortedLines(process.At(t, root).SQL("%s", query))
			for _, limited := range []string{ann, bob} {
				if got := sortedLines(process.At(t, limited).SQL("%s", query)); len(want) == 0 || !slices.Equal(got, want) {
					t.Errorf("%s: the %d rows differ from the %d that were computed in memory", limited, len(got), len(want))
				}
			}
		})
	}
	fails(t, ann, "SELECT id / 1000000, length(string_agg(pad, '')) FROM ev GROUP BY 1", "53200", "GROUP BY.*query_memory")
	fails(t, bob, "SELECT pad, length(string_agg(pad, '') OVER ()) FROM ev", "53200", "OVER.*memory_share")
	fails(t, ann, "SET statement_timeout = 300; SELECT count(*) FROM ev a, ev b WHERE a.pad < b.pad", "57014", "time")
	awaitRow(t, root, "SHOW USAGE", `^role\|ann\|ann\|default\|([^|]*\|){2}0\|`)
}
