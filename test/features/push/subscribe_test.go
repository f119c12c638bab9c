package push

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

const schema = `
CREATE TABLE posts (id BIGINT PRIMARY KEY, reader BIGINT, body TEXT, price NUMERIC(10, 2));
CREATE STREAM clicks (reader BIGINT, page TEXT);
CREATE MATERIALIZED VIEW totals AS SELECT reader, price, count(*) AS n FROM posts GROUP BY reader, price;
CREATE VIEW cheap AS SELECT id, reader, upper(body) AS title FROM posts WHERE price < 3`

func start(t *testing.T, args ...string) *process.Node {
	t.Parallel()
	n := process.Start(t, append(args, "--partitions", "4")...)
	n.SQL(schema)
	return n
}

// After each tick, the sum of a subscription's changes is the result of its query as of that tick.
func TestChangesSumToTheQuery(t *testing.T) {
	n := start(t)
	seed := systems.Seed(t)
	random := rand.New(rand.NewPCG(seed, 0))
	write := func(steps int) {
		for range steps {
			id, reader := random.IntN(12), []string{"1", "1", "2", "NULL"}[random.IntN(4)]
			switch random.IntN(5) {
			case 0:
				n.SQL("DELETE FROM posts WHERE id = %d", id)
			case 1:
				n.SQL("UPDATE posts SET price = (price + 1.5) %% 6 WHERE id %% 3 = %d", id%3)
			default:
				n.SQL(`INSERT INTO posts VALUES (%d, %s, 'b%d', %d) ON CONFLICT (id) DO UPDATE SET reader = excluded.reader, body = excluded.body;
					INSERT INTO clicks VALUES (%[2]s, 'p%[3]d'), (1, 'home')`, id, reader, random.IntN(3), random.IntN(4))
			}
		}
	}
	write(8)
	type check struct {
		query string // with %s for the tick
		subscriber
	}
	var checks []check
	for _, query := range []string{
		"SELECT * FROM posts%s WHERE reader = 1",
		"SELECT body FROM posts%s WHERE 1 = reader",
		"SELECT id, price * 2, length(body) FROM posts%s WHERE reader = 1 AND price >= 1",
		"SELECT id FROM posts%s WHERE reader IS NULL OR reader = 1",
		"SELECT * FROM totals%s WHERE price = 1",
		"SELECT price::text, n FROM totals%s",
		"SELECT title FROM cheap%s WHERE reader = 1",
		"SELECT page, _offset FROM clicks%s WHERE reader = 1",
		"SELECT 1 FROM clicks%s",
	} {
		checks = append(checks, check{query, subscribeSQL(t, n.URL(), "SUBSCRIBE TO ("+fmt.Sprintf(query, "")+") WITH (progress = true)")})
	}
	checks = append(checks,
		check{"SELECT * FROM totals%s", subscribeSQL(t, n.URL(), "SUBSCRIBE TO totals WITH (progress = true)")},
		check{"SELECT * FROM cheap%s", subscribeSQL(t, n.URL(), "SUBSCRIBE TO cheap WITH (progress = true)")},
		check{"SELECT id FROM posts%s WHERE reader = 1", subscribeSQL(t, n.URL(), "SUBSCRIBE TO (SELECT id FROM posts WHERE reader = $1) WITH (progress = true)", "1")},
		check{"SELECT * FROM posts%s WHERE reader = 1 AND body = 'b1'", subscribeHTTP(t, n, "posts?reader=1&body=b1")},
		check{"SELECT * FROM totals%s WHERE price = 1", subscribeHTTP(t, n, "public.totals?price=1.0")},
		check{"SELECT * FROM cheap%s WHERE title = 'B1'", subscribeHTTP(t, n, "cheap?title=B1")},
		check{"SELECT * FROM clicks%s", subscribeHTTP(t, n, "clicks")},
	)
	snapshots := make([]tick, len(checks))
	for i, c := range checks {
		snapshots[i] = mustNext(t, c)
	}
	write(systems.Steps(t, 20))
	// The last write changes every result, so each subscriber has a tick that is not older.
	before := n.SQL("SELECT current_tick() FROM posts UNION ALL SELECT current_tick()")[0][0]
	n.SQL("INSERT INTO posts VALUES (100, 1, 'b1', 1); INSERT INTO clicks VALUES (1, 'last')")
	for i, c := range checks {
		rows := bag{}
		for at, last := snapshots[i], uint64(0); ; at = mustNext(t, c) {
			if at.number <= last || last > 0 && len(at.changes) == 0 {
				t.Fatalf("%s: tick %d follows %d with the changes %v", c.query, at.number, last, at.changes)
			}
			rows.apply(at.changes)
			query := fmt.Sprintf(c.query, fmt.Sprint(" AS OF TICK ", at.number))
			expectBag(t, query, rows, queryBag(n, query))
			if last = at.number; fmt.Sprint(last) > before {
				break
			}
		}
		expectBag(t, c.query, rows, queryBag(n, fmt.Sprintf(c.query, "")))
	}
}

