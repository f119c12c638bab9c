package replace

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

func TestAllReadersSwitchAtOneTick(t *testing.T) {
	n := start(t)
	hook := newWebhook(t)
	n.SQL(`CREATE VIEW leaders AS SELECT * FROM standings WHERE total > 0;
		CREATE MATERIALIZED VIEW diamond AS SELECT p.team, p.points, l.total FROM points p JOIN leaders l USING (team);
		CREATE ALERT runaway AS SELECT team FROM standings WHERE total > 2;
		CREATE SINK hook FROM standings WITH (connector = 'webhook', url = '%s');
		CREATE MATERIALIZED VIEW v0 AS SELECT * FROM standings`, hook.url)
	for i := range 12 {
		n.SQL("CREATE MATERIALIZED VIEW v%d AS SELECT team, total + 1 AS total FROM v%d", i+1, i)
	}
	hook.expect(t, `upsert {"team":"ants","total":2}`, `upsert {"team":"bees","total":0}`)
	const progress = " WITH (progress = true)"
	readers := []struct {
		next             subscriber
		snapshot, change string
	}{
		{subscribe(t, n, "SUBSCRIBE TO points"+progress), "[1 ants 2] [1 bees 0]", "[-1 ants 2] [1 ants 3]"},
		{subscribe(t, n, "SUBSCRIBE TO leaders"+progress), "[1 ants 2]", "[-1 ants 2] [1 ants 3]"},
		{subscribe(t, n, "SUBSCRIBE TO diamond"+progress), "[1 ants 2 2]", "[-1 ants 2 2] [1 ants 3 3]"},
		{subscribe(t, n, "SUBSCRIBE TO (SELECT total FROM v12 WHERE team = 'ants')"+progress), "[1 14]", "[-1 14] [1 15]"},
		{subscribe(t, n, "SUBSCRIBE TO (SELECT team, _state FROM runaway)"+progress), "", "[1 ants firing]"},
		{events(t, n), "[1 ants 2] [1 bees 0]", "[-1 ants 2] [1 ants 3]"},
	}
	for _, r := range readers {
		r.next.expect(t, r.snapshot)
	}
	consumer := process.Kafka(t, kgo.SeedBrokers(n.Kafka), kgo.ConsumeTopics("standings"))
	consume := func() *kgo.Record {
		fetches := consumer.PollRecords(bounded(t), 1)
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		return fetches.Records()[0]
	}
	consume()
	consume()

	n.SQL("%s", perWin(3))
	tick := hook.expect(t, `upsert {"team":"ants","total":3}`)
	for i, r := range readers {
		if got := r.next.expect(t, r.change); got != tick {
			t.Errorf("subscriber %d switched at tick %s, and the sink at %s", i, got, tick)
		}
	}
	if r := consume(); string(r.Value) != `{"team":"ants","total":3}` || string(r.Headers[0].Value) != tick {
		t.Errorf("the consumer got %s with %s, want tick %s", r.Value, r.Headers, tick)
	}
	n.SQL("INSERT INTO scores VALUES ('bees', true)")
	hook.expect(t, `upsert {"team":"bees","total":3}`)
	readers[2].next.expect(t, "[1 bees 3 3]")

	// The old chain, which is still in the catalog, must not get in the way.
	n.SQL("DROP MATERIALIZED VIEW points CASCADE; DROP STREAM scores")
	n.Expect("SHOW VIEWS", "[]")
}

