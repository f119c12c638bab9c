package joins

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

const split = "aggregate (dedup)"

// click is a row of the relation clicks. A visitor of 0 is NULL.
type click struct{ id, page, visitor, ms, minute int }

// clicks writes rows, of which nine in ten belong to page 7, and remembers them.
type clicks struct {
	t    *testing.T
	n    *process.Node
	rows []click
	next int
}

func newClicks(t *testing.T, n *process.Node, kind string) *clicks {
	last := map[string]string{"STREAM": "WATERMARK FOR at AS at - INTERVAL '1 minute'", "TABLE": "PRIMARY KEY (id)"}[kind]
	n.SQL("CREATE %s clicks (id BIGINT, page BIGINT, visitor BIGINT, name TEXT, ms BIGINT, at TIMESTAMPTZ, %s)", kind, last)
	return &clicks{t: t, n: n, next: 1}
}

// add writes rows in one minute. Some of their visitors have been there before.
func (c *clicks) add(count, minute int) {
	var values []string
	for range count {
		r := click{c.next, 7, c.next*7919%9001*37 - 50_000, c.next * 31 % 500, minute}
		if c.next++; r.id%10 == 0 {
			r.page = r.id / 10 % 20
		}
		visitor := fmt.Sprintf("%d, 'v%[1]d'", r.visitor)
		if r.id%53 == 0 {
			r.visitor, visitor = 0, "NULL, NULL"
		}
		c.rows = append(c.rows, r)
		values = append(values, fmt.Sprintf("(%d, %d, %s, %d, '2026-01-01 %02d:%02d:00Z')", r.id, r.page, visitor, r.ms, minute/60, minute%60))
	}
	c.n.SQL("INSERT INTO clicks VALUES " + strings.Join(values, ", "))
}

// measure is an aggregate, with its evaluation over the rows of a group.
type measure struct {
	sql string
	of  func([]click) int
}

// distinctValues returns the values other than 0.
func distinctValues(rows []click, value func(click) int) []int {
	set := map[int]bool{}
	for _, r := range rows {
		set[value(r)] = true
	}
	delete(set, 0)
	return slices.Collect(maps.Keys(set))
}

func countOf(value func(click) int) func([]click) int {
	return func(rows []click) int { return len(distinctValues(rows, value)) }
}

func total(values []int) (sum int) {
	for _, v := range values {
		sum += v
	}
	return sum
}

func msOf(rows []click) (ms []int) {
	for _, r := range rows {
		ms = append(ms, r.ms)
	}
	return slices.Sorted(slices.Values(ms))
}

var (
	visitors = measure{"count(DISTINCT visitor) AS visitors", countOf(func(r click) int { return r.visitor })}
	names    = measure{"count(DISTINCT name) AS names", visitors.of}
	slow     = measure{"count(DISTINCT visitor) FILTER (WHERE ms >= 400) AS slow", countOf(func(r click) int { return r.visitor * (r.ms / 400) })}
	msSum    = measure{"coalesce(sum(DISTINCT ms), 0) AS ms_sum", func(rows []click) int { return total(distinctValues(rows, func(r click) int { return r.ms })) }}
	idCount  = measure{"count(DISTINCT id) AS ids", func(rows []click) int { return len(rows) }}
	hits     = measure{"count(*) AS hits", idCount.of}
	spent    = measure{"coalesce(sum(ms), 0) AS spent", func(rows []click) int { return total(msOf(rows)) }}
	longest  = measure{"max(ms) AS longest", func(rows []click) int { return slices.Max(msOf(rows)) }}
	median   = measure{"percentile_disc(0.5) WITHIN GROUP (ORDER BY ms) AS median", func(rows []click) int { return msOf(rows)[(len(rows)-1)/2] }}
)

// from restricts a measure to the rows that are written from now on.
func (c *clicks) from(m measure) measure {
	first := c.next
	return measure{m.sql, func(rows []click) int {
		return m.of(slices.DeleteFunc(slices.Clone(rows), func(r click) bool { return r.id < first }))
	}}
}

