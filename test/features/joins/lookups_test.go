package joins

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestLookupStoresNoCopy(t *testing.T) {
	n := process.Start(t, "--partitions", "4")
	createLookup(n, 60_000)
	for i, query := range []string{lookupQuery, "SELECT e.id, a.name FROM accounts a JOIN events e ON a.id = e.account",
		"SELECT e.id, a.name FROM events e JOIN accounts FOR SYSTEM_TIME AS OF e._time a ON a.id = e.account"} {
		view := fmt.Sprint("v", i)
		n.SQL("CREATE MATERIALIZED VIEW %s AS %s", view, query)
		expectRows(t, n, view, lookupQuery)
		if size := n.ViewBytes(view); size == 0 || size > 200_000 {
			t.Errorf("%s stores %.0f bytes", query, size)
		}
	}
}

func TestIndexLookupStoresNoCopy(t *testing.T) {
	const query = "SELECT e.id, a.id AS account FROM events e JOIN accounts a ON a.name = md5(e.account::text)"
	n := process.Start(t, "--partitions", "4")
	createLookup(n, 120_000)
	n.SQL("CREATE INDEX by_name ON accounts (name, id)")
	n.SQL("CREATE MATERIALIZED VIEW v AS " + query)
	for i, change := range []string{
		"SELECT 1", "ALTER TABLE accounts ADD COLUMN a INT; ALTER TABLE accounts RENAME name TO other; ALTER TABLE accounts RENAME other TO name",
		"DROP INDEX by_name", "ALTER TABLE accounts DROP COLUMN a", "ALTER TABLE accounts SET (partitions = 4)",
	} {
		n.SQL(change)
		n.SQL("UPDATE accounts SET name = md5((id - %d)::text) WHERE id %% 600 = %[1]d; INSERT INTO events VALUES (0, %[1]d + 7), (0, NULL)", i+1)
		expectRows(t, n, "v", query)
		expectPlan(t, n, "v", indexed)
	}
	if size := n.ViewBytes("v"); size == 0 || size > 400_000 {
		t.Errorf("the view stores %.0f bytes", size)
	}
}