func TestStartingPoints(t *testing.T) {
	n := start(t)
	n.SQL("INSERT INTO posts VALUES (1, 1, 'a', 1)")
	const query = "SUBSCRIBE TO (SELECT id FROM posts WHERE reader = 1) WITH (progress = true"
	first := subscribeSQL(t, n.URL(), query+")")
	at := mustNext(t, first).number
	n.SQL("INSERT INTO posts VALUES (2, 1, 'b', 1)")
	mustNext(t, first) // the shared reader is now past the tick

	expectBag(t, "AFTER TICK", mustNext(t, subscribeSQL(t, n.URL(), fmt.Sprint(query, ") AFTER TICK ", at))).changes, bag{"2": 1})
	asOf := subscribeSQL(t, n.URL(), fmt.Sprint(query, ") AS OF TICK ", at))
	expectBag(t, "AS OF", mustNext(t, asOf).changes, bag{"1": 1})
	expectBag(t, "after AS OF", mustNext(t, asOf).changes, bag{"2": 1})
	expectBag(t, "a condition that is never true", mustNext(t, subscribeSQL(t, n.URL(), "SUBSCRIBE TO (SELECT id FROM posts WHERE false) WITH (progress = true)")).changes, bag{})

	changesOnly := []subscriber{
		subscribeSQL(t, n.URL(), "SUBSCRIBE TO (SELECT * FROM posts) WITH (snapshot = false, progress = true)"),
		subscribeSQL(t, n.URL(), "SUBSCRIBE TO posts WITH (snapshot = false, progress = true)"),
		subscribeHTTP(t, n, "posts?_snapshot=false"),
	}
	n.SQL("INSERT INTO posts VALUES (3, 1, 'c', 1)")
	for _, s := range changesOnly {
		expectBag(t, "without a snapshot", mustNext(t, s).changes, bag{"3|1|c|1.00": 1})
	}
}

// Proxies often speak HTTP/1.0, whose responses take another path in the server.
func TestEventsOverHTTP10(t *testing.T) {
	n := start(t)
	n.SQL("INSERT INTO posts VALUES (1, 1, 'a', 1)")
	conn, err := net.Dial("tcp", n.HTTP)
	if err != nil {
		t.Fatal(err)
	}
	context.AfterFunc(bounded(t), func() { conn.Close() })
	fmt.Fprint(conn, "GET /subscribe/cheap HTTP/1.0\r\nHost: localhost\r\n\r\n")
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	events := &eventSubscriber{lines: bufio.NewReader(resp.Body)}
	expectBag(t, "the snapshot", mustNext(t, events).changes, bag{"1|1|A": 1})
	n.Stop()
	expectEnd(t, events, "57P03")
}

