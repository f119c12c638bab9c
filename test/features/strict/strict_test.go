package strict

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

const strictly = "SET consistency = 'strict'; "

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// connect sets consistency in the connection's options.
func connect(t testing.TB, url, consistency string) *pgx.Conn {
	t.Helper()
	return process.Pgx(t, url+"&options=-c%20consistency%3D"+consistency)
}

func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got the error %v, want one with %q", err, want)
	}
}

func post(t *testing.T, n *process.Node, path, body string) (status int, response []byte) {
	t.Helper()
	resp, err := http.Post("http://"+n.HTTP+path, "application/json", strings.NewReader(body))
	check(t, err)
	defer resp.Body.Close()
	response, err = io.ReadAll(resp.Body)
	check(t, err)
	return resp.StatusCode, response
}

// Each path reads through one node what has just been written through another, without SQL.
func TestEveryReadPath(t *testing.T) {
	t.Parallel()
	nodes := process.StartCluster(t, 3, "--partitions", "6")
	writer, reader, ctx := nodes[0], nodes[1], t.Context()
	writer.SQL("CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT)")
	writer.SQL("CREATE STREAM s (k BIGINT, v BIGINT) WITH (format = 'json')")
	writer.SQL("CREATE MATERIALIZED VIEW top AS SELECT k, max(v) AS v FROM s GROUP BY k")
	conn := connect(t, reader.URL(), "strict")
	grpc := process.Dial(t, []string{reader.GRPC}, client.WithoutDiscovery())

	query := func(sql string, args ...any) func(int) string {
		return func(int) string {
			var v int64
			check(t, conn.QueryRow(ctx, sql, args...).Scan(&v))
			return fmt.Sprint(v)
		}
	}
	script := func(sql string) func(int) string {
		return func(int) string {
			results, err := conn.PgConn().Exec(ctx, sql).ReadAll()
			check(t, err)
			for _, r := range results {
				if len(r.Rows) > 0 {
					return string(r.Rows[0][len(r.Rows[0])-1])
				}
			}
			return ""
		}
	}
	value := 0
	for _, path := range []struct {
		name, into string
		read       func(want int) string
	}{
		{"scan of a stream", "s", query("SELECT max(v) FROM s")},
		{"scan of a table", "t", query("SELECT max(v) FROM t")},
		{"scan of a view", "s", query("SELECT max(v) FROM top")},
		{"lookup in a table", "t", query("SELECT v FROM t WHERE k = $1", 1)},
		{"lookup in a view", "s", query("SELECT v FROM top WHERE k = $1", 1)},
		{"zone", "s", script("SET LOCAL read_from = 'zone'; SELECT max(v) FROM top")},
		{"second relation of a transaction", "s", script("BEGIN; UPDATE t SET v = v WHERE k = 1; SELECT max(v) FROM s; ROLLBACK")},
		{"cursor", "s", script("BEGIN; DECLARE c CURSOR FOR SELECT v FROM top; FETCH c; COMMIT")},
		{"subscription", "s", script("BEGIN; DECLARE c CURSOR FOR SUBSCRIBE TO top; FETCH 1 FROM c; ROLLBACK")},
		{"DML", "t", func(want int) string {
			return script(fmt.Sprintf("DELETE FROM t WHERE v = %d RETURNING v", want))(want)
		}},
		{"COPY TO", "t", func(int) string {
			var out strings.Builder
			_, err := conn.PgConn().CopyTo(ctx, &out, "COPY t (v) TO STDOUT")
			check(t, err)
			return strings.TrimSpace(out.String())
		}},
		{"Go client", "s", func(int) string {
			session := grpc.Session()
			_, err := session.Exec(ctx, "SET consistency = 'strict'")
			check(t, err)
			rows, err := session.Query(ctx, "SELECT v FROM top WHERE k = 1")
			check(t, err)
			defer rows.Close()
			var v int64
			if rows.Next() {
				check(t, rows.Scan(&v))
			}
			return fmt.Sprint(v)
		}},
		{"POST /sql", "s", func(int) string {
			_, body := post(t, reader, "/sql", `{"query": "SELECT max(v) AS v FROM s", "consistency": "strict"}`)
			var result struct{ Rows []struct{ V int } }
			if json.Unmarshal(body, &result) != nil || len(result.Rows) != 1 {
				return string(body)
			}
			return fmt.Sprint(result.Rows[0].V)
		}},
		{"GET /subscribe", "s", func(want int) string {
			resp, err := http.Get("http://" + reader.HTTP + "/subscribe/top?_consistency=strict")
			check(t, err)
			defer resp.Body.Close()
			for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
				if _, v, ok := strings.Cut(lines.Text(), `"v":`); ok {
					return v[:strings.IndexAny(v, ",}")]
				}
			}
			return resp.Status
		}},
	} {
		for range 8 {
			value++
			if status, body := post(t, writer, "/ingest/"+path.into, fmt.Sprintf(`{"k": 1, "v": %d}`, value)); status != http.StatusOK {
				t.Fatalf("%d: %s", status, body)
			}
			if got := path.read(value); got != fmt.Sprint(value) {
				t.Fatalf("%s: got %q after %d was acknowledged", path.name, got, value)
			}
		}
	}

	// Both kinds of transactions are acknowledged before the partitions have their outcome.
	t.Run("Kafka transactions", func(t *testing.T) {
		producer, err := kgo.NewClient(kgo.SeedBrokers(writer.Kafka), kgo.TransactionalID("strict"), kgo.DefaultProduceTopic("s"), kgo.ProducerLinger(0))
		check(t, err)
		defer producer.Close()
		for i := range 24 {
			value++
			check(t, producer.BeginTransaction())
			for k := range 1 + i%2*5 {
				check(t, producer.ProduceSync(ctx, kgo.KeyStringRecord(fmt.Sprint(k), fmt.Sprintf(`{"k": %d, "v": %d}`, k, value))).FirstErr())
			}
			check(t, producer.EndTransaction(ctx, kgo.TryCommit))
			if got := query("SELECT max(v) FROM s")(value); got != fmt.Sprint(value) {
				t.Fatalf("got %s after %d was committed", got, value)
			}
		}
	})
	t.Run("SQL transactions", func(t *testing.T) {
		other := connect(t, writer.URL(), "session")
		for range 12 {
			value++
			_, err := other.Exec(ctx, fmt.Sprintf("BEGIN; INSERT INTO s SELECT g, %d FROM generate_series(1, 6) g; COMMIT", value))
			check(t, err)
			if got := query("SELECT max(v) FROM s")(value); got != fmt.Sprint(value) {
				t.Fatalf("got %s after %d was committed", got, value)
			}
		}
	})

	t.Run("catalog", func(t *testing.T) {
		for i := range 5 {
			writer.SQL("CREATE OR REPLACE VIEW constant AS SELECT %d::bigint AS v", i)
			if got := script("SELECT v FROM constant")(i); got != fmt.Sprint(i) {
				t.Fatalf("got %q from definition %d", got, i)
			}
		}
	})

	t.Run("privileges", func(t *testing.T) {
		writer.SQL("CREATE ROLE visitor")
		for range 5 {
			writer.SQL("GRANT SELECT ON t TO visitor")
			_, err := conn.Exec(ctx, "SET LOCAL ROLE visitor; SELECT * FROM t")
			check(t, err)
			writer.SQL("REVOKE SELECT ON t FROM visitor")
			_, err = conn.Exec(ctx, "SET LOCAL ROLE visitor; SELECT * FROM t")
			expectError(t, err, "42501")
		}
	})

	t.Run("isolated", func(t *testing.T) {
		nodes[0].Pause()
		defer nodes[0].Resume()
		nodes[2].Pause()
		defer nodes[2].Resume()
		for _, sql := range []string{"SELECT v FROM t WHERE k = 1", "SELECT count(*) FROM s", "SHOW TABLES"} {
			_, err := reader.Try(strictly + "SET statement_timeout = 300; " + sql)
			if process.SQLState(err) != "57014" { // a loaded machine may be too slow to report the cause
				expectError(t, err, "cannot reach the cluster's leader and a majority of the voters")
			}
		}
		reader.Expect(strictly+"BEGIN; COMMIT; SHOW consistency", "[[strict]]")
		reader.Expect(strictly+"RESET consistency; SET max_staleness = '1 hour'; SELECT count(*) > 0 FROM s", "[[t]]")
	})
}