func selectList(measures []measure) string {
	var list []string
	for _, m := range measures {
		list = append(list, m.sql)
	}
	return strings.Join(list, ", ")
}

func byPage(measures ...measure) string {
	return "SELECT page, " + selectList(measures) + " FROM clicks GROUP BY page"
}

// expectGroups waits until a query returns the key and the measures of each group, in the order of the keys.
func (c *clicks) expectGroups(query string, key func(click) int, measures ...measure) {
	c.t.Helper()
	groups := map[int][]click{}
	for _, r := range c.rows {
		groups[key(r)] = append(groups[key(r)], r)
	}
	var want [][]string
	for _, k := range slices.Sorted(maps.Keys(groups)) {
		row := []string{strconv.Itoa(k)}
		for _, m := range measures {
			row = append(row, strconv.Itoa(m.of(groups[k])))
		}
		want = append(want, row)
	}
	c.n.Await(query, fmt.Sprint(want))
}

func (c *clicks) expectPages(view string, measures ...measure) {
	c.t.Helper()
	c.expectGroups("SELECT * FROM "+view+" ORDER BY page::text::bigint", func(r click) int { return r.page }, measures...)
}

// change runs a statement that must lose nothing and keep the view split.
func (c *clicks) change(statement string, explained ...string) {
	c.t.Helper()
	expectPlan(c.t, c.n, statement, append(explained, "!lost: the results")...)
	replace(c.t, c.n, statement)
	expectPlan(c.t, c.n, "v", split)
}

func TestHotKeyOnThreeNodes(t *testing.T) {
	nodes := process.StartCluster(t, 3, "--partitions", "6")
	c, all := newClicks(t, nodes[0], "STREAM"), []measure{visitors, slow, names, msSum, hits, spent, longest, median}
	c.n.SQL("CREATE MATERIALIZED VIEW whole AS SELECT " + selectList(all) + " FROM clicks")
	expectPlan(t, c.n, "whole", split)
	c.add(4000, 0)
	c.n.SQL("CREATE MATERIALIZED VIEW v AS " + byPage(all...))
	expectPlan(t, c.n, "v", split, "!advice")
	expectPlan(t, c.n, "CREATE MATERIALIZED VIEW even AS SELECT ms, count(DISTINCT visitor) FROM clicks GROUP BY ms", "!"+split)
	for round := range 3 {
		c.add(2500, 0)
		c.expectPages("v", all...)
		c.expectGroups("SELECT 0, * FROM whole", func(click) int { return 0 }, all...)
		if round == 0 {
			nodes[2].Kill()
			nodes[2].Restart()
			c.n.AwaitInSync(3)
		}
	}
}

func TestHotKeyOfATable(t *testing.T) {
	t.Parallel()
	c, all := newClicks(t, process.Start(t, "--partitions", "4"), "TABLE"), []measure{visitors, slow, names, msSum, hits, spent}
	c.add(12_000, 0)
	c.n.SQL("CREATE MATERIALIZED VIEW v AS " + byPage(all...))
	expectPlan(t, c.n, "v", split)
	c.expectPages("v", all...)

	c.n.SQL("DELETE FROM clicks WHERE id % 3 = 0 OR page = 4; UPDATE clicks SET page = 8, ms = ms / 2 WHERE id % 5 = 1")
	c.rows = slices.DeleteFunc(c.rows, func(r click) bool { return r.id%3 == 0 || r.page == 4 })
	for i, r := range c.rows {
		if r.id%5 == 1 {
			c.rows[i].page, c.rows[i].ms = 8, r.ms/2
		}
	}
	c.expectPages("v", all...)

	all = append(all, idCount)
	c.change("CREATE OR REPLACE MATERIALIZED VIEW v AS "+byPage(all...), "kept: grouping")
	c.n.SQL("DELETE FROM clicks WHERE id > 40")
	c.rows = slices.DeleteFunc(c.rows, func(r click) bool { return r.id > 40 })
	c.add(100, 0)
	c.expectPages("v", all...)
}