func TestResumeAfterCrash(t *testing.T) {
	n := start(t)
	paths := map[string]string{"posts?reader=1": "SELECT * FROM posts WHERE reader = 1", "clicks?reader=1": "SELECT * FROM clicks WHERE reader = 1"}
	write := func(id int) {
		n.SQL("INSERT INTO posts VALUES (%d, 1, 'a', 1); INSERT INTO clicks VALUES (1, 'p%[1]d'), (2, 'other')", id)
	}
	write(1)
	rows, ids := map[string]bag{}, map[string]string{}
	for path := range paths {
		s := subscribeHTTP(t, n, path)
		rows[path], ids[path] = mustNext(t, s).changes, s.lastID
	}
	write(2)
	n.Restart()
	write(3)
	for path, query := range paths {
		// A view may not keep its changes across a crash; the rows must be right either way. A log always keeps them.
		for s := subscribeHTTP(t, n, path, "Last-Event-ID", ids[path]); len(rows[path]) < 3; {
			at := mustNext(t, s)
			if at.reset && strings.HasPrefix(path, "clicks") {
				t.Fatal("the subscription to a stream was reset")
			} else if at.reset {
				clear(rows[path])
			}
			rows[path].apply(at.changes)
		}
		expectBag(t, path, rows[path], queryBag(n, query))
	}

	old := mustNext(t, subscribeHTTP(t, n, "posts?reader=1", "Last-Event-ID", "1"))
	if expectBag(t, "after an old tick", old.changes, rows["posts?reader=1"]); !old.reset {
		t.Error("no reset event precedes the new snapshot")
	}
	expectEnd(t, subscribeSQL(t, n.URL(), "SUBSCRIBE TO (SELECT id FROM posts) AFTER TICK 1"), "72000")
}

// A subscriber that stops reading loses its queue. It neither delays the others nor misses a change.
func TestSlowSubscriber(t *testing.T) {
	n := start(t)
	slow := subscribeSQL(t, n.URL(), "SUBSCRIBE TO (SELECT * FROM posts WHERE reader = 1) WITH (progress = true)")
	fast := subscribeSQL(t, n.URL(), "SUBSCRIBE TO (SELECT id FROM posts WHERE reader = 1) WITH (progress = true)")
	mustNext(t, slow)
	mustNext(t, fast)
	const ticks = 24 // of 1 MB, which exceeds the socket's buffers and the queue
	for id := range ticks {
		n.SQL("INSERT INTO posts VALUES (%d, 1, repeat('x', 1000000), 1), (-1 - %[1]d, 2, 'other', 1)", id)
		expectBag(t, "the fast subscriber", mustNext(t, fast).changes, bag{fmt.Sprint(id): 1})
	}
	for id := range ticks {
		got := mustNext(t, slow).changes
		if len(got) != 1 || got[fmt.Sprintf("%d|1|%s|1.00", id, strings.Repeat("x", 1000000))] != 1 {
			t.Fatalf("tick %d of the slow subscriber has other rows: %.40v", id, fmt.Sprint(got))
		}
	}
	n.SQL("INSERT INTO posts VALUES (100, 1, 'last', 1)")
	expectBag(t, "after catching up", mustNext(t, slow).changes, bag{"100|1|last|1.00": 1})
}

func TestCatalogChanges(t *testing.T) {
	n := start(t)
	n.SQL("INSERT INTO posts VALUES (1, 1, 'a', 1), (2, 1, 'b', 5)")
	plain, events := subscribeSQL(t, n.URL(), "SUBSCRIBE TO cheap WITH (progress = true)"), subscribeHTTP(t, n, "cheap")
	totals := subscribeSQL(t, n.URL(), "SUBSCRIBE TO (SELECT n FROM totals WHERE price = 1) WITH (progress = true)")
	for _, s := range []subscriber{plain, events, totals} {
		mustNext(t, s)
	}
	n.SQL("CREATE OR REPLACE VIEW cheap AS SELECT id, reader, upper(body) AS title FROM posts WHERE price > 3")
	expectEnd(t, plain, "0A000")
	again := mustNext(t, events)
	if expectBag(t, "a replaced plain view", again.changes, bag{"2|1|B": 1}); !again.reset {
		t.Error("no reset event precedes the new snapshot")
	}
	n.SQL("CREATE OR REPLACE MATERIALIZED VIEW totals AS SELECT reader, price, 10 * count(*) AS n, max(id) AS id FROM posts GROUP BY reader, price")
	expectBag(t, "a replaced materialized view", mustNext(t, totals).changes, bag{"1": -1, "10": 1})
	n.SQL("DROP VIEW cheap; DROP MATERIALIZED VIEW totals")
	expectEnd(t, events, "42P01")
	expectEnd(t, totals, "42P01")
}

