package joins

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

const (
	multiWay  = "join (multi-way)"
	broadcast = "all rows to every partition"
	lookedUp  = "looked up by their key"
	indexed   = "looked up in an index"
)

// expectPlan fails unless the output of an EXPLAIN has some texts, and lacks those that begin with "!".
func expectPlan(t *testing.T, n *process.Node, explained string, texts ...string) string {
	t.Helper()
	var plan string
	for _, line := range n.SQL("EXPLAIN " + explained) {
		plan += line[0] + "\n"
	}
	for _, text := range texts {
		if bare, lacks := strings.CutPrefix(text, "!"); strings.Contains(plan, bare) == lacks {
			t.Fatalf("EXPLAIN %s does not match %q:\n%s", explained, text, plan)
		}
	}
	return plan
}

// expectRows compares a view with an ad hoc query, which uses none of the view's join methods. Both are read at one tick.
func expectRows(t *testing.T, n *process.Node, view, query string) {
	t.Helper()
	var got [][]string
	process.Eventually(t, func() (err error) {
		got, err = n.Try(fmt.Sprintf("SELECT (SELECT count(*) > 0 FROM %s), count(*) FROM ((SELECT * FROM %[1]s EXCEPT ALL (%s)) UNION ALL ((%[2]s) EXCEPT ALL SELECT * FROM %[1]s)) d", view, query))
		return err
	})
	if fmt.Sprint(got) != "[[t 0]]" {
		t.Fatalf("whether %s has rows, and how many differ: %v", view, got)
	}
}

const changeDimensions = "UPDATE customers SET name = name || '+' WHERE id % 3 = 0; UPDATE stores SET region = region + 1; " +
	"DELETE FROM days WHERE id = (SELECT min(id) FROM days); UPDATE products SET name = name || '+'"

func TestStar(t *testing.T) {
	n := process.Start(t, "--partitions", "4")
	createStar(n, "TABLE", 12_000)
	n.SQL("CREATE MATERIALIZED VIEW star AS " + starQuery)
	expectPlan(t, n, "star", multiWay, broadcast, "key id", "!join (inner)")

	firstJoin := regexp.MustCompile(`join \(.*`)
	for i, from := range []string{"facts, stores, customers, products, days", "customers, facts, products, days, stores"} {
		n.SQL("CREATE MATERIALIZED VIEW filtered%d AS %s", i, filteredStar(from))
		if join := firstJoin.FindString(expectPlan(t, n, fmt.Sprint("filtered", i))); !strings.HasSuffix(join, "on s = id") {
			t.Errorf("FROM %s begins with the %s", from, join)
		}
	}
	for range 2 {
		n.SQL(changeDimensions + "; UPDATE facts SET c = nullif(p, 1), s = (s + 1) % 100 WHERE id % 5 = 0; DELETE FROM facts WHERE id % 11 = s")
		expectRows(t, n, "star", starQuery)
		expectRows(t, n, "filtered1", filteredStar("facts, stores, customers, products, days"))
		if plan := expectPlan(t, n, "ANALYZE star", "skew: partition"); !strings.Contains(firstJoin.FindString(plan), "CPU ") {
			t.Errorf("the join has no CPU time:\n%s", plan)
		}
		n.Kill()
		n.Restart()
	}
}

func TestAdviceAfterATableHasGrown(t *testing.T) {
	n := process.Start(t, "--partitions", "8")
	createLookup(n, 1000)
	n.SQL("CREATE MATERIALIZED VIEW v AS " + lookupQuery)
	expectPlan(t, n, "v", broadcast, "!advice")
	n.SQL("INSERT INTO accounts SELECT i, '' FROM generate_series(1001, 70000) i")
	n.Await("SELECT count(*) FROM accounts", "[[70000]]")
	expectPlan(t, n, "v", broadcast, "advice")
	expectPlan(t, n, "CREATE OR REPLACE MATERIALIZED VIEW v AS "+lookupQuery+" WHERE e.id > 1", broadcast)
	replace(t, n, "ALTER MATERIALIZED VIEW v REBUILD")
	expectPlan(t, n, "v", lookedUp, "!advice")
	expectRows(t, n, "v", lookupQuery)
}

