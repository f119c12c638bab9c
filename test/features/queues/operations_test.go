package queues

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

func request(t *testing.T, n *process.Node, method, path, body string, wanted ...string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.HTTP+path, strings.NewReader(body))
	check(t, err)
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	} else {
		req.Header.Set("Accept", "text/html")
	}
	resp, err := http.DefaultClient.Do(req)
	check(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	check(t, err)
	for _, want := range wanted {
		if !strings.Contains(string(text), want) {
			t.Fatalf("%s %s lacks %q: %.2000s", path, body, want, text)
		}
	}
	return string(text)
}

func TestHTTPAndMonitoring(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	s := connect(t, n.URL())
	s.do(`CREATE STREAM s (id INT); CREATE TABLE done (id INT PRIMARY KEY); CREATE QUEUE "<q>" ON s`)
	newBroker(t, n.Kafka).produce("s", "not\x00JSON", `{"id": 1}`, `{"id": 2}`)
	body := request(t, n, "POST", "/sql", `{"query": "RECEIVE $1 FROM \"<q>\" WAIT $2", "params": [1, "1 minute"]}`, `"id":1`)
	_, receipt, _ := strings.Cut(body, `"_receipt":`)
	receipt, _, _ = strings.Cut(receipt, "}")
	commit := `{"transaction": [{"query": "INSERT INTO done VALUES (1) ON CONFLICT DO NOTHING"}, {"query": "ACKNOWLEDGE $1", "params": [` + receipt + `]}]}`
	request(t, n, "POST", "/sql", commit, "ACKNOWLEDGE 1")
	request(t, n, "POST", "/sql", commit, "STALE_RECEIPT")
	s.await(`t|"not�JSON"`, `SELECT starts_with(reason, 'invalid record'), job FROM "<q>_dead"`)
	s.awaitCounts("<q>", "1|0|0 1|1|1|0")
	request(t, n, "GET", "/metrics", "", `millrace_queue_backlog_jobs{queue="<q>",source="s"} 1`, `millrace_queue_dead_total{queue="<q>",source="s"} 1`)
	request(t, n, "GET", "/queues", "", "&lt;q&gt;</a><small>queue on s")
}

func TestRetentionWaitsForJobs(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "1")
	s := connect(t, n.URL())
	s.do("CREATE STREAM s (id INT) WITH (retention = '100 ms'); CREATE STREAM control (id INT) WITH (retention = '100 ms'); CREATE QUEUE q ON s")
	newBroker(t, n.Kafka).resetOffset("idle", "control", 0, nil)
	s.do("INSERT INTO s VALUES (1)")
	s.do("INSERT INTO s VALUES (2)")
	n.Restart()
	s = connect(t, n.URL())
	s.do("INSERT INTO control VALUES (1)")
	s.awaitCounts("idle", "0|0|0 0|0|0|1")
	process.Eventually(t, func() error {
		if problems := s.do("SHOW PROBLEMS").String(); !strings.Contains(problems, "queue_holding") || !strings.Contains(problems, "queue_discarded") {
			return errors.New(problems)
		}
		return nil
	})
	s.do("ACKNOWLEDGE %s", s.receive("1|1 2|1", "2 FROM q")[0])
	s.await("2", "SELECT * FROM s")
	s.do("DROP QUEUE q")
	s.await("", "SELECT * FROM s")
}

func TestRestoreAfterGrowth(t *testing.T) {
	t.Parallel()
	n, archive := process.Start(t, "--partitions", "1", "--compact", "64"), t.TempDir()
	s := connect(t, n.URL())
	s.do("CREATE STREAM s (id INT) WITH (key = 'id'); CREATE QUEUE q ON s WITH (lock_timeout = '1 hour'); CREATE QUEUE slow ON s WITH (delay = '1 day')")
	output(t, n.Program, "cluster", "grow", "--partitions", "4", "--widen", "--addr", n.GRPC)
	s.do("INSERT INTO s SELECT generate_series(1, 5)")
	r := s.receive("1|1 2|1 3|1 4|1 5|1", "10 FROM q")
	s.do("ACKNOWLEDGE %s; REJECT %s; RELEASE %s DELAY '1 day'; RELEASE %s", r[0], r[1], r[2], r[3])
	s.awaitCounts("q", "3|1|1 1|3|1|0")
	output(t, n.Program, "backup", archive, "--addr", n.GRPC)
	lost := s.receive("4|2", "10 FROM q")

	restored := process.New(t)
	output(t, n.Program, "restore", archive, "--data", restored.Dir)
	restored.Restart()
	s = connect(t, restored.URL())
	s.awaitCounts("q", "3|1|1 1|3|1|0")
	s.awaitCounts("slow", "5|0|5 0|0|0|0")
	s.do("ACKNOWLEDGE %s; ALTER QUEUE q REDRIVE", r[4])
	s.receive("2|1 4|2", "10 FROM q")
	s.fails("55000", "ACKNOWLEDGE %s", lost[0])
}