func TestPrivileges(t *testing.T) {
	n := start(t, "--log-level", "debug")
	n.SQL("INSERT INTO posts VALUES (1, 1, 'a', 1)")
	n.SQL("CREATE ROLE root SUPERUSER LOGIN PASSWORD 'secret'")
	url := func(role string) string {
		return "postgres://" + role + ":secret@" + n.PG + "/millrace?sslmode=disable"
	}
	as := func(role, statement string) [][]string {
		t.Helper()
		rows, err := process.Query(url(role), statement)
		if err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
		return rows
	}
	as("root", `CREATE ROLE app LOGIN PASSWORD 'secret'; CREATE ROLE author LOGIN PASSWORD 'secret';
		GRANT SELECT ON posts TO author; GRANT CREATE ON SCHEMA public TO author`)
	as("author", "CREATE VIEW mine AS SELECT id FROM posts WHERE current_user = 'app'; GRANT SELECT ON mine TO app")
	created := as("root", "CREATE TOKEN web FOR app")[0]
	token := created[len(created)-1]
	bearer := []string{"Authorization", "Bearer " + token}

	ask(t, n, "GET", "/subscribe/mine", "").expect(t, "no credentials", 401, `"code":"28000"`)
	ask(t, n, "GET", "/subscribe/mine?token="+token+"x", "").expect(t, "a wrong token", 401, "WRONG_TOKEN")
	ask(t, n, "GET", "/subscribe/posts?token="+token, "").expect(t, "no privilege", 403, `"code":"42501"`)
	ask(t, n, "GET", "/subscribe?a=mine&b=posts&token="+token, "").expect(t, "no privilege on one of two", 403, `"code":"42501"`)
	ask(t, n, "POST", "/sql?token="+token, `{"query": "SELECT 1"}`).expect(t, "a token in the URL of /sql", 401, "")
	ask(t, n, "POST", "/sql", `{"query": "DELETE FROM posts"}`, bearer...).expect(t, "DELETE", 403, `"code":"42501"`)
	ask(t, n, "POST", "/sql", `{"query": "SELECT * FROM mine"}`, bearer...).expect(t, "SELECT", 200, `"rows":[{"id":1}]`)
	expectEnd(t, subscribeSQL(t, url("app"), "SUBSCRIBE TO (SELECT id FROM posts)"), "42501")
	expectEnd(t, subscribeSQL(t, url("app"), "SUBSCRIBE TO posts"), "42501")

	for _, c := range [][2]string{
		{"REVOKE SELECT ON mine FROM app", "GRANT SELECT ON mine TO app"},
		{"REVOKE SELECT ON posts FROM author", "GRANT SELECT ON posts TO author"},
	} {
		open := []subscriber{subscribeHTTP(t, n, "mine?token="+token), subscribeSQL(t, url("app"), "SUBSCRIBE TO mine WITH (progress = true)")}
		for _, s := range open {
			expectBag(t, "with the owner's privileges", mustNext(t, s).changes, bag{"1": 1})
		}
		as("root", c[0])
		for _, s := range open {
			expectEnd(t, s, "42501")
		}
		as("root", c[1])
	}

	// A revocation also applies to a view that has been replaced during the subscription.
	as("root", "GRANT SELECT ON totals TO app")
	open := []subscriber{subscribeHTTP(t, n, "totals", bearer...), subscribeSQL(t, url("app"), "SUBSCRIBE TO totals WITH (progress = true)")}
	for _, s := range open {
		mustNext(t, s)
	}
	as("root", "CREATE OR REPLACE MATERIALIZED VIEW totals AS SELECT reader, price, 2 * count(*) AS n FROM posts GROUP BY reader, price")
	for _, s := range open {
		mustNext(t, s)
	}
	as("root", "REVOKE SELECT ON totals FROM app")
	for _, s := range open {
		expectEnd(t, s, "42501")
	}

	events := subscribeHTTP(t, n, "mine?token="+token)
	mustNext(t, events)
	as("root", "DROP TOKEN web")
	expectEnd(t, events, "28000")

	process.Eventually(t, func() error {
		rows, err := process.Query(url("root"), "SELECT * FROM _audit")
		if err != nil { // the stream is created in the background
			return err
		}
		audit := fmt.Sprint(rows)
		if strings.Contains(audit+n.Log(), token) {
			t.Fatal("the token appears in the audit stream or the log")
		}
		if !strings.Contains(audit, "DROP TOKEN") || !strings.Contains(audit, "SUBSCRIBE posts") || !strings.Contains(audit, "DELETE posts") {
			return fmt.Errorf("the audit stream lacks entries: %s", audit)
		}
		return nil
	})
}

