package isolation

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestFunctionResultsCountAsMemory(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--memory", "256MiB")
	n.SQL("%s", functions+"; CREATE STREAM s (id BIGINT); INSERT INTO s SELECT g FROM generate_series(1, 60) g; GRANT SELECT ON s TO PUBLIC")
	createRoles(n)
	process.At(t, as(n, "root")).SQL("ALTER ROLE ann SET query_memory = '10MB'")
	watch := watchMemory(t, n, sampling)
	fails(t, as(n, "ann"), "SELECT length(doubled(i)) FROM generate_series(1, 40) i", "53200", "query_memory")
	process.At(t, as(n, "ann")).AwaitRows("SELECT length(doubled(i)) FROM generate_series(1, 10) i", one("1024"))
	// Rows that are passed on, or reduced at once, need not fit together.
	process.At(t, as(n, "ann")).AwaitRows("SELECT count(DISTINCT md5(repeat(id::text, 500000))) FROM s", one("60"))
	connect(t, as(n, "ann")).run(t, "SELECT repeat(id::text, 1000000) FROM s")
	process.At(t, as(n, "ann")).AwaitRows("SELECT hoard(400)", one("400"))
	watch.end(256<<20, "queries with large function results")
}

const groupsQuery = "SELECT pad, count(*) FROM ev GROUP BY pad"

// holdMemory opens cursors until the statements' memory is used up, and returns their sessions with the last error.
func holdMemory(t *testing.T, url string) (sessions []*connection, err error) {
	for len(sessions) < 20 {
		c := connect(t, url)
		if err = c.try("BEGIN; DECLARE c CURSOR FOR " + groupsQuery + "; FETCH 1 FROM c"); err != nil {
			return sessions, err
		}
		sessions = append(sessions, c)
	}
	t.Fatal("the cursors do not use up the memory")
	return nil, nil
}

func TestIdleCursorsGiveWay(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--query-memory", "64MiB", "--query-memory-total", "128MiB")
	n.SQL(`CREATE STREAM ev (pad TEXT); GRANT SELECT ON ev TO PUBLIC; INSERT INTO ev SELECT repeat(md5(g::text), 30) FROM generate_series(1, 12000) g`)
	createRoles(n)
	root, ann := as(n, "root"), as(n, "ann")
	sessions, err := holdMemory(t, ann)
	checkError(t, err, "53200", `the largest is statement \w+ of role "ann"`)
	awaitRow(t, root, "SHOW USAGE", `^role\|ann\|ann\|default\|([^|]*\|){2}\d{8}`)

	connect(t, as(n, "bob")).run(t, groupsQuery) // displaces one of them

	for _, row := range process.At(t, root).SQL("SHOW STATEMENTS") {
		_, _ = process.Query(root, fmt.Sprintf("CANCEL STATEMENT '%s'", row[0])) // the displaced one may still have been listed
	}
	process.At(t, root).AwaitRows("SHOW STATEMENTS")
	awaitRow(t, root, "SHOW USAGE", `^role\|ann\|ann\|default\|([^|]*\|){2}0\|`)
	displaced := 0
	for _, c := range sessions {
		if err := c.try("FETCH 1 FROM c"); err != nil && strings.Contains(err.Error(), "53200") {
			displaced++
		} else {
			checkError(t, err, "57014", "user request")
		}
	}
	if displaced == 0 {
		t.Error("no cursor was displaced")
	}
}