func TestAddedColumns(t *testing.T) {
	n := start(t)
	hook := newWebhook(t)
	n.SQL(`CREATE VIEW plain AS SELECT * FROM points;
		CREATE MATERIALIZED VIEW copied AS SELECT * FROM points;
		CREATE MATERIALIZED VIEW joined AS SELECT team, games FROM points JOIN (SELECT team, count(*) AS games FROM scores GROUP BY team) g USING (team);
		CREATE FUNCTION best() RETURNS BIGINT RETURN (SELECT max(points) FROM points);
		CREATE SINK hook FROM points WITH (connector = 'webhook', url = '%s');
		ALTER MATERIALIZED VIEW standings RENAME TO renamed;
		CREATE MATERIALIZED VIEW standings AS SELECT * FROM renamed;
		ALTER MATERIALIZED VIEW renamed RENAME TO middle`, hook.url)
	hook.expect(t, `upsert {"team":"ants","points":2}`, `upsert {"team":"bees","points":0}`)
	whole := subscribe(t, n, "SUBSCRIBE TO points WITH (progress = true)")
	whole.expect(t, "[1 ants 2] [1 bees 0]")

	n.SQL("%s", strings.Replace(perWin(3), " FROM", ", count(*) AS games FROM", 1)+wait)
	whole.expect(t, "[-1 ants 2] [1 ants 3]")
	hook.expect(t, `upsert {"team":"ants","points":3,"games":1}`, `upsert {"team":"bees","points":0,"games":1}`)
	for _, view := range []string{"plain", "copied", "standings"} {
		n.Expect("SELECT * FROM "+view+" ORDER BY 1", "[[ants 3] [bees 0]]")
	}
	n.Expect("SELECT best()", "[[3]]")

	// The added column becomes a part of the key, which the sink cannot follow.
	regroup := "CREATE OR REPLACE MATERIALIZED VIEW points AS SELECT team, sum(1) AS points, count(*) AS games, won FROM scores GROUP BY team, won"
	n.Fails(regroup, "2BP01", `sink "hook"`)
	n.SQL("DROP SINK hook; INSERT INTO scores VALUES ('ants', false); %s", regroup+wait)
	for _, view := range []string{"plain", "copied"} {
		n.Expect("SELECT * FROM "+view+" WHERE team = 'ants'", "[[ants 1] [ants 1]]")
	}
	n.Expect("SELECT * FROM joined ORDER BY 1", "[[ants 2] [ants 2] [bees 1]]")
}

