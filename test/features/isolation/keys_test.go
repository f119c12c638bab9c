package isolation

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

const runningText = "SELECT k, id, length(string_agg(md5(id::text), '') OVER (PARTITION BY k ORDER BY id)) AS n FROM s"

// startLimited starts nodes whose views have little memory, with the view v over the stream s.
func startLimited(t *testing.T, count int, query string) []*process.Node {
	nodes := process.StartCluster(t, count, "--memory", "512MiB", "--partitions", "3")
	nodes[0].SQL(`ALTER RESOURCE GROUP default SET (memory_share = 4); CREATE STREAM s (k TEXT, id BIGINT);
		CREATE FUNCTION twice(s TEXT, x BIGINT) RETURNS TEXT RETURN s || s; CREATE AGGREGATE doubled(BIGINT) (SFUNC = twice, STYPE = TEXT, INITCOND = 'x');
		CREATE MATERIALIZED VIEW v AS %s; SELECT * FROM v`, query)
	return nodes
}

func TestLargeKeyIsSetAside(t *testing.T) {
	for _, c := range []struct {
		clause, query string
		nodes         int
		sumOf         func(rows int) int // of n for a key
	}{
		{"OVER", runningText, 1, func(rows int) int { return 16 * rows * (rows + 1) }},
		{"JOIN", "SELECT k, a.id, b.id AS other, 1 AS n FROM s a JOIN s b USING (k)", 3, func(rows int) int { return rows * rows }},
		{"JOIN", "SELECT k, a.id, b.id AS second, c.id AS third, 1 AS n FROM s a JOIN s b USING (k) JOIN s c USING (k)", 1, func(rows int) int { return rows * rows * rows }},
		{"GROUP BY", "SELECT k, length(doubled(id ORDER BY id)) AS n FROM s GROUP BY k", 1, func(rows int) int { return 1 << rows }},
	} {
		t.Run(c.clause, func(t *testing.T) {
			t.Parallel()
			nodes := startLimited(t, c.nodes, c.query)
			n, url := nodes[0], nodes[0].URL()
			n.SQL("CREATE MATERIALIZED VIEW sums AS SELECT k = 'busy' AS busy, sum(n) AS n FROM v GROUP BY 1")
			// Each round adds a row to 20 other keys. The busy one keeps the result of its first two rows.
			round := func(number, busyRows int) {
				t.Helper()
				n.SQL("INSERT INTO s SELECT 'k' || g, %[1]d FROM generate_series(1, 20) g UNION ALL SELECT 'busy', %[1]d * 10000 + g FROM generate_series(1, %d) g", number, busyRows)
				for _, sql := range []string{"SELECT n FROM sums ORDER BY busy", "SELECT sum(n) FROM v GROUP BY k = 'busy' ORDER BY k = 'busy'"} {
					process.At(t, url).AwaitRows(sql, one(fmt.Sprint(20*c.sumOf(number))), one(fmt.Sprint(c.sumOf(2))))
				}
			}
			round(1, 2)
			round(2, 2000)
			awaitRow(t, url, "SHOW VIEWS", `^v\|incomplete\|.*`+c.clause+`.*\("busy"\) aside`)
			awaitRow(t, url, "SHOW VIEWS", `^sums\|incomplete\|`)
			nodes[len(nodes)-1].Kill()
			nodes[len(nodes)-1].Restart()
			round(3, 1)

			n.SQL("CREATE OR REPLACE MATERIALIZED VIEW v AS WITH s AS (SELECT * FROM s WHERE k <> 'busy') %s; ALTER MATERIALIZED VIEW v WAIT FOR REPLACEMENT", c.query)
			awaitRow(t, url, "SHOW VIEWS", `^sums\|live\|`)
			process.At(t, url).AwaitRows("SELECT n FROM sums", one(fmt.Sprint(20*c.sumOf(3))))
		})
	}
}

// A rename and a restore keep both the excluded key and the warning. A widening, which would change the rows, is rejected. An erasure
// computes the view again with all keys.
func TestIncompleteViewNeverLooksComplete(t *testing.T) {
	t.Parallel()
	n := startLimited(t, 1, "SELECT k, max(n) AS n FROM ("+runningText+") r GROUP BY k")[0]
	n.SQL("INSERT INTO s SELECT 'busy', g FROM generate_series(1, 1000) g UNION ALL SELECT 'calm', 1")
	awaitRow(t, n.URL(), "SHOW VIEWS", `^v\|incomplete\|`)
	n.SQL("ALTER MATERIALIZED VIEW v RENAME TO w; ALTER STREAM s RENAME TO events")
	n.SQL("INSERT INTO events VALUES ('calm', 2), ('busy', 1001)")
	const all = "SELECT n FROM w ORDER BY k"
	n.AwaitRows(all, one("64"))
	awaitRow(t, n.URL(), "SHOW VIEWS", `^w\|incomplete\|`)

	command := func(args ...string) {
		process.Output(t, process.Binary(t), args...)
	}
	backup := "file://" + t.TempDir()
	command("backup", backup, "--addr", n.GRPC)
	n.Stop()
	n = process.New(t, "--memory", "512MiB")
	command("restore", backup, "--data", n.Dir)
	n.Restart()
	command("cluster", "grow", "--partitions", "6", "--addr", n.GRPC)
	n.AwaitRows(all, one("64"))
	fails(t, n.URL(), "ALTER MATERIALIZED VIEW w SET (partitions = 6)", "0A000", "")
	awaitRow(t, n.URL(), "SHOW VIEWS", `^w\|incomplete\|`)

	n.SQL("ERASE FROM events WHERE id > 3")
	n.AwaitRows(all, one("96"), one("64"))
	awaitRow(t, n.URL(), "SHOW VIEWS", `^w\|live\|`)
}

