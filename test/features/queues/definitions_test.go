package queues

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

// TestChangedDefinitions changes queues, their sources and their share groups while they are in use.
func TestChangedDefinitions(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	for name, run := range map[string]func(*process.Node, *session){
		"takeover": shareGroupTakeover, "replacing": replacedRoutes, "applying": appliedRoutes, "columns": addedColumns, "timeout": loweredLockTimeout,
		"orphaned": orphanedMembers, "expiring": expiredDeadLetters, "serial": readOnlyAdvance,
	} {
		t.Run(name, func(t *testing.T) {
			n.SQL("CREATE SCHEMA %s", name)
			t.Parallel()
			run(n, inSchema(t, n.URL(), name))
		})
	}
}

// warnsOf runs statements on a connection of their own, and requires a warning with a text.
func (s *session) warnsOf(text, sql string) {
	s.Helper()
	config, err := pgconn.ParseConfig(s.url)
	check(s, err)
	var warnings []string
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { warnings = append(warnings, n.Code+" "+n.Message) }
	conn, err := pgconn.ConnectConfig(s.Context(), config)
	check(s, err)
	defer conn.Close(context.Background())
	(&session{T: s.T, conn: conn}).do("SET search_path = %s; %s", s.schema, sql)
	if !slices.ContainsFunc(warnings, func(w string) bool { return strings.HasPrefix(w, "01000") && strings.Contains(w, text) }) {
		s.Fatalf("%s: got the notices %q, want a warning with %q", sql, warnings, text)
	}
}

func (s *session) awaitText(sql, text string) {
	s.Helper()
	process.Eventually(s, func() error {
		if shown := s.do("%s", sql).String(); !strings.Contains(shown, text) {
			return errors.New(shown + " lacks " + text)
		}
		return nil
	})
}

func shareGroupTakeover(n *process.Node, s *session) {
	b := newBroker(s.T, n.Kafka)
	for name, define := range map[string]string{
		"created": "CREATE QUEUE created ON created_mails WITH (start = 'now')",
		"renamed": "CREATE QUEUE other ON renamed_mails WITH (start = 'now', dead_letters = 'renamed_dead'); ALTER QUEUE other RENAME TO renamed",
	} {
		group, topic := "takeover."+name, "takeover."+name+"_mails"
		s.do("CREATE STREAM %s (id INT) WITH (partitions = 1)", topic)
		m := b.join(group, topic)
		s.warnsOf("now work on the queue", define)
		s.do("INSERT INTO %s VALUES (1)", topic)
		m.acquire("0/1")
		m.acknowledge(nil, 0, reject)
		s.await("1", "SELECT job->>'id' FROM %s_dead", name)
		s.awaitCounts(name, "0|0|0 0|1|1|0")
		if shown := s.do("SHOW QUEUES").String(); strings.Contains(shown, group+"|share group") {
			s.Fatalf("the plain group remains: %s", shown)
		}
	}
	b.join("takeover.created", "takeover.renamed_mails")
	s.awaitText("SHOW PROBLEMS", `reads "takeover.renamed_mails" without the queue's options`)
}

func orphanedMembers(n *process.Node, s *session) {
	b := newBroker(s.T, n.Kafka)
	for name, remove := range map[string]string{"dropped": "DROP QUEUE dropped", "renamed": "ALTER QUEUE renamed RENAME TO other"} {
		group, topic := "orphaned."+name, "orphaned."+name+"_mails"
		s.do("CREATE STREAM %s (id INT) WITH (partitions = 1); CREATE QUEUE %s ON %[1]s", topic, name)
		b.join(group, topic)
		s.do("%s", remove)
		if resp := b.newMember(group, topic).heartbeat(0); resp.ErrorCode != kerr.InvalidRequest.Code || !strings.Contains(*resp.ErrorMessage, "renamed or dropped") {
			s.Fatalf("after %s, a member gets %+v", remove, resp)
		}
		if shown := s.do("SHOW QUEUES").String(); strings.Contains(shown, group+"|share group") {
			s.Fatalf("a plain group would deliver the jobs again: %s", shown)
		}
		s.do("CREATE QUEUE %s ON %s WITH (dead_letters = '%[1]s_again')", name, topic)
		b.join(group, topic)
	}
}

