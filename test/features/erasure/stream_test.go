package erasure

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// fill appends records of which a few have the marker, and a few the control.
func fill(n *process.Node, from, to int) {
	n.SQL(`INSERT INTO s SELECT i, CASE i %% 9001 WHEN 7 THEN '%s' WHEN 8 THEN '%s' ELSE 'u' || i %% 5 END, md5(i::text) || md5((-i)::text)
		FROM generate_series(%d, %d) i`, marker, control, from, to)
}

func awaitEviction(t *testing.T, n *process.Node) {
	process.Eventually(t, func() error {
		s := n.Show("SHOW STREAMS")[0]
		local, _ := strconv.Atoi(s["local_bytes"])
		if all, _ := strconv.Atoi(s["bytes"]); local > all/2 {
			return fmt.Errorf("not evicted: %v", s)
		}
		return nil
	})
}

// produce appends a committed and an aborted Kafka transaction, each with a marked and an unmarked record.
func produce(t *testing.T, n *process.Node) {
	c := kafka(t, n, kgo.TransactionalID("t"), kgo.DefaultProduceTopic("s"), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	for _, outcome := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		must(t, c.BeginTransaction())
		must(t, c.ProduceSync(t.Context(), kgo.KeyStringRecord("k", `{"who":"`+marker+`"}`), kgo.KeyStringRecord("k", `{"who":"kafka"}`)).FirstErr())
		must(t, c.EndTransaction(t.Context(), outcome))
	}
}

const digest = "SELECT count(*), sum(_offset * coalesce(id, 1)), max(who) FROM s"

func TestStreamOnThreeNodesWithArchive(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	nodes, archive := startCluster(t, 3), t.TempDir()
	n := nodes[0]
	run(t, "cluster", "archive", archive, "--addr", n.GRPC)
	n.SQL(`CREATE STREAM s (id BIGINT, who TEXT, note TEXT) WITH (key = 'id', local_retention = '0')`)
	produce(t, n)
	fill(n, 1, 44000)
	awaitEviction(t, n)
	n.SQL(`ALTER STREAM s SET (local_retention = '1 day');
		CREATE MATERIALIZED VIEW counts AS SELECT who, count(*) AS n FROM s GROUP BY who;
		CREATE MATERIALIZED VIEW top AS SELECT max(who), sum(n) FROM counts`)
	produce(t, n)
	fill(n, 44001, 55000)
	await(t, n, "SELECT count(*) FROM s", "55004", true)
	for _, dir := range []string{archive, n.Dir} {
		if filesWith(t, dir, marker) == nil {
			t.Fatal("the search does not find the marker in", dir)
		}
	}
	want, records, consumed := fmt.Sprint(n.SQL(digest+" WHERE who <> '%s'", marker)), unmarked(read(t, n, "s")), unmarked(consume(t, n, "s", 55008))
	check := func(n *process.Node) {
		t.Helper()
		n.Expect(digest, want)
		n.Expect("SELECT count(*) FROM s", "[[54995]]")
		expectLines(t, "read", read(t, n, "s"), records)
		expectLines(t, "Kafka", consume(t, n, "s", len(consumed)), consumed)
	}

	nodes[2].Kill()
	await(t, n, digest, "", true)
	n.SQL("ERASE FROM s WHERE who = '%s'", marker)
	check(nodes[1])
	await(t, n, "SHOW JOBS", "rewrite logs.*node n2", true)
	n.Expect("TABLE top", "[[u4 54995]]")

	nodes[2].Restart()
	expectPlaces(t, awaitReport(t, n), "view counts", "f: rebuilt", "view top", "f: rebuilt", "archive", "f")
	expectGone(t, archive, n.Dir, nodes[1].Dir, nodes[2].Dir)
	n.AwaitInSync(3)
	n.Kill()
	await(t, nodes[2], digest, "", true)
	check(nodes[2])
}