func TestDependentsKeepTheirProperties(t *testing.T) {
	n := start(t)
	n.SQL(`CREATE ROLE root SUPERUSER LOGIN PASSWORD 'secret'`)
	as(t, n, "root", `CREATE ROLE ann LOGIN PASSWORD 'secret'; CREATE ROLE bob LOGIN PASSWORD 'secret'; CREATE ROLE cy LOGIN PASSWORD 'secret';
		GRANT CREATE ON SCHEMA public TO ann, bob; GRANT SELECT ON scores TO ann; ALTER MATERIALIZED VIEW points OWNER TO ann;
		CREATE STREAM fines (team TEXT); INSERT INTO fines VALUES ('bees'); GRANT SELECT ON points, fines TO bob;
		COMMENT ON COLUMN points.points IS 'so far'`)
	as(t, n, "bob", `CREATE MATERIALIZED VIEW fined WITH (start = 'now', history = '1 hour') AS SELECT team, points FROM fines JOIN points USING (team);
		CREATE INDEX by_points ON fined (points); COMMENT ON MATERIALIZED VIEW fined IS 'recent'; GRANT SELECT ON fined TO cy`)
	as(t, n, "root", "INSERT INTO fines VALUES ('ants')")
	describe := func() string {
		return as(t, n, "root", "SHOW CREATE MATERIALIZED VIEW fined") + as(t, n, "root", `SELECT pg_get_userbyid(relowner), relacl, obj_description(oid, 'pg_class'),
			col_description('points'::regclass, 2), (SELECT indexdef FROM pg_indexes WHERE tablename = 'fined') FROM pg_class WHERE relname = 'fined'`)
	}
	before := describe()
	for _, points := range []int{3, 4} { // ann cannot read fines herself
		as(t, n, "ann", perWin(points)+wait)
		if got, want := as(t, n, "cy", "SELECT * FROM fined"), fmt.Sprintf("[[ants %d]]", points); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if after := describe(); after != before || !strings.Contains(after, "recent so far CREATE INDEX by_points") {
		t.Errorf("before: %s\nafter: %s", before, after)
	}
	process.At(t, urlOf(n, "bob")).Fails("ALTER MATERIALIZED VIEW points CANCEL REPLACEMENT", "42501", "points")
	as(t, n, "root", "REVOKE SELECT ON fines FROM bob")
	process.At(t, urlOf(n, "root")).Fails(perWin(5), "42501", `"fined"`)
}

func TestRefusals(t *testing.T) {
	n := start(t)
	n.SQL(`CREATE STREAM visits (at TIMESTAMPTZ, WATERMARK FOR at AS at);
		CREATE MATERIALIZED VIEW minutes AS SELECT window_start, window_end, count(*) AS n FROM TUMBLE(visits, at, INTERVAL '1 minute') GROUP BY 1, 2;
		CREATE MATERIALIZED VIEW closed WITH (emit = 'final') AS SELECT * FROM minutes`)
	for _, c := range [][3]string{
		{"points AS SELECT team FROM scores", "42P16", "cannot drop columns"},
		{"points AS SELECT team, count(*) AS wins FROM scores GROUP BY team", "42P16", "cannot change name"},
		{"points AS SELECT team, team AS points FROM scores", "42P16", "cannot change data type"},
		{"points AS SELECT team, total AS points FROM standings", "42P17", "depends on it"},
	} {
		process.At(t, n.URL()).Fails("CREATE OR REPLACE MATERIALIZED VIEW "+c[0], c[1], c[2])
	}
	_, err := n.Try("CREATE OR REPLACE MATERIALIZED VIEW minutes AS SELECT min(at) AS window_start, max(at) AS window_end, count(*) AS n FROM visits")
	if !strings.Contains(fmt.Sprint(err), `"closed" depends on it and could not be rebuilt`) {
		t.Errorf("a dependent that cannot be planned: %v", err)
	}
	if got := len(n.SQL("SHOW VIEWS")); got != 4 {
		t.Errorf("%d views are left", got)
	}
}

func TestFailureAndCancellation(t *testing.T) {
	n := start(t)
	n.SQL(`CREATE FUNCTION fragile(n BIGINT) RETURNS BIGINT LANGUAGE javascript AS 'const a = []; while (n == 7) a.push(new Uint8Array(1e8)); return n';
		CREATE MATERIALIZED VIEW top AS SELECT team, fragile(total) AS total FROM standings;
		CREATE MATERIALIZED VIEW leaf AS SELECT * FROM points`)
	n.Fails(perWin(7)+wait, "55000", `the new "top" has failed`)
	process.Eventually(t, func() error {
		if problems := fmt.Sprint(n.SQL("SHOW PROBLEMS")); !strings.Contains(problems, "ALTER MATERIALIZED VIEW points CANCEL REPLACEMENT") {
			return fmt.Errorf("the failure is not reported: %s", problems)
		}
		return nil
	})
	n.Restart()
	n.SQL("INSERT INTO scores VALUES ('bees', true)")
	n.Await("SELECT * FROM points JOIN top USING (team) ORDER BY 1", "[[ants 2 2] [bees 2 2]]")

	for _, statement := range []string{
		"ALTER MATERIALIZED VIEW standings RENAME TO other",
		"ALTER MATERIALIZED VIEW standings CANCEL REPLACEMENT",
	} {
		process.At(t, n.URL()).Fails(statement, "55006", "standings")
	}
	if _, err := n.Try("SET statement_timeout = 200; CREATE OR REPLACE MATERIALIZED VIEW leaf AS SELECT team, 0::bigint AS points FROM points"); err == nil {
		t.Error("a view was replaced while it was being rebuilt")
	}
	n.SQL("DROP MATERIALIZED VIEW leaf; ALTER MATERIALIZED VIEW points CANCEL REPLACEMENT")
	if got := n.SQL("SHOW VIEWS"); len(got) != 3 {
		t.Errorf("after the cancellation: %v", got)
	}
	n.SQL("%s; %s", perWin(7), perWin(5)+wait) // the second statement supersedes the first
	n.Expect("SELECT * FROM top ORDER BY 1", "[[ants 5] [bees 5]]")
}

func TestWarningOfRemovedRecords(t *testing.T) {
	n := start(t)
	n.SQL("ALTER STREAM scores SET (retention = '7 days')")
	if got := warnings(t, n, perWin(3)+wait); got != "" {
		t.Errorf("no record was removed, but: %s", got)
	}
	n.SQL("TRUNCATE scores")
	if got := warnings(t, n, strings.Replace(perWin(4), " AS ", allowLoss+"AS ", 1)+wait); !strings.Contains(got, `removed rows of "scores"`) {
		t.Errorf("got %q", got)
	}
}

// TestLaggingReaders resumes a sink and a subscription from before two replacements and a crash.
func TestLaggingReaders(t *testing.T) {
	n := start(t)
	hook := newWebhook(t)
	n.SQL("CREATE SINK hook FROM standings WITH (connector = 'webhook', url = '%s')", hook.url)
	tick := hook.expect(t, `upsert {"team":"ants","total":2}`, `upsert {"team":"bees","total":0}`)
	process.Eventually(t, func() error {
		if rows, err := n.Try("SELECT 1 FROM _sinks WHERE tick >= " + tick); len(rows) == 0 {
			return fmt.Errorf("the sink has not saved its position: %v", err)
		}
		return nil
	})
	n.SQL("ALTER SINK hook PAUSE; %s; %s", perWin(3)+wait, perWin(4)+wait)
	subscribe(t, n, "SUBSCRIBE TO standings WITH (progress = true) AFTER TICK "+tick).expect(t, "[-1 ants 2] [1 ants 4]")
	n.Restart()
	n.SQL("ALTER SINK hook RESUME")
	hook.expect(t, `upsert {"team":"ants","total":4}`)
}

// TestSinkWithoutKey replaces an append-only view by one that lacks a row that the sink has written.
func TestSinkWithoutKey(t *testing.T) {
	n := start(t)
	hook := newWebhook(t)
	n.SQL(`CREATE MATERIALIZED VIEW games AS SELECT team FROM scores WHERE won;
		CREATE SINK hook FROM games WITH (connector = 'webhook', url = '%s')`, hook.url)
	hook.expect(t, `upsert {"team":"ants"}`)
	if got := warnings(t, n, "CREATE OR REPLACE MATERIALIZED VIEW games AS SELECT team FROM scores WHERE NOT won"); !strings.Contains(got, `sink "hook" has no key`) {
		t.Errorf("got %q", got)
	}
	hook.expect(t, `upsert {"team":"bees"}`)
	if sink := n.Show("SHOW SINKS")[0]; !strings.Contains(sink["last_error"], "keeps rows") {
		t.Errorf("the removal is not reported: %v", sink)
	}
}

// TestIntegerColumns changes columns between an INTEGER and arithmetic on it, which have the same type in PostgreSQL.
func TestIntegerColumns(t *testing.T) {
	n := start(t)
	n.SQL(`CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 5), (2, 2000000000);
		CREATE MATERIALIZED VIEW low AS SELECT * FROM t;
		CREATE MATERIALIZED VIEW mid AS SELECT id, v AS plain, v + 1 AS computed, v::bigint AS wide FROM low;
		CREATE MATERIALIZED VIEW top AS SELECT * FROM mid`)
	const mid = "CREATE OR REPLACE MATERIALIZED VIEW mid AS SELECT id, %s AS plain, v AS computed, %s AS wide FROM low"
	n.Fails(fmt.Sprintf(mid, "v::bigint", "v::bigint"), "42P16", `"plain"`)
	n.Fails(fmt.Sprintf(mid, "v", "v"), "42P16", `"wide"`)
	n.SQL(mid+"; ALTER MATERIALIZED VIEW mid WAIT FOR REPLACEMENT", "v * 10", "v::bigint")
	const want = "[[1 50 5] [2 <NULL> 2000000000]]"
	n.Expect("SELECT id, plain, computed FROM top ORDER BY 1", want)
	n.SQL("CREATE OR REPLACE MATERIALIZED VIEW low AS SELECT id, v FROM t; ALTER MATERIALIZED VIEW low WAIT FOR REPLACEMENT")
	n.Expect("SELECT id, plain, computed FROM top ORDER BY 1", want)
}