func expiredDeadLetters(_ *process.Node, s *session) {
	s.do("CREATE TABLE t (id INT PRIMARY KEY); CREATE QUEUE q ON t; ALTER STREAM q_dead SET (retention = '1 second'); ALTER STREAM q_changes SET (retention = '1 second')")
	s.do("INSERT INTO t VALUES (1)")
	s.do("REJECT %s", s.receive("1|1", "FROM q WAIT '1 minute'")[0])
	s.awaitCounts("q", "0|0|0 0|1|1|0")
	s.await("0", "SELECT count(*) FROM q_dead")
	s.warnsOf("may have removed dead letters", "ALTER QUEUE q REDRIVE")
	s.warnsOf("may have removed changes", "ALTER QUEUE q REDRIVE")
}

func readOnlyAdvance(_ *process.Node, s *session) {
	s.do("CREATE STREAM jobs (id INT); CREATE QUEUE q ON jobs; INSERT INTO jobs VALUES (1)")
	s.warnsOf("may not be serializable", "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT count(*) FROM jobs; RECEIVE FROM q WAIT '1 minute'; SELECT count(*) FROM jobs; COMMIT")
}

func replacedRoutes(_ *process.Node, s *session) {
	s.do(`CREATE STREAM events (id INT, kind TEXT) WITH (retention = '1 second'); CREATE TABLE blocked (id INT PRIMARY KEY);
		CREATE MATERIALIZED VIEW routed AS SELECT id FROM events WHERE kind = 'a'; CREATE QUEUE q ON routed WITH (lock_timeout = '1 hour');
		CREATE MATERIALIZED VIEW above AS SELECT id FROM routed WHERE id NOT IN (SELECT id FROM blocked); CREATE QUEUE indirect ON above;
		INSERT INTO events SELECT generate_series(1, 4), 'a'`)
	r := s.receive("1|1 2|1 3|1 4|1", "4 FROM q WAIT '1 minute'")
	s.do("ACKNOWLEDGE %s; RELEASE %s, %s", r[0], r[1], r[2])
	s.await("", "SELECT * FROM events")
	s.warnsOf(`queue "replacing.q" loses the unfinished jobs`, "CREATE OR REPLACE MATERIALIZED VIEW routed WITH (allow_data_loss = true) AS SELECT id FROM events WHERE kind IN ('a', 'b')")
	s.awaitCounts("q", "1|1|0 1|2|0|2")
	s.do("RELEASE %s", r[3])
	s.awaitCounts("q", "0|0|0 1|3|0|3")
	s.awaitCounts("indirect", "0|0|0 0|0|0|4")
	s.awaitText("SHOW PROBLEMS", "before replacing.q had finished them")

	s.do("INSERT INTO events VALUES (5, 'b'), (6, 'b')")
	s.awaitCounts("indirect", "2|0|0 0|0|0|4")
	s.do("INSERT INTO blocked VALUES (5)")
	s.awaitCounts("indirect", "1|0|0 0|0|0|4") // a row that leaves later is only withdrawn
	s.await("", "SELECT * FROM events")
	s.warnsOf(`queue "replacing.q" loses the unfinished jobs`, "ALTER MATERIALIZED VIEW routed REBUILD WITH (allow_data_loss = true)")
	s.awaitCounts("q", "0|0|0 1|3|0|5")
	s.awaitCounts("indirect", "0|0|0 0|0|0|5")
}

