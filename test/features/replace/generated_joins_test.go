package replace

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// joinClauses has the choices for each part of a query over the relations $ev and $dim, after its select list.
var joinClauses = [][]string{
	{" FROM $ev e", " FROM $ev e", " FROM (SELECT DISTINCT ON (k, v) * FROM $ev ORDER BY k, v, id DESC) e", " FROM (SELECT k, max(id) AS id, sum(v) AS v FROM $ev GROUP BY k) e"},
	{" JOIN", " JOIN", " LEFT JOIN", " RIGHT JOIN", " FULL JOIN"},
	{" $dim d ON e.k = d.k", " $dim d ON e.k = d.k AND e.v > d.size"},
	{"", "", " JOIN $dim x ON x.k = e.k", " LEFT JOIN $dim x ON x.k = e.v", " JOIN $ev x ON x.id = e.v"},
	{"", "", " WHERE e.v > 2", " WHERE e.v > 5", " WHERE d.name <> 1"},
	{"", "", " GROUP BY 1", " GROUP BY 1 HAVING count(*) > 2"},
}

// drawJoin returns a query with the chosen clauses, a random select list, and the ORDER BY for its rows.
func drawJoin(random *rand.Rand, clauses []string) (query, order string) {
	from, list, order := strings.Join(clauses, ""), []string{"d.name", "e.k"}[random.IntN(2)], " ORDER BY 1"
	items := []string{"e.id", "e.v", "d.size", "e.v + d.size"}
	if strings.Contains(from, "GROUP BY 1") {
		items = []string{"count(*)", "sum(e.v)", "max(e.v)", "count(DISTINCT e.v)", "sum(d.size)", "min(e.id)"}
	}
	for i, at := range random.Perm(len(items))[:1+random.IntN(len(items))] {
		list, order = fmt.Sprintf("%s, %s AS c%d", list, items[at], at), fmt.Sprint(order, ", ", i+2)
	}
	return "SELECT " + list + from, order
}

// changeJoin replaces a view over a truncated stream whenever EXPLAIN promises the full result. It returns how often it has.
func changeJoin(t *testing.T, n *process.Node, oracle string, seed uint64) (changes int) {
	random, lastID := rand.New(rand.NewPCG(seed, 0)), 0
	run := func(url, prefix, sql string) string {
		rows, err := process.Query(url, strings.ReplaceAll(sql, "$", fmt.Sprint(prefix, seed)))
		if err != nil {
			t.Fatalf("seed %d: %s: %v", seed, sql, err)
		}
		return fmt.Sprint(rows)
	}
	tested := func(sql string) string { return run(n.URL(), "tested", sql) }
	expected := func(sql string) string { return run(oracle, "expected", sql) }
	write := func() {
		sql := fmt.Sprintf(`INSERT INTO $ev SELECT g, nullif(g %% 9, 8), nullif(g * %d %% 13, 0) FROM generate_series(%d, %d) g;
			DELETE FROM $dim WHERE k = %d; INSERT INTO $dim VALUES (%[4]d, %d, %d)`, 1+random.IntN(12), lastID+1, lastID+40, random.IntN(8), random.IntN(4), random.IntN(9))
		tested(sql)
		expected(sql)
		lastID += 40
	}
	const relations = ` $ev (id BIGINT, k BIGINT, v BIGINT); CREATE TABLE $dim (k BIGINT PRIMARY KEY, name BIGINT, size BIGINT);
		INSERT INTO $dim SELECT g, g % 3, 2 * g FROM generate_series(0, 5) g`
	expected("CREATE TABLE" + relations)
	var clauses []string
	for _, choices := range joinClauses {
		clauses = append(clauses, choices[random.IntN(len(choices))])
	}
	query, _ := drawJoin(random, clauses)
	tested("CREATE STREAM" + relations + "; CREATE MATERIALIZED VIEW $view AS " + query)
	write()
	tested("TRUNCATE $ev")
	for attempt := 0; attempt < 20 && changes < 3; attempt++ {
		at := random.IntN(len(clauses))
		was := clauses[at]
		clauses[at] = joinClauses[at][random.IntN(len(joinClauses[at]))]
		query, order := drawJoin(random, clauses)
		statement := "CREATE OR REPLACE MATERIALIZED VIEW $view" + allowLoss + "AS " + query
		if plan := tested("EXPLAIN " + statement); strings.Contains(plan, "lost: the results") || strings.Contains(plan, "only in part") {
			clauses[at] = was
			continue
		}
		tested(statement + "; ALTER MATERIALIZED VIEW $view WAIT FOR REPLACEMENT")
		write()
		process.Eventually(t, func() error {
			if got, want := tested("SELECT * FROM $view"+order), expected(query+order); got != want {
				return fmt.Errorf("seed %d: after %s\nthe view has %s\nwant         %s", seed, statement, got, want)
			}
			return nil
		})
		changes++
	}
	return changes
}

func generatedJoins(t *testing.T, n *process.Node, oracle string, seeds int) {
	changes := 0
	for seed := range uint64(seeds) {
		changes += changeJoin(t, n, oracle, seed)
	}
	if t.Logf("%d changes", changes); changes < seeds {
		t.Error("too few replacements keep their results")
	}
}

// TestGeneratedJoins uses ad hoc queries over tables as the oracle.
func TestGeneratedJoins(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "3")
	generatedJoins(t, n, n.URL(), testsize.Pick(2, 4))
}

func TestSystemGeneratedJoins(t *testing.T) {
	generatedJoins(t, process.StartWithShortIntervals(t, "--partitions", "3"), systems.Start(t, "postgresql", "SETTINGS=-c fsync=off").Get("POSTGRESQL_URL"), 20)
}
