package pruning

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// scanCounts is what EXPLAIN ANALYZE reports for a query's scans of streams.
type scanCounts struct{ partitions, blocks, skipped, records int }

var scanText = regexp.MustCompile(`partitions: (\d+) read, \d+ skipped; blocks: (\d+) read, (\d+) skipped[^;]*; (\d+) records`)

func explain(t testing.TB, node *process.Node, setup, query string) (c scanCounts) {
	t.Helper()
	text := fmt.Sprint(node.SQL("%sEXPLAIN ANALYZE %s", setup, query))
	scans := scanText.FindAllStringSubmatch(text, -1)
	if scans == nil && !strings.Contains(text, "always false") {
		t.Fatalf("EXPLAIN ANALYZE %s reports no scan: %s", query, text)
	}
	for _, m := range scans {
		for i, sum := range []*int{&c.partitions, &c.blocks, &c.skipped, &c.records} {
			n, _ := strconv.Atoi(m[i+1])
			*sum += n
		}
	}
	return c
}

// pair is a query, and an equivalent one in which nothing is recognizable as a bound.
type pair struct{ setup, pruned, unpruned string }

// queries generates pairs, with constants from rows that exist.
type queries struct {
	rng  *rand.Rand
	rows [][]string // in the order of boundedColumns
}

var boundedColumns = []string{"_offset", "_tick", "_time", "_timestamp", "at", "_partition", "k", "_key"}

func (q *queries) constant(col int, row []string) string {
	if row[col] == process.Null {
		return "NULL"
	}
	return "'" + row[col] + "'"
}

// comparison returns a condition on one column. Half of the time it is true of the given row, so that conjunctions have results.
func (q *queries) comparison(row []string) string {
	if q.rng.IntN(2) == 0 {
		row = q.rows[q.rng.IntN(len(q.rows))]
	}
	col := q.rng.IntN(len(boundedColumns))
	name, a, b := boundedColumns[col], q.constant(col, row), q.constant(col, q.rows[q.rng.IntN(len(q.rows))])
	op := []string{"=", "<", "<=", ">", ">="}[q.rng.IntN(5)]
	isTime := col >= 2 && col <= 4
	switch x := q.rng.IntN(10); {
	case x == 0:
		return fmt.Sprintf("%s IN (%s, %s)", name, a, b)
	case x == 1:
		return fmt.Sprintf("%s %s %s", a, op, name)
	case x == 2:
		return fmt.Sprintf("%s BETWEEN SYMMETRIC %s AND %s", name, a, b)
	case x == 3 && name == "at":
		return "at IS NULL"
	case x == 4 && isTime:
		return fmt.Sprintf("%s BETWEEN %s AND %[2]s::timestamptz + INTERVAL '20 minutes'", name, a)
	case x == 5 && isTime:
		return fmt.Sprintf("%s::timestamp %s %s::timestamptz::timestamp", name, op, a)
	case x >= 8 || col >= 6:
		op = "="
	}
	return fmt.Sprintf("%s %s %s", name, op, a)
}

func (q *queries) condition() string {
	row := q.rows[q.rng.IntN(len(q.rows))]
	format := []string{"%s%.0s%.0s", "%s%.0s%.0s", "%s AND %s%.0s", "%s AND %s AND %s", "(%s OR %s)%.0s", "%s AND (%s OR %s)", "NOT (%s) AND %s%.0s"}[q.rng.IntN(7)]
	return fmt.Sprintf(format, q.comparison(row), q.comparison(row), q.comparison(row))
}

// opaque hides a condition from pruning.
func opaque(condition string) string { return "(CASE WHEN " + condition + " THEN 1 ELSE 0 END) = 1" }