func appliedRoutes(_ *process.Node, s *session) {
	n, dir := process.Start(s.T, "--partitions", "1"), s.TempDir() // a project covers its whole cluster
	s = connect(s.T, n.URL())
	run := func(view string, args ...string) string {
		schema := "CREATE STREAM events (id INT, kind TEXT); CREATE MATERIALIZED VIEW routed AS " + view + "; CREATE QUEUE q ON routed;"
		check(s, os.WriteFile(filepath.Join(dir, "schema.sql"), []byte(schema), 0o600))
		out, err := exec.CommandContext(s.Context(), n.Program, append(args, dir, "--addr", n.GRPC)...).CombinedOutput()
		if err != nil {
			s.Fatalf("%s: %v\n%s", args, err, out)
		}
		return string(out)
	}
	run("SELECT id FROM events", "apply")
	s.do("INSERT INTO events VALUES (1, 'a'), (2, 'a')")
	s.awaitCounts("q", "2|0|0 0|0|0|0")
	s.do("TRUNCATE events; INSERT INTO events VALUES (3, 'b')")
	plan := run("SELECT id, kind FROM events", "plan")
	for _, want := range []string{`the unfinished jobs that queue "q" has`, `queue "q" keeps its columns, and does not deliver "kind"`} {
		if !strings.Contains(plan, want) {
			s.Errorf("the plan lacks %q: %s", want, plan)
		}
	}
	run("SELECT id, kind FROM events", "apply", "--allow-data-loss")
	s.awaitCounts("q", "1|0|0 0|0|0|2")
}

func addedColumns(_ *process.Node, s *session) {
	s.do(`CREATE TABLE jobs (id INT PRIMARY KEY); INSERT INTO jobs VALUES (1), (2), (3); CREATE QUEUE old ON jobs;
		CREATE MATERIALIZED VIEW v AS SELECT id > 0 AS positive FROM jobs; CREATE QUEUE on_view ON v WITH (start = 'now')`)
	s.warnsOf(`queue "columns.old" keeps its columns, and does not deliver "lang"`, "ALTER TABLE jobs ADD COLUMN lang TEXT")
	s.do("CREATE QUEUE q ON jobs WITH (start = 'now'); UPDATE jobs SET lang = 'de' WHERE id = 1; DELETE FROM jobs WHERE id = 2")
	s.receive("", "10 FROM q")
	s.do("INSERT INTO jobs VALUES (2, 'en'), (4, 'fr')")
	s.awaitCounts("q", "2|0|0 0|0|0|0")
	s.receive("2|en|1 4|fr|1", "10 FROM q")
	s.receive("t|1 t|1", "10 FROM on_view")
	s.awaitCounts("old", "4|0|0 0|0|0|0")
	s.warnsOf(`queue "columns.on_view" keeps its columns`, "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id > 0 AS positive, lang FROM jobs")
	s.warnsOf(`queue "columns.old" withdraws the unfinished jobs`, "TRUNCATE jobs")
	s.awaitCounts("old", "0|0|0 0|0|0|0")
}

func loweredLockTimeout(n *process.Node, s *session) {
	const lock = 2 * time.Second
	s.do("CREATE STREAM s (slow BOOLEAN); CREATE QUEUE q ON s WITH (lock_timeout = '25 hours', max_attempts = 1); INSERT INTO s VALUES (false)")
	c, err := client.Dial(s.Context(), []string{n.GRPC})
	check(s, err)
	defer c.Close()
	ctx, stop := context.WithCancel(s.Context())
	defer stop()
	check(s, c.Work(ctx, client.Worker{Queue: "timeout.q", Handle: func(ctx context.Context, j *client.Job) error {
		var slow bool
		if err := j.Scan(&slow); slow || err != nil {
			stop()
			time.Sleep(lock + lock/2)
			return err
		}
		_, err := c.Exec(ctx, "ALTER QUEUE timeout.q SET (lock_timeout = '"+lock.String()+"'); INSERT INTO timeout.s VALUES (true)")
		if err != nil {
			stop()
		}
		return err
	}}))
	s.awaitCounts("q", "0|0|0 2|0|0|0")
}