func TestAdviceAfterAKeyHasBecomeHot(t *testing.T) {
	t.Parallel()
	c := newClicks(t, process.Start(t, "--partitions", "4"), "STREAM")
	c.n.SQL("CREATE MATERIALIZED VIEW v AS " + byPage(visitors))
	expectPlan(t, c.n, "v", "!"+split, "!advice")
	c.add(4000, 0)
	expectPlan(t, c.n, "v", "!"+split, "advice")
	expectPlan(t, c.n, "CREATE OR REPLACE MATERIALIZED VIEW v AS "+byPage(visitors, hits), "!"+split, "kept: grouping", "!reads")
	replace(t, c.n, "ALTER MATERIALIZED VIEW v REBUILD")
	expectPlan(t, c.n, "v", split, "!advice")
	c.expectPages("v", visitors)
}

// Each step is followed by rows that repeat earlier values, which would be counted twice if the stored values were lost or misplaced.
func TestChangesOfASplitView(t *testing.T) {
	t.Parallel()
	const orReplace, alter = "CREATE OR REPLACE MATERIALIZED VIEW v WITH (partitions = 4, allow_data_loss = true) AS ", "ALTER MATERIALIZED VIEW v "
	c := newClicks(t, process.Start(t, "--partitions", "4"), "STREAM")
	c.add(9000, 0)
	c.n.SQL("CREATE MATERIALIZED VIEW v WITH (partitions = 2) AS " + byPage(visitors, slow, names, spent))
	expectPlan(t, c.n, "v", split)
	check := func(measures ...measure) {
		t.Helper()
		c.add(600, 0)
		c.expectPages("v", measures...)
		c.n.SQL("TRUNCATE clicks")
	}
	check(visitors, slow, names, spent)
	c.n.SQL(alter + "SET (partitions = 4)")
	check(visitors, slow, names, spent)

	c.change(orReplace+byPage(hits, names, visitors, slow, spent), "!reads")
	check(hits, names, visitors, slow, spent)

	laterSum, laterSpent := c.from(msSum), c.from(measure{"sum(ms + 0) AS again", spent.of})
	c.add(600, 0)
	c.change(orReplace+byPage(laterSum, visitors, slow, laterSpent, names), `valid only in part: column "ms_sum"`)
	check(laterSum, visitors, slow, laterSpent, names)

	c.add(600, 0)
	laterIDs := c.from(idCount)
	c.change(alter+"CONTINUE AS "+byPage(laterIDs, names, laterSum, visitors, slow)+" WITH (allow_data_loss = true)", `column "ids" (later input)`)
	check(laterIDs, names, laterSum, visitors, slow)

	for statement, refusal := range map[string]string{
		alter + "CONTINUE AS SELECT page, count(visitor) AS visitors FROM clicks GROUP BY page": "0A000",
		alter + "RECOMPUTE WHERE page = 7":                   "55000",
		"ALTER STREAM clicks ALTER COLUMN ms TYPE NUMERIC":   "2BP01",
		"ALTER STREAM clicks ALTER COLUMN visitor TYPE TEXT": "2BP01",
	} {
		if _, err := c.n.Try(statement); err == nil || !strings.Contains(err.Error(), refusal) {
			t.Errorf("%s ended with %v", statement, err)
		}
	}
	c.n.SQL("ALTER STREAM clicks ALTER COLUMN page TYPE NUMERIC")
	expectPlan(t, c.n, "v", split)
	c.n.Kill()
	c.n.Restart()
	check(laterIDs, names, laterSum, visitors, slow)
}