func TestDerivedLogs(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1)[0]
	n.SQL(`CREATE STREAM s (who TEXT, n BIGINT) WITH (partitions = 5);
		CREATE MATERIALIZED VIEW sums AS SELECT who, sum(n) FROM s GROUP BY who;
		CREATE MATERIALIZED VIEW copied AS SELECT who FROM s;
		CREATE MATERIALIZED VIEW sum_history AS WITH c AS CHANGELOG FROM sums SELECT who, sum, changelog_op FROM c;
		CREATE MATERIALIZED VIEW copy_history AS WITH c AS CHANGELOG FROM copied SELECT who, changelog_op FROM c;
		CREATE QUEUE q ON s`)
	n.SQL("INSERT INTO s VALUES ('%s', 1), ('%s', 1)", marker, control)
	consume(t, n, "sums", 2)
	for range 2 {
		n.SQL("REJECT '%s'", n.Show("RECEIVE 1 FROM q WAIT '1 minute'")[0]["_receipt"])
	}
	n.SQL("INSERT INTO s VALUES ('%s', 2), ('%s', 2)", marker, control)
	copied := unmarked(consume(t, n, "copied", 4))
	must(t, kafka(t, n).ProduceSync(t.Context(), &kgo.Record{Topic: "s", Value: []byte(marker)}).FirstErr())

	n.SQL("ERASE FROM dead_letters('s') WHERE raw LIKE '%%%s%%'; ERASE FROM s AS x WHERE x.who = '%[1]s'", marker)
	if jobs := n.Show("RECEIVE 10 FROM q WAIT '1 minute'"); len(jobs) != 1 || jobs[0]["who"] != control {
		t.Errorf("received %v", jobs)
	}
	expectPlaces(t, awaitReport(t, n), "queue q", "f", "topic copied", "f", "changelog sums_changelog", "t", "view sum_history", "t.*sums_changelog", "view copy_history", "f")
	expectGone(t, n.Dir)
	n.Expect("SELECT sum, changelog_op FROM sum_history ORDER BY 1, 2", "[[1 1] [1 4] [3 3]]")
	n.Expect("SELECT changelog_op FROM copy_history", "[[1] [1]]")
	n.Expect("SELECT job->>'who' FROM q_dead", "[["+control+"]]")
	expectLines(t, "the view's topic", consume(t, n, "copied", 2), copied)
}

func TestViewsThatWouldChangeAreReported(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1)[0]
	n.SQL(`CREATE STREAM s (who TEXT); CREATE STREAM other (who TEXT); CREATE VIEW plain AS TABLE s;
		CREATE MATERIALIZED VIEW total AS SELECT who, count(*) FROM (TABLE s UNION ALL TABLE other) a GROUP BY who;
		CREATE MATERIALIZED VIEW above AS SELECT max(who) FROM total;
		CREATE MATERIALIZED VIEW stale AS TABLE plain;
		CREATE ALERT timed WITH (for = '1 hour') AS SELECT who FROM s GROUP BY who;
		CREATE ALERT quiet AS SELECT who FROM s GROUP BY who HAVING count(*) > 5;
		CREATE OR REPLACE VIEW plain AS SELECT who FROM s WHERE false`)
	n.SQL("INSERT INTO other VALUES ('old'), ('%s'); INSERT INTO s VALUES ('%[1]s'), ('%s'); TRUNCATE other", marker, control)
	n.SQL("ERASE FROM s WHERE who = '%s'", marker)
	expectPlaces(t, awaitReport(t, n), "view total", `t.*expired rows of "other"`, "view above", "t.*its input", "view stale", "t.*plain view", "view timed", "t.*instances", "view quiet", "f")
	n.Expect("SELECT (SELECT count(*) FROM total), (SELECT count(*) FROM stale)", "[[3 2]]")

	n.SQL("DROP ALERT timed; DROP MATERIALIZED VIEW stale; ALTER MATERIALIZED VIEW total REBUILD WITH (allow_data_loss = true); ERASE FROM s WHERE false")
	expectPlaces(t, awaitReport(t, n), "view total", "f", "view above", "f")
	expectGone(t, n.Dir)
}
