package replace

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// These tests change a view many times, and truncate its input before each change. The oracle keeps all records, each with the number of
// changes that preceded it, and computes the expected rows from scratch with ordinary SQL.

// grouping is one way to group the records.
type grouping struct {
	name, from, keys, options string
	// rows is the oracle's query for the records of kept, with the columns window_start and window_end if the grouping has them.
	rows string
}

const (
	tumbleRows = `SELECT *, date_bin('1 minute', at, TIMESTAMPTZ '2000-01-01Z') AS window_start,
		date_bin('1 minute', at, TIMESTAMPTZ '2000-01-01Z') + INTERVAL '1 minute' AS window_end FROM kept`
	hopRows = `SELECT kept.*, date_bin('30 seconds', at, TIMESTAMPTZ '2000-01-01Z') - back * INTERVAL '30 seconds' AS window_start,
		date_bin('30 seconds', at, TIMESTAMPTZ '2000-01-01Z') + (3 - back) * INTERVAL '30 seconds' AS window_end FROM kept, (VALUES (0), (1), (2)) b (back)`
	sessionRows = `SELECT *, min(at) OVER (PARTITION BY k, island) AS window_start, max(at) OVER (PARTITION BY k, island) + INTERVAL '20 seconds' AS window_end
		FROM (SELECT *, sum(begins) OVER (PARTITION BY k ORDER BY at) AS island FROM
			(SELECT *, CASE WHEN at - lag(at) OVER (PARTITION BY k ORDER BY at) < INTERVAL '20 seconds' THEN 0 ELSE 1 END AS begins FROM kept) b) i`
	windowKeys = "k, window_start, window_end"
	final      = "WITH (emit = 'final')"
)

var groupings = []grouping{
	{"keys", "{ev}", "k", "", "SELECT * FROM kept"},
	{"all", "{ev}", "", "", "SELECT * FROM kept"},
	{"ttl", "{ev}", "k", "WITH (state_ttl = '1 day')", "SELECT * FROM kept"},
	{"tumble", "TUMBLE({ev}, at, INTERVAL '1 minute')", windowKeys, "", tumbleRows},
	{"tumble_final", "TUMBLE({ev}, at, INTERVAL '1 minute')", windowKeys, final, tumbleRows},
	{"tumble_retained", "TUMBLE({ev}, at, INTERVAL '1 minute')", windowKeys, "WITH (retention = '1 day')", tumbleRows},
	{"hop", "HOP({ev}, at, INTERVAL '30 seconds', INTERVAL '90 seconds')", windowKeys, "", hopRows},
	{"hop_final", "HOP({ev}, at, INTERVAL '30 seconds', INTERVAL '90 seconds')", windowKeys, final, hopRows},
	{"session", "SESSION({ev}, at, INTERVAL '20 seconds')", windowKeys, "", sessionRows},
	{"session_final", "SESSION({ev}, at, INTERVAL '20 seconds')", windowKeys, final, sessionRows},
}

var addedAggregates = []string{
	"max(v)", "min(id)", "count(v)", "count(DISTINCT v)", "sum(id)", "bool_or(v > 40)", "percentile_disc(0.5) WITHIN GROUP (ORDER BY v)",
	"string_agg(v::text, ',' ORDER BY id)", "sum(DISTINCT v)", "count(DISTINCT id)",
}

type column struct {
	name, aggregate string
	since           int // it covers the records of this generation and later ones
}

// changingView is a view and the history of its definition.
type changingView struct {
	grouping
	t      *testing.T
	n      *process.Node
	oracle string
	random *rand.Rand

	stream, view string
	lastID       int
	filters      []int // by generation: the records whose v is a multiple of this are ignored
	factors      []int // by generation: the argument of the column total is v times this
	columns      []column
	offset       int  // added to the total in the column shifted
	having       int  // the least count of a group
	discards     bool // the last change has dropped a column, or closed windows
	unused       []string
}

func (v *changingView) windowed() bool { return v.keys == windowKeys }