// Each record has the version that its account has in the same tick. A temporal join shows which version the lookup has found.
func TestLookupsOfLaggingViewsOnOtherNodes(t *testing.T) {
	nodes := process.StartCluster(t, 3, "--partitions", "6")
	n := nodes[0]
	n.SQL("CREATE TABLE accounts (id BIGINT PRIMARY KEY, version BIGINT) WITH (partitions = 3); CREATE STREAM events (account BIGINT, version BIGINT)")
	views := map[string]string{
		"joined":  "SELECT e.*, a.version AS now FROM events e LEFT JOIN accounts a ON a.id = e.account AND a.version % 4 > 0 AND a.version <> e.version + 1",
		"orphans": "SELECT * FROM events e WHERE NOT EXISTS (SELECT FROM accounts a WHERE a.id = e.account)",
		"found":   "SELECT e.account, a.version FROM events e JOIN accounts FOR SYSTEM_TIME AS OF e._time a ON a.id = e.account",
	}
	each := func(statement string) {
		for name := range views {
			n.SQL(statement, name)
		}
	}
	for name, query := range views {
		n.SQL("CREATE MATERIALIZED VIEW %s WITH (partitions = 2) AS %s", name, query)
		expectPlan(t, n, name, lookedUp)
	}
	views["found"] = "SELECT * FROM events"
	n.SQL("CREATE MATERIALIZED VIEW sizes AS SELECT id %% %d AS k, count(*), max(version) AS version FROM accounts GROUP BY 1", 40)
	n.SQL("CREATE MATERIALIZED VIEW newest AS SELECT * FROM (SELECT id %% %d AS k, id, version, "+
		"row_number() OVER (PARTITION BY id %% %[1]d ORDER BY version DESC, id) AS place FROM accounts) r WHERE place <= 2", 7)
	n.SQL("CREATE INDEX ON accounts (version); CREATE INDEX ON sizes (version); CREATE INDEX ON newest (version)")
	for name, query := range map[string]string{
		"peers":   "SELECT e.version, count(*), sum(a.id) FROM events e JOIN accounts a USING (version) WHERE a.id % 7 > 0 GROUP BY 1",
		"stale":   "SELECT * FROM events e WHERE NOT EXISTS (SELECT FROM accounts a WHERE a.version = e.version)",
		"grouped": "SELECT e.*, s.k FROM events e LEFT JOIN sizes s ON s.version = e.version AND s.k < e.account",
		"ranked":  "SELECT e.*, n.id FROM events e LEFT JOIN newest n USING (version)",
	} {
		n.SQL("CREATE MATERIALIZED VIEW %s WITH (partitions = 2) AS %s", name, query)
		expectPlan(t, n, name, indexed)
		views[name] = query
	}
	n.SQL("INSERT INTO accounts SELECT i, 0 FROM generate_series(1, 600) i")
	round := 0
	write := func() {
		for range 6 {
			round++
			n.SQL("UPDATE accounts SET version = %d WHERE id %% 3 = %[1]d %% 3; DELETE FROM accounts WHERE id %% 50 = %[1]d; "+
				"INSERT INTO events SELECT * FROM accounts WHERE id %% 4 = %[1]d %% 4", round)
			n.SQL("SELECT count(*) FROM accounts") // the next round has a later tick
		}
	}
	check := func() {
		t.Helper()
		for name, query := range views {
			expectRows(t, n, name, query)
		}
	}
	write()
	check()

	each("ALTER MATERIALIZED VIEW %s PAUSE")
	write()
	each("ALTER MATERIALIZED VIEW %s RESUME")
	write()
	check()

	n.SQL("ALTER TABLE accounts SET (partitions = 6)")
	write()
	nodes[1].Kill()
	nodes[1].Restart()
	n.AwaitInSync(3)
	write()
	check()
}

// The stored key of these views omits a column that derives from another one.
func TestLookupByDerivedKeyColumn(t *testing.T) {
	n := process.Start(t, "--partitions", "2")
	n.SQL("CREATE STREAM s (k INT, at TIMESTAMPTZ); CREATE STREAM asked (k INT, s TIMESTAMPTZ, e TIMESTAMPTZ)")
	for i, groups := range []string{"s, e, k", "k, e, s"} {
		windows, joined := fmt.Sprint("windows", i), fmt.Sprint("joined", i)
		query := "SELECT a.*, w.n FROM asked a LEFT JOIN " + windows + " w USING (k, s, e)"
		n.SQL("CREATE MATERIALIZED VIEW %s AS SELECT window_start AS s, window_end AS e, k, count(*) AS n FROM TUMBLE(s, at, INTERVAL '1 minute') GROUP BY %s", windows, groups)
		add := func() {
			n.SQL("INSERT INTO s SELECT mod(i, 7), '2026-01-01Z'::timestamptz + i * INTERVAL '5 seconds' FROM generate_series(0, 5000) i")
			n.SQL("INSERT INTO asked SELECT i, '2026-01-01Z', '2026-01-01Z'::timestamptz + m * INTERVAL '1 minute' FROM generate_series(0, 8) i, generate_series(0, 2) m")
		}
		add()
		n.SQL("SELECT count(*) FROM %s", windows)
		n.SQL("CREATE MATERIALIZED VIEW %s AS %s", joined, query)
		expectPlan(t, n, joined, lookedUp)
		expectRows(t, n, joined, query)
		add()
		expectRows(t, n, joined, query)
		for end, want := range map[string]int{"00:00": 0, "00:01": 1, "00:02": 0} {
			if rows := n.SQL("SELECT * FROM %s WHERE k = 1 AND s = '2026-01-01Z' AND e = '2026-01-01 %sZ'", windows, end); len(rows) != want {
				t.Errorf("the window of %s that ends at %s is %v", windows, end, rows)
			}
		}
	}
}
