package queues

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

func TestStatements(t *testing.T) {
	onClusters(t, map[string]func(a, b *session){
		"receipts": receipts, "transactions": transactions, "retries": retries, "poison": poison, "delays": delays, "ordering": ordering,
		"views": views, "duplicates": duplicateRows, "definitions": definitions, "widening": widening,
	})
}

func receipts(a, b *session) {
	a.do("CREATE STREAM s (id INT, note TEXT); INSERT INTO s VALUES (1, 'it''s'), (2, NULL); CREATE QUEUE q ON s; CREATE QUEUE later ON s WITH (start = 'now')")
	a.awaitCounts("q", "2|0|0 0|0|0|0")
	r := a.receive("1|it's|1 2||1", "10 FROM q")
	b.receive("", "FROM q")
	b.do("ACKNOWLEDGE %s", r[0])
	for _, verb := range []string{"ACKNOWLEDGE", "RELEASE", "REJECT", "EXTEND"} {
		a.fails("55000", "%s %s, %s", verb, r[1], r[0]) // and changes nothing
		for _, malformed := range []string{"''", "'x'", "7", r[1][:len(r[1])-3] + "'", "'00" + r[1][1:]} {
			a.fails("22P02", "%s %s", verb, malformed)
		}
	}
	a.do("RELEASE %s", r[1])
	again := b.receive("2||2", "10 FROM q")
	a.fails("55000", "ACKNOWLEDGE %s", r[1])
	check(a, a.conn.ExecParams(a.Context(), "EXTEND $1 FOR $2", [][]byte{[]byte(strings.Trim(again[0], "'")), []byte("1 ms")}, nil, nil, nil).Read().Err)
	b.do("ACKNOWLEDGE %s", b.receive("2||3", "FROM q WAIT '1 minute'")[0])
	a.awaitCounts("q", "0|0|0 2|2|0|0")

	a.do("INSERT INTO s VALUES (3, 'new')")
	b.receive("3|new|1", "10 FROM later WAIT '1 minute'")
	a.fails("57014", "SET statement_timeout = 100; RECEIVE FROM later WAIT '1 hour'")
	for _, arguments := range []string{"0 FROM q", "10001 FROM q", "1.5 FROM q", "FROM q WAIT '-1 second'", "FROM q WAIT '1 month'"} {
		b.fails("22023", "RECEIVE %s", arguments)
	}
	b.fails("42809", "RECEIVE FROM s")
	b.fails("42P01", "RECEIVE FROM missing")
	b.fails("25006", "BEGIN READ ONLY; RECEIVE FROM q")
}

func transactions(a, b *session) {
	a.do("CREATE STREAM s (id INT); CREATE TABLE done (id INT PRIMARY KEY); CREATE QUEUE q ON s; INSERT INTO s VALUES (1)")
	r := a.receive("1|1", "FROM q")[0]
	a.do("BEGIN; INSERT INTO done VALUES (1); ACKNOWLEDGE %s; ROLLBACK", r)
	a.do("BEGIN; SAVEPOINT p; ACKNOWLEDGE %s; ROLLBACK TO p; RELEASE p; COMMIT", r)
	a.fails("55000", "INSERT INTO done VALUES (2); ACKNOWLEDGE %s; ACKNOWLEDGE %[1]s", r)
	a.fails("23505", "ACKNOWLEDGE %s; INSERT INTO done VALUES (3), (3)", r)

	a.do("BEGIN; INSERT INTO done VALUES (4); ACKNOWLEDGE %s", r)
	b.do("RELEASE %s", r)
	r = b.receive("1|2", "FROM q")[0]
	a.fails("55000", "COMMIT")

	a.do("BEGIN; INSERT INTO done VALUES (5); ACKNOWLEDGE %s", r)
	b.do("BEGIN; INSERT INTO done VALUES (6); INSERT INTO s VALUES (2); ACKNOWLEDGE %s; COMMIT", r)
	a.fails("55000", "COMMIT")
	a.receive("2|1", "10 FROM q WAIT '1 minute'")
	a.expect("6", "SELECT * FROM done") // a worker sees what was committed with its job
}