// query returns the current query of the view, or with oracle one that gives its rows.
func (v *changingView) query(oracle bool) string {
	generation := len(v.filters) - 1
	from := strings.ReplaceAll(v.from, "{ev}", fmt.Sprintf("(SELECT * FROM %s WHERE coalesce(v, 1) %% %d <> 0)", v.stream, v.filters[generation])) + " e"
	total, having := fmt.Sprintf("sum(v * %d)", v.factors[generation]), fmt.Sprintf("count(*) >= %d", v.having)
	if oracle {
		from, total = "("+v.rows+") r", "sum(v * "+byGeneration(v.factors)+")"
		if v.options == final {
			having += fmt.Sprintf(" AND window_end <= (SELECT max(at) FROM %s_all) - INTERVAL '5 seconds'", v.stream)
		}
	}
	list := []string{"count(*) AS n", total + " AS total", fmt.Sprintf("%s + %d AS shifted", total, v.offset)}
	for _, c := range v.columns {
		e := c.aggregate
		if later := fmt.Sprintf(" FILTER (WHERE generation >= %d)", c.since); oracle && v.windowed() {
			e = fmt.Sprintf("CASE WHEN count(*)%s > 0 THEN %s%s END", later, e, later)
		} else if oracle {
			e += later
		}
		list = append(list, e+" AS "+c.name)
	}
	if v.keys != "" {
		list, from = slices.Insert(list, 0, v.keys), from+" GROUP BY "+v.keys
	}
	query := "SELECT " + strings.Join(list, ", ") + " FROM " + from
	if v.having > 0 || oracle {
		query += " HAVING " + having
	}
	if oracle {
		query = fmt.Sprintf("WITH kept AS (SELECT * FROM %s_all WHERE coalesce(v, 1) %% %s <> 0) %s", v.stream, byGeneration(v.filters), query)
	}
	return query
}

func byGeneration(values []int) string {
	text := "CASE generation"
	for i, value := range values {
		text += fmt.Sprintf(" WHEN %d THEN %d", i, value)
	}
	return text + " END"
}

func (v *changingView) queryAt(url, query string) [][]string {
	v.t.Helper()
	rows, err := process.Query(url, query)
	if err != nil {
		v.t.Fatalf("%s: %v", query, err)
	}
	return rows
}

func (v *changingView) ask(query string) [][]string { return v.queryAt(v.oracle, query) }

func (v *changingView) sql(format string, args ...any) [][]string {
	return v.queryAt(v.n.URL(), fmt.Sprintf(format, args...))
}

// appendRecords appends records in the order of their times, so that none is late.
func (v *changingView) appendRecords(count int) {
	var rows, numbered []string
	for range count {
		v.lastID += 1 + v.random.IntN(6)
		value := fmt.Sprint(v.random.IntN(50))
		if v.random.IntN(10) == 0 {
			value = "NULL"
		}
		row := fmt.Sprintf("(%d, nullif('k%d', 'k3'), %s, TIMESTAMPTZ '2026-01-01Z' + %[1]d * INTERVAL '1 second'", v.lastID, v.random.IntN(4), value)
		rows, numbered = append(rows, row+")"), append(numbered, fmt.Sprintf("%s, %d)", row, len(v.filters)-1))
	}
	v.sql("INSERT INTO %s VALUES %s", v.stream, strings.Join(rows, ", "))
	v.ask(fmt.Sprintf("INSERT INTO %s_all VALUES %s", v.stream, strings.Join(numbered, ", ")))
}

func (v *changingView) check(after string) {
	v.t.Helper()
	order := ""
	if v.keys != "" {
		order = " ORDER BY " + v.keys
	}
	want := fmt.Sprint(v.ask(v.query(true) + order))
	process.Eventually(v.t, func() error {
		if got := fmt.Sprint(v.sql("SELECT * FROM %s%s", v.view, order)); got != want {
			return fmt.Errorf("after %s\nthe view has %s\nwant         %s", after, got, want)
		}
		return nil
	})
}

// change draws a change of the definition, and returns its statement.
func (v *changingView) change() string {
	generation := len(v.filters)
	v.discards = false
	filter, factor := v.filters[generation-1], v.factors[generation-1]
	switch draw := v.random.IntN(8); {
	case draw < 3 && len(v.unused) > 0:
		v.addAggregate(generation)
	case draw == 3:
		filter++
	case draw == 4:
		factor++
	default:
		v.changeAboveGroups()
		options := v.options
		if v.discards {
			options = cmp.Or(strings.Replace(options, ")", ", allow_data_loss = true)", 1), allowLoss)
		}
		return fmt.Sprintf("CREATE OR REPLACE MATERIALIZED VIEW %s %s AS %s", v.view, options, v.query(false))
	}
	v.filters, v.factors = append(v.filters, filter), append(v.factors, factor)
	return fmt.Sprintf("ALTER MATERIALIZED VIEW %s CONTINUE AS %s", v.view, v.query(false))
}

