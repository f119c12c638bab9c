package grow_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

func TestNarrowObjectsAreSpread(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 12)
	c.SQL("CREATE STREAM s (k bigint) WITH (partitions = 1); INSERT INTO s VALUES (1)")
	tables := map[string]int{}
	for i := range 12 {
		c.SQL("CREATE TABLE t%d (id bigint PRIMARY KEY) WITH (partitions = 1)", i)
		c.SQL("CREATE MATERIALIZED VIEW v%d WITH (partitions = 1) AS SELECT k, count(*) FROM s GROUP BY k", i)
		tables[c.Show(fmt.Sprint("SHOW PARTITIONS t", i))[0]["primary"]]++
	}
	for _, n := range c.nodes { // each view has one row
		process.Eventually(t, func() error {
			if views := n.Metric("millrace_view_rows"); views != 4 || tables[n.Name] != 4 {
				return fmt.Errorf("%s leads %v views and %d tables, want 4 of each", n.Name, views, tables[n.Name])
			}
			return nil
		})
	}

	// The statements that span tables, or that bypass the usual path of a write. Only one session is sure to see its own writes.
	s := process.Connect(t, c.URL())
	s.SQL("CREATE TABLE child (id bigint PRIMARY KEY, parent bigint REFERENCES t5 ON DELETE CASCADE, u text UNIQUE) WITH (partitions = 2)")
	s.SQL("INSERT INTO t5 SELECT generate_series(1, 100); INSERT INTO child SELECT id, id, id::text FROM t5")
	s.Fails("INSERT INTO child VALUES (0, 1, '1')", "23505", "duplicate")
	s.SQL("BEGIN; DELETE FROM t5 WHERE id > 60; INSERT INTO t7 SELECT id FROM child; COMMIT")
	s.Expect("SELECT (SELECT count(*) FROM child), (SELECT count(*) FROM t7), (SELECT u FROM child WHERE id = 7)", "[[60 60 7]]")
	s.SQL("TRUNCATE t5, child; ALTER TABLE t7 ADD COLUMN twice bigint GENERATED ALWAYS AS (2 * id) STORED")
	s.Expect("SELECT (SELECT count(*) FROM child), sum(twice) FROM t7", "[[0 3660]]")
}

// Kafka clients read a view as a topic from the partitions that the view has.
func TestTopicOfSpreadView(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 4)
	c.SQL("CREATE STREAM s (k bigint); INSERT INTO s SELECT generate_series(1, 50)")
	for _, name := range []string{"a", "b", "c", "v"} {
		c.SQL("CREATE MATERIALIZED VIEW %s WITH (partitions = 1) AS SELECT k, count(*) FROM s GROUP BY k", name)
	}
	c.SQL("ALTER MATERIALIZED VIEW v SET (partitions = 2)")
	c.grow(8)
	c.SQL("ALTER MATERIALIZED VIEW v SET (partitions = 8)")
	ctx, cancel := context.WithTimeout(t.Context(), process.Timeout)
	defer cancel()
	consumer, keys := process.Kafka(t, kgo.SeedBrokers(c.Kafka), kgo.ConsumeTopics("v")), map[string]bool{}
	for len(keys) < 50 {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %d keys: %v", len(keys), err)
		}
		fetches.EachRecord(func(r *kgo.Record) { keys[string(r.Key)] = true })
	}
}

func TestCoordinatorsFollowGrowth(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 1)
	c.SQL("CREATE STREAM s (n bigint)")
	ctx, cancel := context.WithTimeout(t.Context(), process.Timeout)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	admin, names := kadm.NewClient(process.Kafka(t, kgo.SeedBrokers(c.Kafka))), make([]string, 90)
	for i := range names {
		names[i] = fmt.Sprint("g", i)
		must(admin.CommitAllOffsets(ctx, names[i], kadm.Offsets{"s": {0: {Topic: "s", At: int64(i), LeaderEpoch: -1}}}))
	}
	var producers []*kgo.Client
	for i := range 6 {
		p := process.Kafka(t, kgo.SeedBrokers(c.Kafka), kgo.TransactionalID(fmt.Sprint("p", i)))
		must(p.BeginTransaction())
		must(p.ProduceSync(ctx, &kgo.Record{Topic: "s", Value: fmt.Appendf(nil, `{"n":%d}`, i)}).FirstErr())
		producers = append(producers, p)
	}
	must(producers[0].EndTransaction(ctx, kgo.TryCommit))
	c.grow(3)
	c.grow(12, "--widen")
	for i, p := range producers[1:] {
		must(p.EndTransaction(ctx, i != 0))
	}
	c.Await("SELECT string_agg(n::text, '' ORDER BY n) FROM s", "[[02345]]")

	check := func() error {
		admin := kadm.NewClient(process.Kafka(t, kgo.SeedBrokers(c.Kafka)))
		for _, found := range []kadm.FindCoordinatorResponses{admin.FindGroupCoordinators(ctx, names...), admin.FindTxnCoordinators(ctx, names...)} {
			byNode := map[int32]int{}
			found.Each(func(r kadm.FindCoordinatorResponse) { byNode[r.NodeID]++ })
			if err := found.Error(); err != nil || len(byNode) != 3 {
				return fmt.Errorf("the coordinators are %v: %v", byNode, err)
			}
		}
		for i, name := range names {
			if offsets, err := admin.FetchOffsets(ctx, name); err != nil {
				return err
			} else if at := offsets["s"][0].At; at != int64(i) {
				t.Fatalf("group %s has the offset %d", name, at)
			}
		}
		if rows, err := c.Try("SHOW GROUPS"); err != nil || len(rows) != len(names) {
			return fmt.Errorf("%d groups are listed: %v", len(rows), err)
		}
		return nil
	}
	process.Eventually(t, check)
	for _, n := range c.nodes[1:] {
		n.Restart()
		c.settle()
	}
	process.Eventually(t, check)
}

// The view is widened first. Its stream is then the limit, and a problem has the statement for that.
func TestSaturatedViewIsWidened(t *testing.T) {
	testsize.Slow(t) // and it needs a core of its own
	c := startCluster(t, 3, 6)
	c.SQL("CREATE STREAM s (k bigint) WITH (partitions = 1)")
	const view = "MATERIALIZED VIEW v WITH (partitions = 1) AS SELECT k % 100 AS k, count(*) AS n, max(md5(repeat(k::text, 100000))) FROM s GROUP BY 1"
	c.SQL("CREATE %s", view)
	rows := 0
	writeUntil := func(done func() bool) {
		t.Helper()
		for ; !done(); rows += 1000 {
			if rows > 2_000_000 {
				t.Fatalf("problems: %v", c.Show("SHOW PROBLEMS"))
			}
			c.SQL("INSERT INTO s SELECT generate_series(1000, 1999); SELECT sum(n) FROM v")
		}
	}
	writeUntil(func() bool { return c.width("VIEWS", "v") == 2 })
	writeUntil(func() bool {
		return slices.ContainsFunc(c.Show("SHOW PROBLEMS"), func(p map[string]string) bool {
			return p["problem"] == "saturated" && strings.Contains(p["advice"], "ALTER STREAM s SET (partitions = 2)")
		})
	})
	c.Await("SELECT sum(n) FROM v", fmt.Sprintf("[[%d]]", rows))
	if c.SQL("CREATE OR REPLACE %s", view); c.width("VIEWS", "v") != 2 || c.width("STREAMS", "s") != 1 {
		t.Errorf("the view has %d partitions, and the stream %d", c.width("VIEWS", "v"), c.width("STREAMS", "s"))
	}
}
