package replace

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// This test runs chains of changes of all kinds, between which records arrive late, rates change, and streams are truncated. Each change is
// meant to leave the existing rows alone, or is undone at once. It must therefore be refused, or leave the rows from before it.

// chainShape is a query with the columns k, w, total, n and most. It reads the plain view good, and has placeholders for the parts that change.
type chainShape struct{ name, query, option string }

const (
	chainSums   = "sum(v * {factor}) AS total, count(*) AS n{most}{extra}"
	chainPriced = " FROM (SELECT e.k, e.id, e.v * b.rate AS v FROM $ev e JOIN $best FOR SYSTEM_TIME AS OF e._time b ON b.k = e.k) p"
)

var chainShapes = []chainShape{
	{"grouped", "SELECT k, 0 AS w, " + chainSums + " FROM $good WHERE v > {least} GROUP BY k HAVING sum(v * {factor}) > {limit}", "state_ttl"},
	{"windowed", "SELECT k, window_start AS w, " + chainSums + " FROM TUMBLE($good, at, INTERVAL '1 minute') WHERE v > {least} GROUP BY k, window_start HAVING sum(v * {factor}) > {limit}", "retention"},
	{"listed", "SELECT k, id AS w, v * {factor} AS total, 1 AS n{most}{extra} FROM $good WHERE v > {least} AND v * {factor} > {limit}", "retention"},
	{"temporal", "SELECT k, 0 AS w, " + chainSums + chainPriced + " WHERE v > {least} GROUP BY k HAVING sum(v * {factor}) > {limit}", "state_ttl"},
}

// chainDefinition has the parts of a view's definition. All values of v are positive, so negative limits select every row.
type chainDefinition struct {
	factor, least, limit, extra int
	most                        bool
	lifetime                    int // in days; 0: none
}

type chain struct {
	chainShape
	t      *testing.T
	n      *process.Node
	random *rand.Rand
	names  *strings.Replacer
	def    chainDefinition
	lastID int
	log    []string

	accepted, refused int
}

func (c *chain) try(statement string) error {
	_, err := c.n.Try(c.names.Replace(statement))
	c.log = append(c.log, fmt.Sprintf("%s; -- %v", c.names.Replace(statement), err))
	return err
}

func (c *chain) fail(format string, args ...any) {
	c.t.Helper()
	c.t.Fatalf("%s\n%s", strings.Join(c.log, "\n"), fmt.Sprintf(format, args...))
}

func (c *chain) must(statement string) {
	if err := c.try(statement); err != nil {
		c.fail("the last statement has failed")
	}
}

func (c *chain) text(d chainDefinition) string {
	most, extra, value := "", "", "count(*)"
	if c.name == "listed" {
		value = "id"
	}
	if d.most {
		most = map[bool]string{true: ", at AS most", false: ", max(id) AS most"}[c.name == "listed"]
	}
	for i := range d.extra {
		extra += fmt.Sprintf(", %s + %d AS extra%[2]d", value, i)
	}
	return "AS " + strings.NewReplacer("{factor}", fmt.Sprint(d.factor), "{least}", fmt.Sprint(d.least), "{limit}", fmt.Sprint(d.limit), "{most}", most, "{extra}", extra).Replace(c.query)
}

// replacement returns CREATE OR REPLACE. The options go where the statement has {options}.
func (c *chain) replacement(d chainDefinition) string {
	options := "history = '1 minute'"
	if d.lifetime > 0 {
		options += fmt.Sprintf(", %s = '%d days'", c.option, d.lifetime)
	}
	return "CREATE OR REPLACE MATERIALIZED VIEW $main WITH (" + options + "{options}) " + c.text(d)
}

// rows returns the results of the view and of the temporal join, without those of a key.
func (c *chain) rows(except string) string {
	return fmt.Sprint(c.n.SQL(c.names.Replace("SELECT k, w, total::bigint, n, most FROM $main WHERE k <> '%s' ORDER BY 1, 2"), except),
		c.n.SQL(c.names.Replace("SELECT id, rate FROM $priced ORDER BY 1")))
}

func (c *chain) expect(rows, except string) {
	c.t.Helper()
	if got := c.rows(except); got != rows {
		c.fail("the rows are %s\nand were     %s", got, rows)
	}
}

// change runs a statement, and reports whether it was accepted. If it would lose results, it sometimes permits that, and reverts it.
func (c *chain) change(view, statement string) bool {
	wait := "; ALTER MATERIALIZED VIEW " + view + " WAIT FOR REPLACEMENT"
	err := c.try(strings.Replace(statement, "{options}", "", 1) + wait)
	if err == nil {
		c.accepted++
		return true
	}
	if !slices.Contains([]string{"55000", "0A000", "2BP01"}, process.SQLState(err)) {
		c.fail("unexpected error")
	}
	if c.refused++; strings.Contains(err.Error(), "keeps the old view for REVERT") && c.random.IntN(2) == 0 {
		permitted := strings.Replace(statement, "{options}", ", allow_data_loss = true", 1)
		if permitted == statement {
			permitted += allowLoss
		}
		c.must(permitted + wait + "; ALTER MATERIALIZED VIEW " + view + " REVERT")
	}
	return false
}

func (c *chain) redefine(d chainDefinition, continued bool) bool {
	statement := c.replacement(d)
	if continued {
		statement = "ALTER MATERIALIZED VIEW $main CONTINUE " + c.text(d)
	}
	accepted := c.change("$main", statement)
	if !accepted && strings.Contains(c.log[len(c.log)-1], canContinue) {
		c.must("ALTER MATERIALIZED VIEW $main CONTINUE " + c.text(d))
		accepted = true
	}
	if accepted {
		c.def = d
	}
	return accepted
}