func TestGroupLimits(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("CREATE TABLE t (id INT PRIMARY KEY); GRANT SELECT ON t TO PUBLIC")
	createRoles(n)
	root, ann, bob := as(n, "root"), as(n, "ann"), as(n, "bob")
	fails(t, root, "ALTER ROLE ann SET resource_group = 'analysts'", "42704", "does not exist")
	fails(t, root, "CREATE RESOURCE GROUP analysts WITH (cpu_weight = 0)", "22023", "cpu_weight")
	fails(t, ann, "CREATE RESOURCE GROUP mine", "42501", "")
	process.At(t, root).SQL(`CREATE RESOURCE GROUP analysts WITH (cpu_weight = 20, max_statements = 1, max_cursors = 1, max_subscriptions = 1);
		CREATE RESOURCE GROUP IF NOT EXISTS analysts; ALTER ROLE ann SET resource_group = 'analysts'`)
	process.At(t, ann).SQL("CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t")
	awaitRow(t, root, "SHOW RESOURCE GROUPS", `^analysts\|20\|100\|<NULL>\|1\|1\|1\|<NULL>\|3600\|ann\|1$`)
	for _, escape := range []string{"ALTER ROLE ann RESET resource_group", "ALTER MATERIALIZED VIEW v SET (resource_group = 'default')", "SHOW USAGE"} {
		fails(t, ann, escape, "42501", "")
	}
	fails(t, bob, "ALTER MATERIALIZED VIEW v PAUSE", "42501", "")

	for limit, sql := range map[string]string{
		"max_statements":    "SELECT pg_sleep(1000)",
		"max_subscriptions": "SUBSCRIBE TO t",
		"max_cursors":       "BEGIN; DECLARE c CURSOR FOR SELECT repeat('x', 1000), g FROM generate_series(1, 30000) g; FETCH 1 FROM c",
	} {
		first := connect(t, ann)
		ended := first.start(sql)
		awaitRow(t, root, "SHOW STATEMENTS", `\|ann\|`)
		fails(t, ann, sql, "53400", `resource group "analysts".*`+limit)
		process.At(t, bob).SQL("SELECT 1")
		process.At(t, root).AwaitRows(fmt.Sprintf("SELECT pg_terminate_backend(%d)", first.PID()), one("t"))
		<-ended
		process.At(t, root).AwaitRows("SHOW STATEMENTS")
	}
	process.At(t, root).SQL("ALTER ROLE ann RESET resource_group; DROP RESOURCE GROUP analysts; DROP RESOURCE GROUP IF EXISTS analysts")
}

func TestNoRoleTakesAllSubscriptions(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--max-subscribers", "4")
	n.SQL("CREATE TABLE t (id INT PRIMARY KEY); GRANT SELECT ON t TO PUBLIC")
	createRoles(n)
	subscribe := func(role string, want int) {
		t.Helper()
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.HTTP+"/subscribe/t", nil)
		req.SetBasicAuth(role, password)
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { res.Body.Close() })
		if res.StatusCode != want {
			t.Fatalf("%s got status %d, want %d", role, res.StatusCode, want)
		}
		if want != http.StatusOK {
			if body, _ := io.ReadAll(res.Body); !strings.Contains(string(body), "of them for role") {
				t.Errorf("the error does not name a role: %s", body)
			}
		}
	}
	for range 4 {
		subscribe("ann", http.StatusOK)
	}
	subscribe("ann", http.StatusTooManyRequests)
	subscribe("bob", http.StatusOK)
	subscribe("bob", http.StatusOK)
	subscribe("bob", http.StatusTooManyRequests)
	subscribe("ann", http.StatusTooManyRequests)
}

func TestBackendsAcrossNodes(t *testing.T) {
	t.Parallel()
	nodes := process.StartCluster(t, 2)
	createRoles(nodes[0])
	root, bob := as(nodes[0], "root"), as(nodes[0], "bob")
	// Until the node knows the roles, it accepts every connection, and closes it later.
	process.At(t, as(nodes[1], "ann")).AwaitRows("SELECT rolname FROM pg_roles WHERE rolname = 'ann'", one("ann"))
	c := connect(t, as(nodes[1], "ann"))
	activity := fmt.Sprintf("SELECT usename, state, query, xact_start IS NOT NULL FROM pg_stat_activity WHERE pid = %d", c.PID())
	ended := c.start("SELECT pg_sleep(1000)")
	process.At(t, root).AwaitRows(activity, one("ann", "active", "SELECT pg_sleep(1000)", "t"))
	process.At(t, bob).AwaitRows(activity, one("ann", process.Null, "<insufficient privilege>", "f"))
	fails(t, bob, fmt.Sprintf("SELECT pg_cancel_backend(%d)", c.PID()), "42501", `role "ann"`)
	process.At(t, root).AwaitRows(fmt.Sprintf("SELECT pg_cancel_backend(%d), pg_cancel_backend(%d)", c.PID(), c.PID()+1_000_000), one("t", "f"))
	checkError(t, <-ended, "57014", "user request")

	c.run(t, "BEGIN")
	process.At(t, root).AwaitRows(activity, one("ann", "idle in transaction", "BEGIN", "t"))
	process.At(t, root).AwaitRows("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE state = 'idle in transaction' AND pid <> pg_backend_pid()", one("t"))
	process.At(t, root).AwaitRows(activity)
	if err := c.try("SELECT 1"); err == nil {
		t.Error("the connection is still open")
	}
}

