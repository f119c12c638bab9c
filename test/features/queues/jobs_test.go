package queues

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

func TestSelectedJobs(t *testing.T) {
	onClusters(t, map[string]func(a, b *session){
		"details": jobDetails, "listing": listing, "canceling": canceling, "rescheduling": rescheduling, "redriving": redriving, "pausing": pausing,
		"uncounted": uncountedRelease, "arrays": receiptArrays, "viewjobs": jobsOfViews, "followers": canceledFollowers,
	})
}

func (s *session) changes(tag, format string, args ...any) {
	s.Helper()
	statement := fmt.Sprintf(format, args...)
	results, err := s.conn.Exec(s.Context(), statement).ReadAll()
	if err != nil || results[len(results)-1].CommandTag.String() != tag {
		s.Fatalf("%s: got %v (%v), want %s", statement, results[len(results)-1:], err, tag)
	}
}

func (s *session) withParameters(statement string, values ...string) string {
	s.Helper()
	described, err := s.conn.Prepare(s.Context(), "", statement, nil)
	check(s, err)
	if len(described.ParamOIDs) != len(values) {
		s.Fatalf("%s has the parameters %v", statement, described.ParamOIDs)
	}
	var params [][]byte
	for _, v := range values {
		params = append(params, []byte(v))
	}
	res := s.conn.ExecPrepared(s.Context(), "", params, nil, nil).Read()
	check(s, res.Err)
	return res.CommandTag.String()
}

func jobDetails(a, b *session) {
	a.do("CREATE STREAM s (k TEXT, n INT) WITH (key = 'k'); CREATE QUEUE q ON s WITH (lock_timeout = '1 hour', max_attempts = 2); INSERT INTO s VALUES ('a', 1)")
	const receive = "RECEIVE FROM q WAIT '1 minute' RETURNING _job_id, _time, _key AS key, _headers, _locked_until, *"
	first := b.do(receive)[0]
	a.expect(first[1]+"|a|t", "SELECT _time, _key, '%s'::timestamptz - now() BETWEEN '55 minutes' AND '61 minutes' FROM s", first[4])
	a.expect(strings.Join(first[:len(first)-1], "|"), "SELECT _job_id, _time, _key, _headers, _locked_until, k, n, _attempt FROM queue_jobs('q')")
	a.do("RELEASE %s", receiptOf(first))
	second := b.do(receive)[0]
	a.do("RELEASE %s; ALTER QUEUE q REDRIVE", receiptOf(second))
	for _, later := range [][]string{second, b.do(receive)[0]} {
		if got, want := later[:4], first[:4]; fmt.Sprint(got) != fmt.Sprint(want) {
			a.Errorf("a later delivery has %v, and the first had %v", got, want)
		}
	}
	a.expect("a", "SELECT k FROM queue_jobs('q') WHERE _job_id = '%s'", first[0])
	a.fails("42703", "RECEIVE FROM q RETURNING missing")
	a.fails("42601", "RECEIVE FROM q RETURNING")

	a.do("CREATE STREAM own (_job_id INT, _state INT); CREATE QUEUE shadowed ON own; INSERT INTO own VALUES (7, 8)")
	a.await("7|8", "SELECT _job_id, _state FROM queue_jobs('shadowed') WHERE _job_id = 7")
	a.expect("7|8", "RECEIVE FROM shadowed RETURNING _job_id, _state")
}