func (v *changingView) addAggregate(generation int) {
	v.columns, v.unused = append(v.columns, column{fmt.Sprint("c", generation), v.unused[0], generation}), v.unused[1:]
}

func (v *changingView) changeAboveGroups() {
	v.offset++
	switch draw := v.random.IntN(4); {
	case draw == 0 && len(v.columns) > 0:
		v.columns, v.discards = v.columns[1:], true
	case draw == 1:
		slices.Reverse(v.columns)
	case draw == 2 && v.having == 0:
		v.having, v.discards = 2, v.windowed()
	case draw == 2 && !v.windowed(): // closed windows cannot come back
		v.having = v.random.IntN(30)
	}
}

// newChangingView creates a view and its stream, with some records.
func newChangingView(t *testing.T, n *process.Node, oracle string, g grouping, name string, random *rand.Rand) *changingView {
	v := &changingView{
		grouping: g, t: t, n: n, oracle: oracle, random: random, stream: "ev_" + name, view: "v_" + name,
		filters: []int{7}, factors: []int{2}, unused: slices.Clone(addedAggregates),
	}
	v.random.Shuffle(len(v.unused), func(a, b int) { v.unused[a], v.unused[b] = v.unused[b], v.unused[a] })
	v.sql(`CREATE STREAM %s (id BIGINT, k TEXT, v BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '5 seconds') WITH (partitions = 1);
		CREATE MATERIALIZED VIEW %s %s AS %s`, v.stream, v.view, strings.Replace(cmp.Or(strings.Replace(v.options, ")", ", )", 1), "WITH ()"), ")", "partitions = 1)", 1), v.query(false))
	v.ask(fmt.Sprintf("CREATE TABLE %s_all (id BIGINT PRIMARY KEY, k TEXT, v BIGINT, at TIMESTAMPTZ, generation INT)", v.stream))
	v.appendRecords(60)
	v.check("its creation")
	return v
}

func (v *changingView) run(changes int) {
	v.sql("TRUNCATE %s", v.stream)
	for i := range changes {
		statement := v.change()
		if plan := fmt.Sprint(v.sql("EXPLAIN %s", statement)); strings.Contains(plan, "lost: nothing") == v.discards || strings.Contains(plan, "reads:") {
			v.t.Fatalf("EXPLAIN %s\n%s", statement, plan)
		}
		v.sql("%s; ALTER MATERIALIZED VIEW %s WAIT FOR REPLACEMENT", statement, v.view)
		v.check(statement)
		v.appendRecords(1 + v.random.IntN(40))
		v.check(statement + ", and more records")
		if i%3 == 2 {
			v.sql("TRUNCATE %s", v.stream)
		}
		if i == changes/2 {
			v.sql("ALTER STREAM %s RENAME v TO other; ALTER STREAM %[1]s RENAME other TO v; ALTER MATERIALIZED VIEW %s SET (partitions = 3)", v.stream, v.view)
			v.check("a rename and a widening")
		}
	}
}

func generatedChanges(t *testing.T, n *process.Node, oracle string, seeds, changes int) {
	for seed := range uint64(seeds) {
		for i, g := range groupings {
			name := fmt.Sprintf("%s_%d", g.name, seed)
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				newChangingView(t, n, oracle, g, name, rand.New(rand.NewPCG(seed, uint64(i)))).run(changes)
			})
		}
	}
}

// TestGeneratedChanges uses ad hoc queries over tables as the oracle.
func TestGeneratedChanges(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "3")
	generatedChanges(t, n, n.URL(), 1, testsize.Pick(3, 8))
}

func TestSystemGeneratedChanges(t *testing.T) {
	oracle := systems.Start(t, "postgresql", "SETTINGS=-c fsync=off -c timezone=UTC").Get("POSTGRESQL_URL")
	generatedChanges(t, process.StartWithShortIntervals(t, "--partitions", "3"), oracle, 2, 14)
}