// replace runs a statement, and waits until no view is being replaced.
func replace(t *testing.T, n *process.Node, statement string) {
	t.Helper()
	n.SQL(statement)
	process.Eventually(t, func() error {
		for _, view := range n.Show("SHOW VIEWS") {
			if view["state"] != "live" {
				return fmt.Errorf("%v", view)
			}
		}
		return nil
	})
}

// The table twin keeps the records that the stream loses.
func TestChangesAfterTheInputHasExpired(t *testing.T) {
	const from = " FROM facts JOIN customers ON customers.id = c LEFT JOIN stores ON stores.id = s"
	for name, c := range map[string]struct {
		method  string
		queries []string
	}{
		"grouped star": {multiWay, []string{
			"SELECT stores.name, sum(amount), max(d) AS last, count(*)" + from + " GROUP BY 1",
			"SELECT stores.name, sum(amount), max(d) AS last" + from + " WHERE customers.region < 9 GROUP BY 1",
			"SELECT days.name, sum(amount)" + from + " JOIN days ON days.id = d GROUP BY 1",
			"SELECT days.name, count(*)" + from + " JOIN days ON days.id = d GROUP BY 1",
		}},
		"joins added and removed": {broadcast, []string{
			"SELECT facts.id, s, name FROM facts JOIN customers ON customers.id = c",
			"SELECT facts.id, s, stores.name" + from,
			"SELECT facts.id, s, region FROM facts JOIN customers ON customers.id = c",
		}},
		"rows of a lookup without their key":         {lookedUp, []string{"SELECT facts.id, name FROM facts JOIN later ON later.id = s AND region < 40"}},
		"rows of an outer join without their key":    {lookedUp, []string{"SELECT facts.id, name FROM facts LEFT JOIN later ON later.id = p + 90"}},
		"rows of a hash join without their key":      {"rows of the right are kept", []string{"SELECT amount, name FROM facts JOIN later ON later.region = s"}},
		"rows of a multi-way join without their key": {multiWay, []string{"SELECT facts.amount, name FROM facts JOIN facts b USING (id) LEFT JOIN stores ON stores.id = b.s"}},
		"partitioned star": {multiWay, []string{
			"SELECT facts.id, b.amount, name FROM facts JOIN facts b USING (id) JOIN stores ON stores.id = b.s",
			"SELECT facts.id, name FROM facts JOIN facts b USING (id) JOIN stores ON stores.id = b.s",
		}},
		"rows of an index lookup without their key": {indexed, []string{"SELECT facts.id, name FROM facts LEFT JOIN regions ON regions.region = p + 45"}},
		"index lookup": {indexed, []string{
			"SELECT name, sum(amount), max(d) FROM facts JOIN regions ON regions.region = s GROUP BY 1",
			"SELECT name, sum(amount) FROM facts JOIN regions ON regions.region = s GROUP BY 1",
			"SELECT regions.id, sum(amount) FROM facts JOIN regions ON regions.region = s GROUP BY 1",
		}},
		"lookup": {lookedUp, []string{
			"SELECT name, sum(amount), max(d) FROM facts JOIN later ON later.id = c GROUP BY 1",
			"SELECT name, sum(amount) FROM facts JOIN later ON later.id = c GROUP BY 1",
			"SELECT region, sum(amount) FROM facts JOIN later ON later.id = c GROUP BY 1",
			"SELECT region, sum(amount) + 1 AS more FROM facts JOIN later ON later.id = c GROUP BY 1",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "joins added and removed" && name != "rows of an outer join without their key" && name != "partitioned star" {
				testsize.Slow(t)
			}
			t.Parallel()
			n := process.Start(t, "--partitions", "4")
			createStar(n, "STREAM", 3000)
			n.SQL("CREATE TABLE later (id BIGINT PRIMARY KEY, name TEXT, region BIGINT); CREATE TABLE twin AS SELECT * FROM facts")
			n.SQL("CREATE TABLE regions (LIKE later INCLUDING ALL); CREATE INDEX by_region ON regions (region)")
			n.SQL("CREATE MATERIALIZED VIEW v WITH (partitions = 2) AS " + c.queries[0])
			expectPlan(t, n, "v", c.method)
			n.SQL("INSERT INTO later SELECT * FROM customers; INSERT INTO regions SELECT * FROM customers; DROP INDEX by_region")
			check := func(query string) {
				t.Helper()
				const more = " SELECT id + (SELECT max(id) FROM twin), c, p, nullif(s, 4), d, amount FROM twin WHERE id <= 200"
				n.SQL("INSERT INTO facts" + more + "; INSERT INTO twin" + more + "; UPDATE later SET name = name || '+', region = region + 1 WHERE id % 2 = 0; " + changeDimensions)
				n.SQL("UPDATE regions SET region = region + 1 WHERE id > 40")
				expectRows(t, n, "v", strings.ReplaceAll(query, "facts", "twin"))
				n.SQL("TRUNCATE facts")
			}
			check(c.queries[0])
			n.SQL("ALTER MATERIALIZED VIEW v SET (partitions = 4)")
			check(c.queries[0])
			for _, query := range c.queries[1:] {
				statement := "CREATE OR REPLACE MATERIALIZED VIEW v WITH (allow_data_loss = true) AS " + query
				expectPlan(t, n, statement, "!lost: the results")
				replace(t, n, statement)
				check(query)
			}
		})
	}
}