func (q *queries) next() pair {
	from := []string{"events", "events", "second", "(SELECT *, tick AS _tick FROM plain_view) AS v"}[q.rng.IntN(4)]
	p := pair{setup: []string{"", "", "SET TIME ZONE 'Europe/Berlin'; ", "SET TIME ZONE 'Pacific/Honolulu'; "}[q.rng.IntN(4)]}
	where := q.condition()
	switch x := q.rng.IntN(10); {
	case x < 3:
		if q.rng.IntN(2) == 0 {
			where = "n % 7 = 0"
		}
		col := q.rng.IntN(5)
		same := boundedColumns[col] + []string{" + 0", " + INTERVAL '0 seconds'"}[min(col/2, 1)]
		order := []string{"DESC", "DESC", "ASC", "DESC NULLS LAST", "ASC NULLS FIRST"}[q.rng.IntN(5)]
		query := fmt.Sprintf("SELECT n FROM %s WHERE %%s ORDER BY %%s %s, n LIMIT %d OFFSET %d", from, order, 1+q.rng.IntN(60), q.rng.IntN(2)*q.rng.IntN(2000))
		p.pruned, p.unpruned = fmt.Sprintf(query, where, boundedColumns[col]), fmt.Sprintf(query, opaque(where), same)
		return p
	case x < 5: // whether a row is late depends on the rows before it, including those that are skipped
		at := q.constant(4, q.rows[q.rng.IntN(len(q.rows))])
		where = fmt.Sprintf("%s BETWEEN %s AND %[2]s::timestamptz + INTERVAL '1 hour'", []string{"at", "window_start", "window_end"}[q.rng.IntN(3)], at)
		from = "TUMBLE(events, at, INTERVAL '10 minutes')"
	}
	query := "SELECT count(*), sum(n), sum(n * n) AS squares FROM " + from + " WHERE "
	p.pruned, p.unpruned = query+where, query+opaque(where)
	return p
}

// TestPrunedEqualsUnpruned compares queries with equivalent ones that read everything, while the log grows and changes.
func TestPrunedEqualsUnpruned(t *testing.T) {
	t.Parallel()
	ctx, rng := t.Context(), rand.New(rand.NewPCG(systems.Seed(t), 1))
	node := process.Start(t, "--partitions", "3")
	const columns = "n BIGINT, k TEXT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '5 seconds'"
	node.SQL("CREATE STREAM events (%s) WITH (key = 'k', partitions = %d)", columns, eventPartitions)
	node.SQL("CREATE STREAM second (%s, extra BIGINT) WITH (topic = 'events')", columns)
	node.SQL("CREATE VIEW plain_view AS SELECT n, %s FROM events WHERE n %% 11 > 0", strings.Replace(strings.Join(boundedColumns, ", "), "_tick", "_tick AS tick", 1))
	h := newHistory(t, node, rng)
	changes := []func(){
		func() {},
		func() { node.SQL("ALTER STREAM events ADD COLUMN extra BIGINT") },
		func() { h.trim(ctx) },
		func() { node.SQL("ALTER STREAM events DROP COLUMN extra"); node.Restart() },
	}
	var total scanCounts
	for round := range systems.Steps(t, len(changes)) {
		changes[round%len(changes)]()
		for range 25 {
			h.step(ctx)
		}
		// A transaction's markers follow its end, so each pair reads at one tick.
		compare := func(p pair) {
			t.Helper()
			rows := node.SQL("%sSELECT (SELECT array_agg(a::text) FROM (%s) AS a), (SELECT array_agg(b::text) FROM (%s) AS b)", p.setup, p.pruned, p.unpruned)
			got, want := strings.Split(strings.Trim(rows[0][0], "{}"), ","), strings.Split(strings.Trim(rows[0][1], "{}"), ",")
			slices.Sort(got)
			if slices.Sort(want); !slices.Equal(got, want) {
				t.Fatalf("round %d: %s%s\n got %v\nwant %v", round, p.setup, p.pruned, got, want)
			}
		}
		q := &queries{rng, node.SQL("SELECT %s FROM events WHERE n %% 97 = 0 OR at IS NULL ORDER BY n", strings.Join(boundedColumns, ", "))}
		for i := range testsize.Pick(15, 40) {
			p := q.next()
			compare(p)
			c := explain(t, node, p.setup, p.pruned)
			total.blocks, total.skipped = total.blocks+c.blocks, total.skipped+c.skipped
			if i%10 > 0 {
				continue
			}
			for _, from := range []string{"events", "second"} {
				compare(pair{"", "SELECT count(*) FROM " + from, "SELECT count(n) FROM " + from})
				compare(pair{"", "SELECT count(1) FROM " + from, "SELECT count(n) FROM " + from})
			}
			if c := explain(t, node, p.setup, p.unpruned); c.skipped > c.blocks/3 { // aborted records and markers are never read
				t.Fatalf("%s is pruned too: %+v", p.unpruned, c)
			}
		}
	}
	if total.skipped < total.blocks/2 {
		t.Errorf("the queries read %d blocks and skipped only %d", total.blocks, total.skipped)
	}
}