func TestSetting(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT)")
	n.Expect("SHOW consistency", "[[session]]")
	n.Expect("BEGIN; SET LOCAL consistency = 'STRICT'; SELECT count(*) FROM t; COMMIT; SHOW consistency", "[[session]]")
	if got := n.Metric("millrace_strict_reads_total"); got != 1 {
		t.Errorf("%v statements were strict, want 1", got)
	}

	_, err := n.Try("SET consistency = 'eventual'")
	expectError(t, err, "'session' or 'strict'")
	_, err = pgx.Connect(t.Context(), n.URL()+"&options=-c%20consistency%3Dstrikt")
	expectError(t, err, "'session' or 'strict'")
	if status, body := post(t, n, "/sql", `{"query": "SELECT 1", "consistency": "strict'; --"}`); status != http.StatusBadRequest {
		t.Errorf("%d: %s", status, body)
	}
	_, err = n.Try("BEGIN; SELECT count(*) FROM t; SET LOCAL consistency = 'strict'; SELECT count(*) FROM t")
	expectError(t, err, "set it before the transaction's first query")

	n.SQL("CREATE MATERIALIZED VIEW total AS SELECT sum(v) AS v FROM t")
	n.SQL("ALTER MATERIALIZED VIEW total PAUSE")
	_, err = n.Try(strictly + "SELECT * FROM total")
	expectError(t, err, `view "total" is paused`)
}