func listing(a, b *session) {
	a.do(`CREATE STREAM s (id INT, due TIMESTAMPTZ); CREATE QUEUE q ON s WITH (deliver_at = 'due', lock_timeout = '1 hour', backoff = '1 hour');
		INSERT INTO s SELECT n, CASE WHEN n %% 3 = 0 THEN now() + INTERVAL '1 day' END FROM generate_series(1, 30000) n`)
	jobs := a.do("RECEIVE 6 FROM q WAIT '1 minute'")
	a.do("ACKNOWLEDGE %s; RELEASE %s, %s", receiptOf(jobs[0]), receiptOf(jobs[1]), receiptOf(jobs[2]))
	b.expect("delayed|10002|2|10002|0 in_flight|3|3|0|3 waiting|19994|0|19994|0",
		"SELECT _state, count(DISTINCT _job_id), sum(_attempt), count(_due_at), count(_locked_until) FROM queue_jobs('q') GROUP BY 1 ORDER BY 1")
	b.expect("29999", "SELECT count(*) FROM queue_jobs('q')")
	b.expect(jobs[0][0], "SELECT s.id FROM s LEFT JOIN queue_jobs('q') j USING (id) WHERE j._job_id IS NULL")
	id := b.do("SELECT _job_id FROM queue_jobs('q') WHERE id = 29997")[0][0]
	b.expect("29997|delayed|t", "SELECT id, _state, due = _due_at FROM queue_jobs('q') WHERE _job_id = '%s'", id)
	b.expect("", "SELECT * FROM queue_jobs('q') WHERE _job_id = 'x'")
	if got := len(b.do("SELECT * FROM queue_jobs('q')")); got != 29999 {
		b.Errorf("listed %d jobs", got)
	}
	b.expect("9000", "SELECT count(*) FROM (SELECT id FROM queue_jobs('q') WHERE id %% 2 = 0 LIMIT 9000 OFFSET 5000) AS some_jobs")
	b.expect("29999", "WITH j AS MATERIALIZED (SELECT id FROM queue_jobs('q')) SELECT count(*) FROM j, (SELECT id FROM j LIMIT 1) AS one")
	b.fails("42P01", "SELECT * FROM queue_jobs('missing')")
	b.fails("42883", "SELECT * FROM queue_jobs(1)")
	b.fails("42809", "SELECT * FROM queue_jobs('s')")
	for _, stored := range []string{"CREATE VIEW v AS", "CREATE MATERIALIZED VIEW v AS", "SUBSCRIBE TO"} {
		b.fails("0A000", "%s (SELECT id FROM queue_jobs('q'))", stored)
	}
	b.fails("0A000", "CREATE FUNCTION f() RETURNS BIGINT LANGUAGE sql SECURITY DEFINER RETURN (SELECT count(*) FROM queue_jobs('q')); SELECT f()")
	b.fails("0A000", "CREATE POLICY p ON s USING (id IN (SELECT id FROM queue_jobs('q')))")
	b.expect("1 2", "CREATE FUNCTION queue_jobs(name TEXT) RETURNS INT LANGUAGE sql RETURN length(name); SELECT * FROM queue_jobs('q') UNION ALL SELECT * FROM queue_jobs('q' || 'q') ORDER BY 1")
}

// drain acknowledges all available jobs, and returns their number and the sum of their first columns.
func (s *session) drain(queue string) string {
	s.Helper()
	var count, sum int
	for {
		jobs := s.do("RECEIVE 5000 FROM %s", queue)
		if len(jobs) == 0 {
			return fmt.Sprint(count, " ", sum)
		}
		var receipts []string
		for _, job := range jobs {
			var n int
			_, err := fmt.Sscan(job[0], &n)
			check(s, err)
			count, sum, receipts = count+1, sum+n, append(receipts, receiptOf(job))
		}
		s.do("ACKNOWLEDGE %s", strings.Join(receipts, ", "))
	}
}

func (s *session) expectDrained(queue, want string) {
	s.Helper()
	if got := s.drain(queue); got != want {
		s.Fatalf("the number and the sum of the jobs of %s are %s, want %s", queue, got, want)
	}
}

func canceling(a, b *session) {
	a.do("CREATE STREAM s (id INT); CREATE QUEUE q ON s; CREATE QUEUE other ON s; INSERT INTO s SELECT generate_series(1, 10000)")
	running := a.do("RECEIVE FROM q WAIT '1 minute' RETURNING id, _job_id, _receipt")[0]
	if tag := b.withParameters("CANCEL FROM q WHERE _job_id = $1", running[1]); tag != "CANCEL 1" {
		b.Fatal(tag)
	}
	a.fails("55000", "ACKNOWLEDGE %s", receiptOf(running))
	a.do("INSERT INTO s VALUES (%s)", running[0])
	b.changes("CANCEL 5000", "CANCEL FROM q WHERE q.id %% 2 = 0")
	b.changes("CANCEL 0", "CANCEL FROM q WHERE id %% 2 = 0")
	a.awaitCounts("q", "5000|0|0 0|0|0|0")
	a.expectDrained("q", "5000 25000000")
	a.awaitCounts("q", "0|0|0 5000|0|0|0")
	a.expect("10001", "SELECT count(*) FROM queue_jobs('other')")
	for _, malformed := range []string{"CANCEL FROM q", "CANCEL FROM q WHERE true LIMIT 1", "CANCEL FROM q 1 WHERE true", "RESCHEDULE FROM q WHERE true", "RESCHEDULE FROM q AT * WHERE true"} {
		a.fails("42601", "%s", malformed)
	}
	a.fails("42703", "CANCEL FROM q WHERE missing")
	a.fails("25006", "BEGIN READ ONLY; CANCEL FROM q WHERE true")
}