func TestBadSubscriptions(t *testing.T) {
	n := start(t, "--max-readers", "2")
	n.SQL("INSERT INTO posts VALUES (1, 1, 'a', 1)")
	for text, state := range map[string]string{
		"(SELECT count(*) FROM posts)":                      "0A000",
		"(SELECT DISTINCT body FROM posts)":                 "0A000",
		"(SELECT id FROM posts JOIN clicks USING (reader))": "0A000",
		"(SELECT id FROM posts UNION ALL SELECT 1)":         "0A000",
		"(SELECT id FROM posts ORDER BY id)":                "0A000",
		"(SELECT id FROM posts LIMIT 1)":                    "0A000",
		"(SELECT random() FROM posts)":                      "0A000",
		"(SELECT page FROM clicks WHERE _time > now())":     "0A000",
		"(SELECT 1)":                                          "0A000",
		"(SELECT relname FROM pg_class)":                      "0A000",
		"(SELECT * FROM dead_letters('clicks'))":              "0A000",
		"(SELECT 1 / (id - 1) FROM posts)":                    "22012",
		"(SELECT nothing FROM posts)":                         "42703",
		"nothing":                                             "42P01",
		"(DELETE FROM posts)":                                 "42601",
		"(WITH d AS (DELETE FROM posts RETURNING *) TABLE d)": "42601",
		"()":                            "42601",
		"(SELECT id FROM posts":         "42601",
		"posts WITH (progress = maybe)": "22023",
		"posts WITH (colour = true)":    "42704",
	} {
		if _, err := n.Try("SUBSCRIBE TO " + text); process.SQLState(err) != state {
			t.Errorf("%s: got %v, want SQLSTATE %s", text, err, state)
		}
	}
	for path, want := range map[string]answer{
		"nothing":                       {status: 404, body: "42P01"},
		"posts%22%29%20--":              {status: 404, body: "42P01"},
		"posts?nothing=1":               {status: 400, body: "42703"},
		"posts?id%22%20OR%20%22id=1":    {status: 400, body: "42703"},
		"posts?id=1%20OR%20true":        {status: 400, body: "22P02"},
		"posts?id=1&id=2":               {status: 400, body: "more than once"},
		"posts?body=%ff":                {status: 400},
		"posts?%00=1":                   {status: 400},
		"posts?id=%zz":                  {status: 400},
		"posts?_after=soon":             {status: 400},
		"posts?_after=9000000000000000": {status: 400, body: "TICK_IN_FUTURE"},
	} {
		ask(t, n, "GET", "/subscribe/"+path, "").expect(t, path, want.status, want.body)
	}

	failing := subscribeSQL(t, n.URL(), "SUBSCRIBE TO (SELECT 1 / id FROM posts) WITH (progress = true)")
	mustNext(t, failing)
	n.SQL("INSERT INTO posts VALUES (0, 1, 'a', 1)")
	expectEnd(t, failing, "22012")

	open := []io.Closer{subscribeHTTP(t, n, "posts").body, subscribeHTTP(t, n, "posts?id=1").body}
	ask(t, n, "GET", "/subscribe/posts", "").expect(t, "over the limit", http.StatusTooManyRequests, "TOO_MANY_READERS")
	open[0].Close()
	process.Eventually(t, func() error {
		if a := ask(t, n, "GET", "/subscribe/posts", ""); a.status != http.StatusOK {
			return fmt.Errorf("after a subscriber has left: %d %s", a.status, a.body)
		}
		return nil
	})
}

// Records that retention has removed are not skipped silently.
func TestResumeBeyondRetention(t *testing.T) {
	n := start(t)
	n.SQL("CREATE STREAM brief (id BIGINT) WITH (retention = '1 second')")
	events := subscribeHTTP(t, n, "brief")
	at := mustNext(t, events).number
	n.SQL("INSERT INTO brief VALUES (1)")
	process.Eventually(t, func() error {
		if rows := n.SQL("SELECT * FROM brief"); len(rows) > 0 {
			return fmt.Errorf("the stream still has %v", rows)
		}
		return nil
	})
	if got := mustNext(t, subscribeHTTP(t, n, "brief", "Last-Event-ID", fmt.Sprint(at))); !got.reset || len(got.changes) > 0 {
		t.Errorf("got %v, want a reset and an empty snapshot", got)
	}
}