// TestReadsOfSlowViewTimeOut reads a view as of a finished tick, while a later tick holds its state for minutes.
func TestReadsOfSlowViewTimeOut(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	n.SQL("%s", functions+`; CREATE TABLE b (id BIGINT PRIMARY KEY); CREATE MATERIALIZED VIEW slow AS SELECT id, spin(16000 + g) AS n FROM b, generate_series(1, id) g`)
	n.SQL("INSERT INTO b VALUES (1)")
	n.AwaitRows("SELECT count(*) FROM slow", one("1"))
	var readers []*connection
	for range 3 {
		c := connect(t, n.URL())
		c.run(t, "SET statement_timeout = '300ms'; BEGIN READ ONLY; SELECT count(*) FROM slow")
		readers = append(readers, c)
	}
	n.SQL("INSERT INTO b VALUES (300000)")
	process.Eventually(t, func() error {
		if runningChildren(n.PID()) == 0 {
			return errors.New("the tick has not begun")
		}
		return nil
	})
	for i, sql := range []string{"SELECT count(*) FROM slow", "SELECT * FROM slow", "SELECT * FROM slow WHERE id = 1"} {
		if err := readers[i].try(sql); err != nil { // a read that needs no lock may succeed
			checkError(t, err, "57014", "statement timeout")
		}
	}
}

// TestJavaScriptStops checks that no worker is left running. Each of these calls would keep one busy for minutes in all.
func TestJavaScriptStops(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	url := n.URL()
	n.SQL("%s", functions+`; CREATE STREAM a (n BIGINT); CREATE STREAM b (n BIGINT); INSERT INTO b SELECT 16000 FROM generate_series(1, 100000);
		CREATE MATERIALIZED VIEW good AS SELECT max(spin(n)) AS n FROM a; CREATE MATERIALIZED VIEW slow AS SELECT sum(spin(n)) FROM b`)
	var ended []<-chan error
	for range 4 {
		ended = append(ended, connect(t, url).start("SET statement_timeout = '500ms'; SELECT sum(spin(n)) FROM b"))
	}
	n.SQL("INSERT INTO a VALUES (3)")
	process.At(t, url).AwaitRows("SELECT * FROM good", one("3"))
	for _, e := range ended {
		checkError(t, <-e, "57014", "statement timeout")
	}
	awaitRow(t, url, "SHOW VIEWS", `^slow\|backfilling\|`)
	n.SQL("DROP MATERIALIZED VIEW slow")
	process.Eventually(t, func() error {
		if running := runningChildren(n.PID()); running > 0 {
			return fmt.Errorf("%d workers are running", running)
		}
		return nil
	})
}

// A node suspends workers to slow them, and may be killed meanwhile.
func TestSuspendedWorkerEndsWithItsNode(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("%s", functions+"; SELECT spin(1)")
	workers := children(n.PID())
	if len(workers) == 0 || !isWorker(workers[0]) {
		t.Fatalf("the node has no worker among %v", workers)
	}
	if err := syscall.Kill(workers[0], syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	n.Kill()
	process.Eventually(t, func() error {
		if isWorker(workers[0]) {
			return fmt.Errorf("worker %d still exists", workers[0])
		}
		return nil
	})
}