// mistype applies a definition that lacks results. If that is accepted, the old definition must bring them back.
func (c *chain) mistype(d chainDefinition) {
	if c.change("$main", c.replacement(d)) && !c.change("$main", c.replacement(c.def)) {
		c.fail("the old definition is refused")
	}
}

// keepMeaning runs a change that must not depend on the current definition of the plain view.
func (c *chain) keepMeaning() {
	const alter = "ALTER MATERIALIZED VIEW $main "
	switch c.random.IntN(4) {
	case 0:
		if c.change("$main", fmt.Sprintf("%sSET (%s = '%d days')", alter, c.option, c.def.lifetime+1)) {
			c.def.lifetime++
		}
	case 1:
		if c.change("$main", alter+"RENAME total TO renamed") {
			c.must(alter + "RENAME renamed TO total")
		}
	case 2:
		c.change("$main", alter+"SET (partitions = 2)")
	default:
		c.change("$main", "ALTER STREAM $ev ALTER v TYPE NUMERIC")
	}
}

func (c *chain) step() {
	d, except := c.def, ""
	kind := c.random.IntN(13)
	if kind == 0 {
		except = fmt.Sprint("k", c.random.IntN(3))
	}
	count := c.names.Replace("SELECT sum(n) FROM $main")
	before, records := c.rows(except), c.n.SQL(count)[0][0]
	switch kind {
	case 0:
		c.change("$main", fmt.Sprintf("ALTER MATERIALIZED VIEW $main RECOMPUTE WHERE k = '%s'", except))
		c.n.Expect(fmt.Sprintf("SELECT (%s) >= %s", count, records), "[[t]]") // it can only add late records
	case 1:
		d.extra++
		c.redefine(d, false)
	case 2:
		d.least--
		c.redefine(d, false)
	case 3:
		d.factor++
		c.redefine(d, true)
	case 4:
		d.limit = 1_000_000
		c.mistype(d)
	case 5:
		if d.most = c.random.IntN(2) == 0; d.most {
			d.least = 5
		}
		c.mistype(d)
	case 6:
		c.change("$main", "ALTER MATERIALIZED VIEW $main REBUILD")
	case 7:
		c.change("$best", "ALTER MATERIALIZED VIEW $best RECOMPUTE WHERE k = 'k0'")
	case 8:
		c.change("$best", fmt.Sprintf("CREATE OR REPLACE MATERIALIZED VIEW $best WITH (history = '1 minute'{options}) AS SELECT k, max(rate) AS rate FROM $quotes WHERE rate > -%d GROUP BY k", c.lastID))
	case 9:
		c.must("CREATE OR REPLACE VIEW $good AS SELECT * FROM $ev WHERE v > 5")
		c.keepMeaning()
		c.must("CREATE OR REPLACE VIEW $good AS SELECT * FROM $ev WHERE v > 0")
	default:
		c.keepMeaning()
	}
	c.expect(before, except)
}

// feed raises the rates, and appends records of which a third are late. It waits until the views have them.
func (c *chain) feed() {
	c.must(fmt.Sprintf("INSERT INTO $quotes SELECT 'k' || g, %d FROM generate_series(0, 2) g; SELECT * FROM $best", c.lastID+1))
	var rows []string
	for range 6 {
		c.lastID++
		seconds := c.lastID*20 - c.random.IntN(3)/2*150
		rows = append(rows, fmt.Sprintf("(%d, 'k%d', %d, to_timestamp(%d))", c.lastID, c.random.IntN(3), 1+c.random.IntN(9), 1000+seconds))
	}
	c.must("INSERT INTO $ev VALUES " + strings.Join(rows, ", ") + "; SELECT * FROM $main, $priced")
}

func (c *chain) run(steps int) {
	c.must(`CREATE STREAM $ev (id BIGINT, k TEXT, v BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second') WITH (partitions = 1);
		CREATE STREAM $quotes (k TEXT, rate BIGINT); CREATE VIEW $good AS SELECT * FROM $ev WHERE v > 0;
		CREATE MATERIALIZED VIEW $best AS SELECT k, max(rate) AS rate FROM $quotes GROUP BY k;
		CREATE MATERIALIZED VIEW $priced AS SELECT id, rate FROM $ev e JOIN $best FOR SYSTEM_TIME AS OF e._time b ON b.k = e.k`)
	c.must(strings.Replace(c.replacement(c.def), "{options}", ", partitions = 1", 1))
	for range steps {
		c.feed()
		if draw := c.random.IntN(12); draw < 2 {
			c.must("TRUNCATE " + []string{"$ev", "$quotes"}[draw])
		}
		c.step()
	}
}

func TestChainsOfChangesLoseNothing(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	var chains []*chain
	t.Cleanup(func() {
		accepted, refused := 0, 0
		for _, c := range chains {
			accepted, refused = accepted+c.accepted, refused+c.refused
		}
		if t.Logf("%d changes were accepted, and %d refused", accepted, refused); accepted == 0 || refused == 0 {
			t.Error("the chains must have both outcomes")
		}
	})
	for seed := range uint64(testsize.Pick(1, 12)) {
		for i, shape := range chainShapes {
			name := fmt.Sprintf("%s_%d", shape.name, seed)
			c := &chain{chainShape: shape, n: n, random: rand.New(rand.NewPCG(seed, uint64(i))), names: strings.NewReplacer("$", name+"_"), def: chainDefinition{factor: 2, limit: -1, most: true}}
			chains = append(chains, c)
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				c.t = t
				c.run(10)
			})
		}
	}
}
