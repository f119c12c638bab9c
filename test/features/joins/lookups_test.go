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