// TestReadsOnlyWhatIsNeeded checks how many records each kind of query reads.
func TestReadsOnlyWhatIsNeeded(t *testing.T) {
	t.Parallel()
	const steps, each = 100, 2000
	node := process.Start(t, "--partitions", "4")
	node.SQL("CREATE STREAM s (n BIGINT, k BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at) WITH (key = 'k')")
	node.SQL("CREATE STREAM lanes (n BIGINT, k BIGINT) WITH (key = 'k', partitions = 6)")
	node.SQL("CREATE VIEW v AS SELECT n, at AS happened, _time AS arrived FROM s")
	for i := range steps {
		node.SQL("INSERT INTO s SELECT i, i %% 1000, TIMESTAMPTZ '2024-01-01' + i * INTERVAL '1 second' FROM generate_series(%d, %d) AS g (i)", i*each, (i+1)*each-1)
	}
	for i := range steps / 2 {
		node.SQL("INSERT INTO lanes SELECT i, i %% 1000 FROM generate_series(%d, %d) AS g (i)", 2*i*each, 2*(i+1)*each-1)
	}
	for _, query := range []string{"SELECT count(*) FROM s", "SELECT count(1) FROM s", "SELECT count(*) FROM lanes"} {
		process.Eventually(t, func() error {
			if c := explain(t, node, "", query); c.records > 0 {
				return fmt.Errorf("%s reads %+v", query, c)
			}
			return nil
		})
		if got := node.SQL("%s", query)[0][0]; got != fmt.Sprint(steps*each) {
			t.Errorf("%s is %s", query, got)
		}
	}
	last := node.SQL("SELECT _time, _tick, _timestamp FROM s WHERE n = %d", (steps-1)*each)[0]
	const hour = "BETWEEN '2024-01-02 00:00' AND '2024-01-02 00:30'"
	for _, query := range []string{
		"SELECT * FROM s WHERE at " + hour,
		"SELECT * FROM v WHERE happened " + hour,
		"SELECT window_start, count(*) FROM TUMBLE(s, at, INTERVAL '1 minute') WHERE window_start " + hour + " GROUP BY window_start, window_end",
		"SELECT * FROM s WHERE _time >= '" + last[0] + "'",
		"SELECT * FROM v WHERE arrived > now() - INTERVAL '1 millisecond'",
		"SELECT * FROM s WHERE _tick > " + last[1],
		"SELECT * FROM s WHERE _timestamp >= '" + last[2] + "'",
		"SELECT * FROM s WHERE _offset BETWEEN 20000 AND 20100",
		"SELECT * FROM s ORDER BY _time DESC LIMIT 10",
		"SELECT * FROM v ORDER BY happened DESC LIMIT 10",
		"SELECT * FROM lanes ORDER BY _offset DESC LIMIT 10",
		"SELECT * FROM dead_letters('s')",
	} {
		if c := explain(t, node, "", query); c.records > steps*each/10 {
			t.Errorf("%s reads %+v", query, c)
		}
	}
	for _, where := range []string{"s WHERE k = 7", "s WHERE _key = '7'", "s WHERE _partition = 2", "lanes WHERE k = 7"} {
		if c := explain(t, node, "", "SELECT * FROM "+where); c.partitions != 1 {
			t.Errorf("%s reads %+v", where, c)
		}
	}

	conn := process.Pgx(t, node.URL())
	rows, _ := conn.Query(t.Context(), "EXPLAIN ANALYZE SELECT * FROM s WHERE _offset >= $1 AND at < $2", 5000, "2024-01-01 00:00:01Z")
	lines, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil || !strings.Contains(fmt.Sprint(lines), "partitions: 0 read, 4 skipped") {
		t.Errorf("with parameters: %v, %v", lines, err)
	}
}