func TestKeyReturnsWhenItFits(t *testing.T) {
	t.Parallel()
	n := startLimited(t, 1, runningText)[0]
	n.SQL("CREATE MATERIALIZED VIEW sizes AS SELECT k, count(*) AS n FROM v GROUP BY k; SELECT * FROM sizes")
	n.SQL("INSERT INTO s SELECT 'busy', g FROM generate_series(1, 1000) g UNION ALL SELECT 'calm', 1")
	awaitRow(t, n.URL(), "SHOW VIEWS", `^v\|incomplete\|`)
	n.SQL("ALTER RESOURCE GROUP default RESET (memory_share)")
	n.AwaitRows("SELECT n FROM sizes ORDER BY k", one("1000"), one("1"))
	awaitRow(t, n.URL(), "SHOW VIEWS", `^sizes\|live\|`)
}

func TestSinksAndConsumersAreWarned(t *testing.T) {
	t.Parallel()
	n := startLimited(t, 1, "SELECT k, max(n) AS n FROM ("+runningText+") r GROUP BY k")[0]
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer target.Close()
	n.SQL("CREATE SINK copy FROM v WITH (connector = 'http', url = '%s')", target.URL)
	n.SQL("INSERT INTO s SELECT 'busy', g FROM generate_series(1, 1000) g UNION ALL SELECT 'calm', 1")
	awaitRow(t, n.URL(), "SHOW SINKS", `^copy\|.*incomplete, because view "v"`)

	consumer := process.Kafka(t, kgo.SeedBrokers(n.Kafka), kgo.ConsumeTopics("v"))
	expect := func(key string, warned bool) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), process.Timeout)
		defer cancel()
		got := consumer.PollRecords(ctx, 1).Records()
		if len(got) != 1 {
			t.Fatalf("the consumer has no record for %s", key)
		}
		if headers := fmt.Sprintf("%s", got[0].Headers); string(got[0].Key) != key || strings.Contains(headers, "{warning the result may be incomplete") != warned {
			t.Errorf("got the key %s with %s, want %s", got[0].Key, headers, key)
		}
	}
	expect("calm", true)
	awaitRow(t, n.URL(), "SHOW PROBLEMS", `^view_incomplete\|v\|.*memory_share.*REBUILD`)
	n.SQL("ALTER RESOURCE GROUP default RESET (memory_share); ALTER MATERIALIZED VIEW v REBUILD")
	expect("busy", false)
	n.AwaitRows("SELECT n FROM v ORDER BY k", one("32000"), one("32"))
}

func TestViewIsPausedIfAllKeysAreLarge(t *testing.T) {
	t.Parallel()
	n := startLimited(t, 1, runningText)[0]
	n.SQL("INSERT INTO s SELECT k::text, g FROM generate_series(1, 700) g, generate_series(1, 4) k")
	awaitRow(t, n.URL(), "SHOW PROBLEMS", `^view_failed\|v\|.*resumes automatically`)
	n.SQL("ALTER RESOURCE GROUP default RESET (memory_share)")
	n.AwaitRows("SELECT count(*) FROM v", one("2800"))
	awaitRow(t, n.URL(), "SHOW VIEWS", `^v\|live\|`)
}

// If the key were set aside, the view would keep rows that the table no longer has.
func TestLargeKeyOfTablePausesView(t *testing.T) {
	t.Parallel()
	n := startLimited(t, 1, "SELECT count(*) FROM s")[0]
	n.SQL("CREATE TABLE t (id BIGINT PRIMARY KEY, k TEXT); CREATE MATERIALIZED VIEW w AS WITH s AS (SELECT * FROM t) %s; SELECT * FROM w", runningText)
	n.SQL("INSERT INTO t SELECT g, 'busy' FROM generate_series(1, 2000) g")
	awaitRow(t, n.URL(), "SHOW PROBLEMS", `^view_failed\|w\|.*resumes automatically`)
	n.SQL("DELETE FROM t WHERE id > 2")
	n.AwaitRows("SELECT n FROM w ORDER BY id", one("32"), one("64"))
}
