package pruning

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// lines returns the sorted rows of a query.
func lines(node *process.Node, query string) (out []string) {
	for _, row := range node.SQL("%s", query) {
		out = append(out, strings.Join(row, "|"))
	}
	slices.Sort(out)
	return out
}

func analyzed(node *process.Node, query string) string {
	return fmt.Sprint(node.SQL("EXPLAIN ANALYZE %s", query))
}

// joinedRelation returns a random query with the columns id, near, far, name and price. The last four are join keys.
func joinedRelation(rng *rand.Rand, depth int) string {
	const columns = "id, near, far, name, price"
	if depth == 0 {
		where := choose(rng, "true", "id % 7 = 0", "id < 40", "near IS NOT NULL", "name > 'k3'", "id < 0")
		return "SELECT " + columns + " FROM " + choose(rng, "small", "medium", "large", "events", "common") + " WHERE " + where
	}
	a, b := "("+joinedRelation(rng, depth-1)+") AS a", "("+joinedRelation(rng, rng.IntN(depth))+") AS b"
	key := choose(rng, "id", "near", "far", "name", "price")
	on := choose(rng, "a.id = b.id", "a.id = b.near", "a.near = b.id", "a.id = b.id + 1", "a.id IS NOT DISTINCT FROM b.near",
		fmt.Sprintf("a.%[1]s = b.%[1]s AND (a.id + b.id) %% 50 = 0", key), fmt.Sprintf("a.%[1]s = b.%[1]s AND a.near = b.id", key))
	mixed := strings.Join([]string{choose(rng, "a", "b") + ".id", choose(rng, "a", "b") + ".near", choose(rng, "a", "b") + ".far", "b.name", "a.price"}, ", ")
	return choose(rng,
		fmt.Sprintf("SELECT %s FROM %s JOIN %s ON %s", mixed, a, b, on),
		fmt.Sprintf("SELECT %s FROM %s %s JOIN %s ON %s", mixed, a, choose(rng, "LEFT", "RIGHT", "FULL"), b, on),
		fmt.Sprintf("SELECT * FROM %s WHERE %s (SELECT FROM %s WHERE %s)", a, choose(rng, "EXISTS", "NOT EXISTS"), b, on),
		fmt.Sprintf("SELECT * FROM %s WHERE %s %s (SELECT %[2]s FROM %[4]s)", a, key, choose(rng, "IN", "NOT IN"), b),
		fmt.Sprintf("SELECT * FROM %s %s SELECT * FROM %s", a, choose(rng, "UNION ALL", "UNION", "EXCEPT", "INTERSECT"), b),
		fmt.Sprintf("SELECT count(*) AS id, near, max(far) AS far, min(name) AS name, sum(price) AS price FROM %s GROUP BY %s", a, choose(rng, "near", "ROLLUP (near)")),
		fmt.Sprintf("SELECT id, rank() OVER (PARTITION BY name ORDER BY id) AS near, far, name, price FROM %s", a),
		fmt.Sprintf("SELECT * FROM %s ORDER BY %s LIMIT 30", a, columns))
}

// TestRandomJoins compares joins on three nodes with views of the same queries, which have no join filters and exchange rows in their own way.
func TestRandomJoins(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(systems.Seed(t), 3))
	node := process.StartWithShortIntervals(t, "--partitions", "4")
	for _, name := range []string{"n2", "n3"} {
		process.StartWithShortIntervals(t, "--name", name, "--join", node.Gossip)
	}
	node.AwaitInSync(3)
	const columns = "near BIGINT, far BIGINT, name TEXT, price NUMERIC"
	for name, rows := range map[string]int{"small": 30, "medium": 300, "large": 1000, "events": 1000} {
		if name == "events" {
			node.SQL("CREATE STREAM events (id BIGINT, %s)", columns)
		} else {
			node.SQL("CREATE TABLE %s (id BIGINT PRIMARY KEY, %s)", name, columns)
		}
		// The values of far span all of BIGINT, which takes a Bloom filter. Equal prices have different scales.
		node.SQL(`INSERT INTO %s SELECT i, nullif(i * 7 %% %d, 14), (nullif(i %% 199, 3) - 99) * 93000000000000000, 'k' || nullif(i %% 97, 5),
			round(i %% 89 / 2.0, 1 + i %% 3) FROM generate_series(1, %d) AS g (i)`, name, rows/2+11, rows)
	}
	filtered, spread, queries := 0, 0, testsize.Pick(60, 1500)
	for range queries {
		key := choose(rng, "id", "near", "far", "name")
		query := fmt.Sprintf(`WITH common AS (SELECT * FROM medium WHERE id %% 2 = 0) SELECT a.id, a.near, a.far, a.name, trim_scale(a.price) AS price, b.id AS other
			FROM (%s) AS a JOIN (%s) AS b ON a.%[3]s = b.%[3]s AND (a.id + b.id) %% 3 = 0`, joinedRelation(rng, 1+rng.IntN(2)), joinedRelation(rng, rng.IntN(2)), key)
		query = fmt.Sprintf(choose(rng, "%s", "%s", "SELECT * FROM (%s) AS q ORDER BY 1, 2, 3, 4, 5, 6 LIMIT 20 OFFSET 3",
			"SELECT count(*) AS n, sum(near), max(name), trim_scale(avg(price)) FROM (%s) AS q", "SELECT count(DISTINCT far) FROM (%s) AS q"), query)
		node.SQL("CREATE MATERIALIZED VIEW oracle AS %s", query)
		if got, want := lines(node, query), lines(node, "SELECT * FROM oracle"); !slices.Equal(got, want) {
			t.Fatalf("%s\nreturns %d rows that differ from the view's %d:\n%s", query, len(got), len(want), analyzed(node, query))
		}
		node.SQL("DROP MATERIALIZED VIEW oracle")
		plan := analyzed(node, query)
		filtered, spread = filtered+min(strings.Count(plan, "join filters on"), 1), spread+strings.Count(plan, "spread over")
	}
	if min(filtered, spread) < queries/4 {
		t.Errorf("of %d queries, only %d had join filters and %d were spread", queries, filtered, spread)
	}
}

// TestJoinOrder checks that row counts override a bad order of FROM, also in a plan that was cached while the tables were empty.
func TestJoinOrder(t *testing.T) {
	t.Parallel()
	node := process.Start(t, "--partitions", "2")
	node.SQL("CREATE TABLE shops (id BIGINT PRIMARY KEY, city BIGINT); CREATE STREAM sales (shop BIGINT, buyer BIGINT); CREATE STREAM visits (shop BIGINT)")
	const query = "SELECT count(*) FROM sales, visits, shops WHERE sales.shop = visits.shop AND visits.shop = shops.id AND shops.city = 7"
	if plan := analyzed(node, query); strings.Contains(plan, "reordered") || strings.Contains(plan, "join filters") {
		t.Errorf("the plan for empty tables is %s", plan)
	}
	node.SQL("%s", `INSERT INTO shops SELECT i, i FROM generate_series(0, 99) AS g (i); INSERT INTO sales SELECT i % 100, i FROM generate_series(1, 30000) AS g (i);
		INSERT INTO visits SELECT i % 100 FROM generate_series(1, 30000) AS g (i)`)
	process.Eventually(t, func() error {
		if plan := analyzed(node, query); !strings.Contains(plan, "reordered by the row counts") || strings.Count(plan, "join filters on shop") != 2 {
			return fmt.Errorf("the plan is %s", plan)
		}
		return nil
	})
	if got := fmt.Sprint(node.SQL(query)); got != "[[90000]]" {
		t.Errorf("the count is %s, want 90000", got)
	}
}