func rescheduling(a, b *session) {
	a.do(`CREATE STREAM s (id INT, due TIMESTAMPTZ); CREATE QUEUE q ON s WITH (deliver_at = 'due', backoff = '1 hour', lock_timeout = '1 hour');
		INSERT INTO s SELECT n, CASE WHEN n > 1000 THEN now() + INTERVAL '1 year' END FROM generate_series(1, 2000) n`)
	b.changes("RESCHEDULE 1000", "RESCHEDULE FROM q AT _due_at + INTERVAL '1 day' WHERE id <= 1000")
	b.receive("", "FROM q")
	if tag := b.withParameters("RESCHEDULE FROM q AT $1 WHERE id IN ($2, 1500)", "2001-01-01", "7"); tag != "RESCHEDULE 2" {
		b.Fatal(tag)
	}
	jobs := a.do("RECEIVE 10 FROM q")
	b.expect("7 1500", "SELECT id FROM queue_jobs('q') WHERE _state = 'in_flight' ORDER BY 1")
	b.changes("RESCHEDULE 0", "RESCHEDULE FROM q AT now() WHERE _state = 'in_flight'")
	a.do("RELEASE %s, %s", receiptOf(jobs[0]), receiptOf(jobs[1]))
	b.changes("RESCHEDULE 1", "RESCHEDULE FROM q AT 'infinity' WHERE id = 8")
	b.expect("infinity", "SELECT _due_at FROM queue_jobs('q') WHERE id = 8")
	b.fails("22004", "RESCHEDULE FROM q AT NULL WHERE id = 8")
	b.changes("RESCHEDULE 2000", "RESCHEDULE FROM q AT '-infinity' WHERE true")
	a.expectDrained("q", "2000 2001000")
	a.awaitCounts("q", "0|0|0 2000|2|0|0")
}

func redriving(a, b *session) {
	a.do("CREATE STREAM s (id INT); CREATE QUEUE q ON s; INSERT INTO s VALUES (1), (2), (3), (4)")
	for i, r := range a.receive("1|1 2|1 3|1 4|1", "10 FROM q") {
		a.do("REJECT %s REASON 'cause %d'", r, i%2)
	}
	if tag := b.withParameters("ALTER QUEUE q REDRIVE WHERE reason = $1", "cause 1"); tag != "REDRIVE 2" {
		b.Fatal(tag)
	}
	b.changes("REDRIVE 1", "ALTER QUEUE q REDRIVE WHERE (job->>'id')::int > 1")
	b.changes("CANCEL 1", "CANCEL FROM q WHERE id = 3")
	a.awaitCounts("q", "2|0|0 0|4|4|0")
	a.expectDrained("q", "2 6")
	b.do("ALTER QUEUE q REDRIVE")
	b.expect("1", "SELECT id FROM queue_jobs('q')")
	b.changes("REDRIVE 0", "ALTER QUEUE q REDRIVE WHERE true")
	a.expectDrained("q", "1 1")
	a.awaitCounts("q", "0|0|0 3|4|4|0")
}

func pausing(a, b *session) {
	a.do("CREATE STREAM s (id INT); CREATE QUEUE q ON s; INSERT INTO s VALUES (1)")
	running := a.receive("1|1", "FROM q")[0]
	a.do("ALTER QUEUE q PAUSE; ALTER QUEUE q PAUSE; ALTER QUEUE q SET (max_attempts = 3); INSERT INTO s VALUES (2)")
	b.receive("", "FROM q WAIT '100 ms'")
	b.do("ACKNOWLEDGE %s", running)
	a.awaitCounts("q", "1|0|0 1|0|0|0")
	for _, q := range a.do("SHOW QUEUES") {
		if q[0] == "pausing.q" && (q[12] != "" || q[13] != "t") {
			a.Errorf("SHOW QUEUES has %q", q)
		}
	}
	a.do("ALTER QUEUE q RESUME")
	b.receive("2|1", "FROM q WAIT '1 minute'")
}

func uncountedRelease(a, b *session) {
	a.do("CREATE STREAM s (id INT); CREATE QUEUE q ON s WITH (max_attempts = 1, backoff = '1 hour'); INSERT INTO s VALUES (1)")
	for range 3 {
		b.do("RELEASE %s WITHOUT ATTEMPT", a.receive("1|1", "FROM q")[0])
	}
	r := a.receive("1|1", "FROM q")[0]
	b.do("RELEASE %s DELAY '1 hour' WITHOUT ATTEMPT", r)
	b.fails("55000", "RELEASE %s WITHOUT ATTEMPT", r)
	a.awaitCounts("q", "1|0|1 0|0|0|0")
}

func receiptArrays(a, _ *session) {
	a.do("CREATE STREAM s (id INT); CREATE QUEUE q ON s; INSERT INTO s SELECT generate_series(1, 8)")
	r := a.receive("1|1 2|1 3|1 4|1 5|1 6|1 7|1 8|1", "10 FROM q")
	bare := func(i int) string { return strings.Trim(r[i], "'") }
	a.withParameters("ACKNOWLEDGE $1", "{"+bare(0)+","+bare(1)+"}")
	a.withParameters("ACKNOWLEDGE $1::text[]", `{"`+bare(2)+`",`+bare(3)+"}")
	a.withParameters("ACKNOWLEDGE $1", `["`+bare(4)+`", "`+bare(5)+`"]`)
	a.changes("RELEASE 2", "RELEASE ARRAY[%s, %s] REASON 'x'", r[6], r[7])
	a.changes("ACKNOWLEDGE 0", "ACKNOWLEDGE '{}'")
	a.fails("22P02", "ACKNOWLEDGE '{NULL}'")
	a.awaitCounts("q", "2|0|0 6|2|0|0")
}