// A role's setting applies to every protocol.
func TestRole(t *testing.T) {
	t.Parallel()
	n, ctx := process.Start(t), t.Context()
	n.SQL("CREATE TABLE t (k BIGINT PRIMARY KEY); INSERT INTO t VALUES (1)")
	n.SQL("CREATE DASHBOARD d (PANEL keys AS (SELECT count(*) FROM t))")
	n.SQL("CREATE ROLE app SUPERUSER LOGIN PASSWORD 'app'; ALTER ROLE app SET consistency = 'strict'")
	grpc := process.Dial(t, []string{n.GRPC}, client.WithLogin("app", "app"))
	// get returns the first line of a response that has a text.
	get := func(path, text string) string {
		resp, err := http.Get("http://app:app@" + n.HTTP + path)
		check(t, err)
		defer resp.Body.Close()
		for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
			if strings.Contains("\n"+lines.Text(), text) {
				return lines.Text()
			}
		}
		t.Fatalf("%s: %s, and no line has %s", path, resp.Status, text)
		return ""
	}
	strictReads := func() string { return get("/metrics", "\nmillrace_strict_reads_total ") }
	for name, read := range map[string]func(){
		"PostgreSQL": func() {
			_, err := process.Query("postgres://app:app@"+n.PG+"/millrace?sslmode=disable", "SELECT * FROM t")
			check(t, err)
		},
		"gRPC": func() {
			_, err := grpc.Exec(ctx, "SELECT * FROM t")
			check(t, err)
		},
		"gRPC subscription": func() {
			for _, err := range grpc.Subscribe(ctx, "t") {
				check(t, err)
				break
			}
		},
		"HTTP subscription": func() { get("/subscribe/t", `"k"`) },
		"dashboard":         func() { get("/dashboards/d?live=1", `"panels"`) },
	} {
		before := strictReads()
		if read(); strictReads() == before {
			t.Errorf("%s: the read was not strict", name)
		}
	}
}

func TestLaggingView(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1", "--statement-timeout", "3s")
	n.SQL("CREATE STREAM s (n BIGINT) WITH (format = 'json')")
	n.SQL("CREATE MATERIALIZED VIEW slow AS SELECT count(*) AS n FROM s, generate_series(1, s.n) g WHERE md5(g::text) > '8'")
	n.SQL("INSERT INTO s SELECT 100000 FROM generate_series(1, 10000)")
	_, err := n.Try(strictly + "SELECT * FROM slow")
	expectError(t, err, `"slow" lags by`)
	n.SQL("SET consistency = 'session'; SET max_staleness = '1 hour'; SELECT * FROM slow")
}