// The first plan has not stored the record with a NULL key, so the multi-way join that takes over its rows lacks it too.
func TestLossOfNullKeysIsRemembered(t *testing.T) {
	const replacement = "CREATE OR REPLACE MATERIALIZED VIEW v WITH (allow_data_loss = true) AS SELECT facts.id, c, s FROM facts "
	n := process.Start(t, "--partitions", "2")
	createStar(n, "STREAM", 300)
	n.SQL(replacement + "JOIN customers ON customers.id = c")
	n.SQL("INSERT INTO facts (id, s) VALUES (-1, 1); SELECT count(*) FROM v; TRUNCATE facts")
	for _, joins := range []string{"JOIN stores ON stores.id = s", "JOIN stores ON stores.id = s WHERE facts.id <> 7"} {
		expectPlan(t, n, replacement+"JOIN customers ON customers.id = c "+joins, multiWay, "!lost: the results")
		replace(t, n, replacement+"JOIN customers ON customers.id = c "+joins)
		expectPlan(t, n, replacement+joins, "lost: the results")
		expectPlan(t, n, replacement+"LEFT JOIN customers ON customers.id = c "+joins, "lost: the results")
	}

	// This record is both stored and retained.
	n.SQL("INSERT INTO facts (id, s) VALUES (-2, 1); SELECT count(*) FROM v")
	replace(t, n, replacement+"LEFT JOIN customers ON customers.id = c JOIN stores ON stores.id = s WHERE facts.id <> 7")
	n.Expect("SELECT count(*), count(*) FILTER (WHERE c IS NULL) FROM v", "[[300 1]]")
}

func TestWideningRefusesToLoseNullKeys(t *testing.T) {
	n := process.Start(t, "--partitions", "2")
	n.SQL("CREATE STREAM events (id BIGINT, account BIGINT); CREATE TABLE accounts (id BIGINT PRIMARY KEY, name TEXT)")
	n.SQL("CREATE MATERIALIZED VIEW v WITH (partitions = 1) AS SELECT e.id, name FROM events e LEFT JOIN accounts a ON a.id = account")
	n.SQL("INSERT INTO events VALUES (1, 1), (2, NULL); SELECT count(*) FROM v; TRUNCATE events")
	if _, err := n.Try("ALTER MATERIALIZED VIEW v SET (partitions = 2)"); err == nil || !strings.Contains(err.Error(), "different rows") {
		t.Errorf("the widening ended with %v", err)
	}
	n.Expect("SELECT count(*) FROM v", "[[2]]")
}