// jobsOfViews has more jobs than a window holds.
func jobsOfViews(a, b *session) {
	a.do("CREATE TABLE t (id INT PRIMARY KEY, v INT); CREATE QUEUE q ON t WITH (max_attempts = 1); INSERT INTO t VALUES (0, 0)")
	id := a.do("SELECT _job_id FROM queue_jobs('q')")
	a.do("UPDATE t SET v = 1")
	a.do("RELEASE %s", a.receive("0|1|1", "FROM q")[0])
	a.do("UPDATE t SET v = 2")
	a.changes("REDRIVE 1", "ALTER QUEUE q REDRIVE WHERE true")
	a.expect(id.String()+"|2", "SELECT _job_id, v FROM queue_jobs('q')")
	a.expectDrained("q", "1 0")

	a.do("INSERT INTO t SELECT n, 0 FROM generate_series(1, 70000) n")
	a.expect("70000", "SELECT count(*) FROM queue_jobs('q')")
	a.do("DELETE FROM t WHERE id %% 100 = 0; UPDATE t SET v = 1 WHERE id %% 100 = 1")
	a.expect("0|68600 1|700", "SELECT v, count(*) FROM queue_jobs('q') GROUP BY v ORDER BY v")
	a.changes("CANCEL 700", "CANCEL FROM q WHERE v = 1")
	b.await("0|68600", "SELECT v, count(*) FROM queue_jobs('q') GROUP BY v")
}

func canceledFollowers(a, b *session) {
	a.do(`CREATE STREAM s (n INT, k TEXT) WITH (key = 'k'); CREATE QUEUE q ON s WITH (ordered = true, backoff = '1 hour');
		INSERT INTO s SELECT generate_series(1, 70000), 'a'`)
	a.do("RELEASE %s", a.receive("1|a|1", "10 FROM q")[0])
	b.expect("70000", "SELECT count(*) FROM queue_jobs('q')")
	b.changes("CANCEL 69997", "CANCEL FROM q WHERE n NOT IN (1, 500, 69000)")
	b.changes("RESCHEDULE 1", "RESCHEDULE FROM q AT '-infinity' WHERE true")
	for _, want := range []string{"1|a|2", "500|a|1", "69000|a|1"} {
		a.do("ACKNOWLEDGE %s", a.receive(want, "10 FROM q")[0])
	}
	a.awaitCounts("q", "0|0|0 3|1|0|0")
}

func TestDetailsOfKafkaRecords(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1)[0]
	s, b := connect(t, n.URL()), newBroker(t, n.Kafka)
	s.do("CREATE STREAM s (id INT) WITH (partitions = 1); CREATE QUEUE q ON s")
	check(t, b.client.ProduceSync(t.Context(),
		&kgo.Record{Topic: "s", Key: []byte("k"), Value: []byte(`{"id": 1}`), Headers: []kgo.RecordHeader{{Key: "trace", Value: []byte("abc")}}},
		&kgo.Record{Topic: "s", Value: []byte("invalid")},
	).FirstErr())
	s.expect("1|abc |", "SELECT id, _headers->>'trace' FROM queue_jobs('q') ORDER BY 1")
	const want = `k|{"trace": "abc"}`
	s.expect(want, "RECEIVE 2 FROM q RETURNING _key, _headers")
	s.await(want, "SELECT _key, _headers FROM queue_jobs('q')")
}

// A job that arrives while the worker stops keeps its attempt.
func TestGoWorkerStops(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1)[0]
	s := connect(t, n.URL())
	s.do("CREATE STREAM s (id INT); CREATE QUEUE q ON s WITH (max_attempts = 1); INSERT INTO s VALUES (1)")
	c := process.Dial(t, []string{n.GRPC})
	ctx, stop := context.WithCancel(t.Context())
	want := s.do("SELECT _job_id FROM queue_jobs('q')").String()
	check(t, c.Work(ctx, client.Worker{Queue: "q", Concurrency: 2, Handle: func(ctx context.Context, j *client.Job) error {
		if stop(); j.ID != want {
			t.Errorf("the worker handles job %q, want only %q", j.ID, want)
			return nil
		}
		_, err := c.Exec(ctx, "INSERT INTO s VALUES (2)")
		return err
	}}))
	s.await("2|waiting|0", "SELECT id, _state, _attempt FROM queue_jobs('q')")
}