func TestGroupingGainsAndLosesItsSplit(t *testing.T) {
	t.Parallel()
	const orReplace = "CREATE OR REPLACE MATERIALIZED VIEW v WITH (allow_data_loss = true) AS "
	c := newClicks(t, process.Start(t, "--partitions", "4"), "STREAM")
	c.n.SQL(orReplace + byPage(hits, longest))
	c.add(600, 0)
	c.expectPages("v", hits, longest)
	c.n.SQL("TRUNCATE clicks")
	later := c.from(visitors)
	c.add(9000, 0)
	c.change(orReplace + byPage(hits, later, longest))
	c.add(600, 0)
	c.expectPages("v", hits, later, longest)

	// A condition on the key removes groups and their values.
	c.n.SQL("TRUNCATE clicks")
	c.change(orReplace + byPage(hits, later, longest) + " HAVING page >= 7")
	c.add(600, 0)
	c.rows = slices.DeleteFunc(c.rows, func(r click) bool { return r.page < 7 })
	c.expectPages("v", hits, later, longest)

	replace(t, c.n, orReplace+byPage(hits, longest)+" HAVING page >= 7")
	expectPlan(t, c.n, "v", "!"+split)
	c.expectPages("v", hits, longest)
}

func TestRecomputationOfASplitView(t *testing.T) {
	t.Parallel()
	c, all := newClicks(t, process.Start(t, "--partitions", "4"), "STREAM"), []measure{visitors, names, hits}
	c.add(9000, 0)
	c.n.SQL("CREATE MATERIALIZED VIEW v AS " + byPage(all...))
	expectPlan(t, c.n, "v", split)
	c.n.SQL("ALTER MATERIALIZED VIEW v RECOMPUTE WHERE page IN (3, 7)")
	c.add(600, 0)
	c.expectPages("v", all...)

	// Only the records of a new key are complete after TRUNCATE, so only that key is computed again.
	c.n.SQL("TRUNCATE clicks")
	const insert = "INSERT INTO clicks SELECT -i, 99, i * 100, 'v' || i * 100, 0, '2026-01-01 00:00:00Z' FROM generate_series(1, 50) i"
	add := func() {
		c.n.SQL(insert)
		for i := 1; i <= 50; i++ {
			c.rows = append(c.rows, click{id: -i, page: 99, visitor: i * 100})
		}
	}
	add()
	c.n.SQL("ALTER MATERIALIZED VIEW v RECOMPUTE WHERE page = 99")
	c.expectPages("v", all...)
	c.n.SQL("ERASE FROM clicks WHERE page = 99 AND visitor <= 1000")
	c.rows = slices.DeleteFunc(c.rows, func(r click) bool { return r.page == 99 && r.visitor <= 1000 })
	c.expectPages("v", all...)
	add()
	c.add(600, 0)
	c.expectPages("v", all...)
}

func TestSplitWindows(t *testing.T) {
	t.Parallel()
	const from = " FROM TUMBLE(clicks, at, INTERVAL '10 minutes') GROUP BY window_start, window_end"
	c, all := newClicks(t, process.Start(t, "--partitions", "4"), "STREAM"), []measure{names, visitors, hits}
	check := func(measures ...measure) {
		t.Helper()
		c.expectGroups("SELECT extract(minute FROM window_start)::bigint / 10, names, visitors, hits FROM v ORDER BY 1", func(r click) int { return r.minute / 10 }, measures...)
	}
	c.add(9000, 0)
	c.n.SQL("CREATE MATERIALIZED VIEW v AS SELECT window_start, " + selectList(all) + from)
	expectPlan(t, c.n, "v", split)
	c.add(600, 5)
	for _, minute := range []int{12, 25, 26} {
		c.add(600, minute)
		check(all...)
	}
	c.n.SQL("ALTER MATERIALIZED VIEW v RECOMPUTE WHERE window_start >= '2026-01-01 00:10:00Z'; TRUNCATE clicks")
	c.change("ALTER MATERIALIZED VIEW v CONTINUE AS SELECT window_start, " + selectList(append(all, idCount)) + from)
	c.add(9001, 27)
	c.add(600, 31)
	check(all...)
	c.n.Expect("SELECT ids FROM v ORDER BY window_start", "[[<NULL>] [<NULL>] [9001] [600]]")
}