func retries(a, b *session) {
	a.do("CREATE STREAM s (id INT); CREATE QUEUE q ON s WITH (max_attempts = 3, backoff = '200 ms', dead_letters = 'failed'); CREATE QUEUE other ON s; INSERT INTO s VALUES (1)")
	r := a.receive("1|1", "FROM q")[0]
	for i, want := range []string{"1|2", "1|3"} {
		began := time.Now()
		a.do("RELEASE %s", r)
		if r = b.receive(want, "FROM q WAIT '1 minute'")[0]; time.Since(began) < 150*time.Millisecond<<i {
			a.Errorf("attempt %s came after %v", want, time.Since(began))
		}
	}
	a.do("RELEASE %s REASON 'no \"route\"'; INSERT INTO s VALUES (2)", r)
	a.do("REJECT %s", a.receive("2|1", "10 FROM q")[0])
	a.await(`no "route"|3|{"id": 1} rejected|1|{"id": 2}`, "SELECT reason, attempts, job FROM failed ORDER BY job->>'id'")

	a.do("ALTER STREAM s ADD COLUMN note TEXT; ALTER QUEUE q REDRIVE; ALTER QUEUE q REDRIVE")
	back := a.receive("1||1 2||1", "10 FROM q")
	a.do("ACKNOWLEDGE %s; REJECT %s", back[0], back[1])
	a.awaitCounts("q", "0|0|0 1|5|3|0")
	a.do("ALTER QUEUE q REDRIVE")
	a.receive("2||1", "10 FROM q")
	a.receive("1||1 2||1", "10 FROM other") // the stream has no copies
}

// poison has a worker that crashes whenever its batch has job 3.
func poison(a, _ *session) {
	a.do("CREATE STREAM s (id INT); CREATE QUEUE q ON s WITH (max_attempts = 2); INSERT INTO s SELECT generate_series(1, 8)")
	a.awaitCounts("q", "8|0|0 0|0|0|0")
	for !strings.HasPrefix(a.counts("q"), "0|") {
		jobs := a.do("RECEIVE 8 FROM q WAIT '100 ms'")
		for _, job := range jobs {
			if strings.Contains(" "+jobs.String(), " 3|") {
				a.do("EXTEND %s FOR '0'", receiptOf(job))
			} else {
				a.do("ACKNOWLEDGE %s", receiptOf(job))
			}
		}
	}
	a.await("3|2|lock timeout", "SELECT job->>'id', attempts, reason FROM q_dead")
}

func delays(a, _ *session) {
	a.do("CREATE STREAM s (id INT, at TIMESTAMPTZ); CREATE QUEUE q ON s WITH (deliver_at = 'at')")
	a.do("INSERT INTO s SELECT 0, now() + g * interval '1 hour' FROM generate_series(1, 5000) g; INSERT INTO s VALUES (1, NULL), (2, '2001-01-01Z'), (0, 'infinity')")
	a.awaitCounts("q", "5003|0|5001 0|0|0|0")
	a.receive("1||1 2|2001-01-01 00:00:00+00|1", "10 FROM q")
	due := time.Now().Add(time.Second)
	a.do("INSERT INTO s VALUES (3, '%s')", due.Format(time.RFC3339Nano))
	if jobs := a.do("RECEIVE 10 FROM q WAIT '1 minute'"); len(jobs) != 1 || jobs[0][0] != "3" || time.Now().Before(due) {
		a.Errorf("received %v, %v before its time", jobs, time.Until(due))
	}
	a.fails("2BP01", "ALTER STREAM s DROP COLUMN at")
	a.do("TRUNCATE s")
	a.awaitCounts("q", "0|0|0 0|0|0|5004")
}

func ordering(a, b *session) {
	a.do("CREATE STREAM s (k TEXT, n INT) WITH (key = 'k', partitions = 1); CREATE QUEUE q ON s WITH (ordered = true)")
	a.do("INSERT INTO s SELECT 'a', generate_series(1, 3000); INSERT INTO s VALUES ('b', 1), ('b', 2)")
	r := a.receive("a|1|1 b|1|1", "10 FROM q")
	b.receive("", "10 FROM q")
	b.do("RELEASE %s; ACKNOWLEDGE %s", r[0], r[1])
	r = b.receive("a|1|2 b|2|1", "10 FROM q")
	a.do("REJECT %s", r[0])
	a.receive("a|2|1", "10 FROM q WAIT '1 minute'")
}

func widening(a, _ *session) {
	a.do("CREATE STREAM s (k INT, n INT) WITH (key = 'k', partitions = 1); CREATE QUEUE q ON s WITH (ordered = true)")
	a.do("INSERT INTO s SELECT generate_series(1, 4), 1; ALTER STREAM s SET (partitions = 7); INSERT INTO s SELECT generate_series(1, 4), 2")
	r := a.receive("1|1|1 2|1|1 3|1|1 4|1|1", "10 FROM q")
	a.receive("", "10 FROM q WAIT '600 ms'")
	a.do("ACKNOWLEDGE %s", strings.Join(r, ","))
	for range 4 {
		a.do("ACKNOWLEDGE %s", receiptOf(a.do("RECEIVE FROM q WAIT '1 minute'")[0]))
	}
	a.awaitCounts("q", "0|0|0 8|0|0|0")
}