func TestPrivileges(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	n.SQL("CREATE STREAM s (id INT); INSERT INTO s VALUES (1), (2); CREATE ROLE root SUPERUSER LOGIN PASSWORD 'a long password'")
	as := func(role string) *session {
		return connect(t, "postgres://"+role+":a%20long%20password@"+n.PG+"/millrace")
	}
	root := as("root")
	root.do("CREATE ROLE app LOGIN PASSWORD 'a long password'; CREATE ROLE worker LOGIN PASSWORD 'a long password'; GRANT CREATE ON SCHEMA public TO app")
	app, worker := as("app"), as("worker")
	app.fails("42501", "CREATE QUEUE q ON s")
	root.do("GRANT SELECT ON s TO app, worker")
	app.do("CREATE QUEUE q ON s")
	worker.expect("", "SHOW QUEUES")
	r := app.receive("1|1", "FROM q")[0]
	app.do("GRANT SELECT ON QUEUE q TO worker")
	for _, sql := range []string{"RECEIVE FROM q", "ACKNOWLEDGE " + r, "REJECT " + r, "ALTER QUEUE q REDRIVE", "DROP QUEUE q", "SELECT * FROM q_dead", "SELECT * FROM _queue_state"} {
		worker.fails("42501", "%s", sql)
	}
	b := newBroker(t, n.Kafka, kgo.SASL(plain.Auth{User: "worker", Pass: "a long password"}.AsMechanism()))
	m := b.newMember("q", "s")
	b.expectCode(m.heartbeat(0).ErrorCode, kerr.GroupAuthorizationFailed)
	b.expectCode(m.send(&kmsg.ShareFetchRequest{MaxRecords: 1}).Topics[0].Partitions[0].ErrorCode, kerr.TopicAuthorizationFailed)

	app.do("GRANT UPDATE ON q TO worker")
	worker.do("REJECT %s", worker.receive("2|1", "FROM q")[0])
	root.do("REVOKE SELECT ON s FROM app")
	worker.fails("42501", "RECEIVE FROM q")
	app.fails("42501", "SELECT * FROM q_dead")
	root.do("ALTER QUEUE q OWNER TO worker; DROP OWNED BY app; DROP ROLE app")
	worker.await("1", "SELECT count(*) FROM q_dead")
}

// The Go client's workers run transfers while each node is killed in turn.
func TestBankSurvivesCrashes(t *testing.T) {
	const jobs = 600
	nodes := startCluster(t, 3, "--compact", "4096")
	nodes[0].SQL(`CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance BIGINT); INSERT INTO accounts SELECT generate_series(0, 49), 0;
		CREATE SCHEMA bank; CREATE STREAM transfers (amount BIGINT); CREATE QUEUE bank.q ON transfers WITH (lock_timeout = '2 seconds', max_attempts = 100);
		INSERT INTO transfers SELECT generate_series(1, %d)`, jobs)
	c := process.Dial(t, []string{nodes[0].GRPC, nodes[1].GRPC, nodes[2].GRPC})
	ctx, stop := context.WithCancel(t.Context())
	var handled atomic.Int64
	crash, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- c.Work(ctx, client.Worker{Queue: "bank.q", Concurrency: 6, Handle: func(_ context.Context, j *client.Job) error {
			if n := handled.Add(1); n%(jobs/4) == 0 && n < jobs {
				crash <- struct{}{}
			}
			var amount int64
			switch err := j.Scan(&amount); {
			case err != nil, amount == 13:
				return client.ErrReject
			case amount%50 == 0 && j.Attempt == 1:
				panic("the handler crashes")
			}
			return errors.Join(j.OnAcknowledge("UPDATE accounts SET balance = balance - $1 WHERE id = $2", amount, amount%50),
				j.OnAcknowledge("UPDATE accounts SET balance = balance + $1 WHERE id = $2", amount, amount%47))
		}})
	}()
	for _, n := range nodes {
		select {
		case <-crash:
		case err := <-ended:
			t.Fatal(err)
		}
		n.Restart()
	}
	s := connect(t, nodes[0].URL())
	s.await("0", `SELECT count(*) FROM accounts WHERE balance <> (SELECT sum(amount * ((amount %% 47 = id)::int - (amount %% 50 = id)::int)) FROM transfers WHERE amount <> 13)`)
	s.await("13", "SELECT job->>'amount' FROM bank.q_dead")
	stop()
	check(t, <-ended)
	if err := c.Work(t.Context(), client.Worker{Queue: "missing"}); client.Reason(err) != "NOT_FOUND" {
		t.Errorf("a worker of a missing queue returned %v", err)
	}
}
