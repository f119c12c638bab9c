package joins

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// createSales creates tables in which a line has a sale and a seller, and each of those has a country.
func createSales(n *process.Node) {
	n.SQL("CREATE TABLE countries (country BIGINT PRIMARY KEY, name TEXT); CREATE TABLE sellers (seller BIGINT PRIMARY KEY, origin BIGINT); " +
		"CREATE TABLE sales (sale BIGINT PRIMARY KEY, destination BIGINT); CREATE TABLE lines (id BIGINT PRIMARY KEY, of_sale BIGINT, by_seller BIGINT, price NUMERIC(12, 2))")
	n.SQL("INSERT INTO countries SELECT i, 'country ' || i FROM generate_series(0, 19) i; INSERT INTO sellers SELECT i, i % 20 FROM generate_series(0, 499) i; " +
		"INSERT INTO sales SELECT i, i % 20 FROM generate_series(-2000, 1999) i")
	n.SQL("INSERT INTO lines SELECT i, i / 5 - 2000, i * 7 % 500, i * 37 % 100000 / 100.0 FROM generate_series(0, 19999) i")
	n.Await("SELECT count(*) FROM lines", "[[20000]]")
}

func TestBytesOfAStoredRow(t *testing.T) {
	const query = "SELECT destination, sum(price) FROM lines JOIN sales ON sale = of_sale GROUP BY 1"
	n := process.Start(t, "--partitions", "4")
	createSales(n)
	n.SQL("CREATE MATERIALIZED VIEW v AS " + query)
	for range 2 {
		expectRows(t, n, "v", query)
		process.Eventually(t, func() error {
			if each := n.ViewBytes("v") / 20_000; each < 3 || each > 7 {
				return fmt.Errorf("the view stores %.1f bytes for each line", each)
			}
			return nil
		})
		n.SQL("UPDATE lines SET price = nullif(-price, -0.37) WHERE id % 9 = 1; UPDATE sales SET destination = destination + 1")
	}
}

func TestImpliedEqualities(t *testing.T) {
	const query = "SELECT id, price FROM lines JOIN sales ON sale = of_sale JOIN sellers ON seller = by_seller AND origin = destination " +
		"JOIN countries ON country = origin WHERE name = 'country 3'"
	n := process.Start(t, "--partitions", "4")
	createSales(n)
	n.SQL("INSERT INTO sellers SELECT i, i % 20 FROM generate_series(500, 29999) i; UPDATE lines SET by_seller = (of_sale + 2000) % 500 WHERE id % 2 = 0")
	n.SQL("CREATE MATERIALIZED VIEW v AS " + query)
	if plan := expectPlan(t, n, "v"); !strings.Contains(plan, "on destination = country") && !strings.Contains(plan, "on country = destination") {
		t.Errorf("the condition on countries does not reduce the sales:\n%s", plan)
	}
	expectRows(t, n, "v", query)
	n.SQL("UPDATE sales SET destination = nullif((destination + 1) % 20, 5); UPDATE sellers SET origin = (origin + 1) % 20 WHERE seller % 3 > 0")
	expectRows(t, n, "v", query)
	expectPlan(t, n, "CREATE OR REPLACE MATERIALIZED VIEW v AS "+strings.Replace(query, "id, price", "id, price, price + 1 AS more", 1), "!computed again: join")
}

// The rows are partitioned by a part of the second key when they reach that join.
func TestLookupAfterAJoinOnPartOfItsKey(t *testing.T) {
	const query = "SELECT id, name, amount FROM events LEFT JOIN accounts USING (account) LEFT JOIN limits USING (account, kind)"
	n := process.Start(t, "--partitions", "2")
	n.SQL("CREATE STREAM events (id BIGINT, account BIGINT, kind BIGINT); CREATE TABLE accounts (account BIGINT PRIMARY KEY, name TEXT); " +
		"CREATE TABLE limits (account BIGINT, kind BIGINT, amount BIGINT, PRIMARY KEY (account, kind))")
	n.SQL("CREATE MATERIALIZED VIEW v AS " + query)
	expectPlan(t, n, "v", lookedUp, "!rows of the right are kept")
	n.SQL("INSERT INTO limits SELECT i % 10, i / 10, i FROM generate_series(0, 49) i; INSERT INTO events SELECT i, i % 12, i % 7 FROM generate_series(1, 200) i")
	expectRows(t, n, "v", query)
}

// The joins of a recursive view are planned as they are written, and with the older encoding.
func TestKeptJoinKeepsItsEncoding(t *testing.T) {
	const (
		query = "SELECT id FROM events WHERE EXISTS (SELECT FROM rules WHERE rules.kind = events.kind)"
		with  = "WITH RECURSIVE reached (a) AS (SELECT a FROM links UNION SELECT b FROM reached JOIN links USING (a)) "
	)
	n := process.Start(t, "--partitions", "2")
	n.SQL("CREATE STREAM events (id BIGINT, kind BIGINT); CREATE TABLE rules (rule BIGINT PRIMARY KEY, kind BIGINT); CREATE TABLE links (a BIGINT, b BIGINT)")
	n.SQL("CREATE MATERIALIZED VIEW v AS " + query)
	n.SQL("INSERT INTO events VALUES (1, 1), (2, 2); INSERT INTO rules VALUES (1, 1); SELECT count(*) FROM v; TRUNCATE events")
	statement := "CREATE OR REPLACE MATERIALIZED VIEW v AS " + with + query + " UNION ALL SELECT a FROM reached"
	expectPlan(t, n, statement, "kept: join", "lost: nothing")
	replace(t, n, statement)
	n.SQL("UPDATE rules SET kind = 2")
	n.Await("SELECT id FROM v", "[[2]]")
}

// A recomputation must delete the stored rows of its keys, or they would be joined twice.
func TestRecomputeSomeKeys(t *testing.T) {
	for name, query := range map[string]string{
		"join (inner)": "SELECT of_sale, id, destination FROM lines JOIN sales ON sale = of_sale",
		multiWay:       "SELECT a.of_sale, a.id, b.id AS second, c.id AS third FROM lines a JOIN lines b USING (of_sale) JOIN lines c USING (of_sale)",
	} {
		t.Run(name, func(t *testing.T) {
			n := process.Start(t, "--partitions", "2")
			n.SQL("CREATE STREAM lines (id BIGINT, of_sale BIGINT); CREATE TABLE sales (number BIGINT PRIMARY KEY, sale BIGINT, destination BIGINT)")
			n.SQL("CREATE MATERIALIZED VIEW v AS " + query)
			expectPlan(t, n, "v", name)
			const more = "INSERT INTO lines SELECT i, i % 7 * 100 - 300 FROM generate_series(1, 21) i; UPDATE sales SET destination = destination + 1"
			n.SQL("INSERT INTO sales SELECT i, i * 100, i FROM generate_series(-3, 3) i; " + more)
			for _, keys := range []string{"of_sale = 300", "of_sale = -100", "of_sale <= 0"} {
				expectRows(t, n, "v", query)
				replace(t, n, "ALTER MATERIALIZED VIEW v RECOMPUTE WHERE "+keys)
				n.SQL(more)
			}
			expectRows(t, n, "v", query)
		})
	}
}