func views(a, _ *session) {
	a.do(`CREATE TABLE orders (id INT PRIMARY KEY, total INT, paid BOOLEAN, at TIMESTAMPTZ);
		INSERT INTO orders SELECT generate_series(1, 3), 10, false, '2001-01-01Z';
		CREATE MATERIALIZED VIEW unpaid AS SELECT id, total FROM orders WHERE NOT paid AND at < now() - interval '1 second'; CREATE QUEUE q ON unpaid`)
	a.awaitCounts("q", "3|0|0 0|0|0|0")
	a.do("UPDATE orders SET paid = (id = 1), total = 20")
	r := a.receive("2|20|1 3|20|1", "10 FROM q")
	a.do("UPDATE orders SET paid = (id <> 3), total = 30; ACKNOWLEDGE %s", r[1])
	a.receive("", "10 FROM q")
	a.do("RELEASE %s; UPDATE orders SET paid = false WHERE id = 1", r[0])
	a.receive("1|30|1", "10 FROM q")
	a.do("INSERT INTO orders VALUES (4, 40, false, now())")
	a.receive("4|40|1", "10 FROM q WAIT '1 minute'")

	a.do("CREATE OR REPLACE MATERIALIZED VIEW unpaid AS SELECT id, total FROM orders; ALTER MATERIALIZED VIEW unpaid WAIT FOR REPLACEMENT")
	a.receive("2|30|1", "10 FROM q WAIT '1 minute'")
	a.fails("2BP01", "DROP MATERIALIZED VIEW unpaid")
	a.do("CREATE VIEW letters AS SELECT * FROM q_dead; DROP TABLE orders CASCADE; DROP SCHEMA views")
}

func duplicateRows(a, _ *session) {
	a.do("CREATE TABLE t (id INT PRIMARY KEY); CREATE MATERIALIZED VIEW v AS SELECT id %% 2 AS parity FROM t; CREATE QUEUE q ON v; INSERT INTO t SELECT generate_series(1, 6)")
	a.awaitCounts("q", "6|0|0 0|0|0|0")
	a.do("DELETE FROM t WHERE id <= 3")
	a.receive("0|1 0|1 1|1", "10 FROM q")
	a.do("ALTER STREAM q_changes PAUSE")
	process.Eventually(a, func() error {
		if shown := a.do("SHOW QUEUES").String(); !strings.Contains(shown, a.schema+`.q_changes" has the state paused`) {
			return errors.New(shown)
		}
		return nil
	})
}

func definitions(a, _ *session) {
	a.do("CREATE STREAM s (id INT, at TIMESTAMPTZ); CREATE VIEW plain AS SELECT * FROM s; CREATE TABLE t (id INT PRIMARY KEY)")
	a.fails("42701", "CREATE STREAM clash (_receipt TEXT); CREATE QUEUE q ON clash")
	for rest, code := range map[string]string{
		"missing": "42P01", "plain": "42809", "s WITH (ordered = true)": "22023", "s WITH (deliver_at = 'id')": "22023", "s WITH (max_attempts = 0)": "22023",
		"s WITH (lock_timeout = '0')": "22023", "s WITH (dead_letters = 't')": "42P07", "t WITH (delay = '1 minute')": "0A000",
	} {
		a.fails(code, "CREATE QUEUE q ON %s", rest)
	}
	a.do("CREATE QUEUE q ON s WITH (deliver_at = 'at', delay = '1 day'); CREATE QUEUE IF NOT EXISTS q ON t; ALTER QUEUE q SET (backoff = '2 s', max_attempts = 9)")
	a.do("ALTER QUEUE q RENAME TO \"Jobs\"; ALTER STREAM s RENAME TO renamed")
	a.fails("0A000", `ALTER QUEUE "Jobs" SET (ordered = true)`)
	a.fails("2BP01", "DROP STREAM q_dead")
	const want = `CREATE QUEUE definitions."Jobs" ON definitions.renamed WITH (max_attempts = 9, lock_timeout = '00:00:30', backoff = '00:00:02', deliver_at = 'at', ` +
		`delay = '24:00:00', dead_letters = 'q_dead')`
	a.expect("definitions.Jobs|"+want, `SHOW CREATE QUEUE "Jobs"`)
	a.expect("definitions.Jobs|"+want, `BEGIN; DROP QUEUE "Jobs"; COMMIT; %s; SHOW CREATE QUEUE "Jobs"`, want)
	a.do("DROP SCHEMA definitions CASCADE")
}
