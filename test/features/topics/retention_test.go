package topics

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/millrace/millrace/internal/monitoring"
	"github.com/millrace/millrace/test/kit/process"
)

func TestAlterRetention(t *testing.T) {
	n := start(t)
	n.SQL("CREATE STREAM logs (n BIGINT); CREATE STREAM alias (n BIGINT) WITH (topic = 'logs'); CREATE TABLE t (id BIGINT PRIMARY KEY)")
	n.SQL("INSERT INTO logs VALUES (1)")
	shows := func(options, ms, bytes string) {
		t.Helper()
		if got := n.SQL("SHOW CREATE STREAM logs")[0][1]; !strings.HasSuffix(got, "\n)"+options) {
			t.Errorf("got %s, want it to end with %s", got, options)
		}
		configs, err := n.admin.DescribeTopicConfigs(t.Context(), "logs")
		n.must(err)
		for _, c := range configs[0].Configs {
			if want, ok := map[string]string{"retention.ms": ms, "retention.bytes": bytes}[c.Key]; ok && c.MaybeValue() != want {
				t.Errorf("%s is %s, want %s", c.Key, c.MaybeValue(), want)
			}
		}
	}
	advised := 0
	for _, rule := range monitoring.Rules {
		if at := strings.Index(rule.Advice, "ALTER STREAM name"); at >= 0 {
			n.SQL(strings.Replace(rule.Advice[at:], "name", "logs", 1))
			advised++
		}
	}
	if advised == 0 {
		t.Error("no advice for a full disk shows the statement")
	}
	n.SQL("ALTER STREAM logs SET (retention_bytes = '1 MB')")
	shows(" WITH (retention = '24:00:00', retention_bytes = 1048576)", "86400000", "1048576")
	n.refuses("ALTER STREAM logs SET (retention = '1 hour', time_unit = 'weeks')", "time_unit")
	n.SQL("ALTER STREAM logs SET (retention_bytes = 0)")
	shows(" WITH (retention = '24:00:00')", "86400000", "-1")
	n.SQL("ALTER STREAM logs SET (retention = 0, time_unit = 'ms')")
	shows(" WITH (time_unit = 'ms')", "-1", "-1")
	n.SQL("ALTER STREAM IF EXISTS missing SET (retention = '1 day')")
	n.refuses("ALTER STREAM missing SET (retention = '1 day')", "missing")
	n.refuses("ALTER STREAM alias SET (retention = '1 day')", "run ALTER STREAM logs SET")
	n.refuses("ALTER TABLE t SET (retention = '1 day')", "only streams")
	n.expect("SELECT count(*) FROM logs", "[[1]]")

	// A topic that is only compacted keeps its records. The stream that expires after it shows that retention has run.
	n.topic("state", 8, map[string]*string{"cleanup.policy": new("compact"), "retention.ms": new("1")})
	n.produce("state", []byte("x"))
	n.SQL("ALTER STREAM logs SET (retention = '1 microsecond')")
	n.expect("SELECT count(*) FROM logs", "[[0]]")
	n.must(n.compare("SELECT count(*) FROM state", "[[1]]"))
}

func TestTruncateStream(t *testing.T) {
	n := start(t)
	n.SQL("CREATE STREAM logs (n BIGINT) WITH (key = n, partitions = 20); CREATE STREAM alias (n BIGINT) WITH (topic = 'logs'); CREATE TABLE t (id BIGINT PRIMARY KEY)")
	n.SQL("CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM logs")
	n.SQL("INSERT INTO logs SELECT generate_series(1, 100); INSERT INTO t VALUES (1)")
	n.refuses("BEGIN; TRUNCATE logs", "25001")
	n.refuses("TRUNCATE logs, missing", "missing")
	n.refuses("TRUNCATE alias", "run TRUNCATE logs")
	n.must(n.compare("SELECT count(*) FROM logs", "[[100]]"))
	before := n.SQL("SELECT min(_tick) - 1 FROM logs")[0][0]

	conn, err := pgx.Connect(t.Context(), n.URL())
	n.must(err)
	defer conn.Close(t.Context())
	n.must(conn.PgConn().ExecParams(t.Context(), "TRUNCATE logs, t", nil, nil, nil, nil).Read().Err)
	n.must(n.compare("SELECT (SELECT count(*) FROM logs), (SELECT count(*) FROM alias), (SELECT count(*) FROM t)", "[[0 0 0]]"))
	for _, stream := range []string{"logs", "alias"} {
		n.refuses("SUBSCRIBE TO "+stream+" AFTER TICK "+before, "TRUNCATE has removed")
	}
	n.SQL("INSERT INTO logs VALUES (1); TRUNCATE logs; INSERT INTO logs VALUES (2)")
	n.Restart()
	n.expect("SELECT n FROM logs", "[[2]]")
	n.expect("SELECT * FROM total", "[[102]]")
	n.restore().expect("SELECT * FROM total", "[[102]]")
}

func TestStreamPrivileges(t *testing.T) {
	n := start(t)
	n.register("secret-value", object{"schema": orderV1})
	n.SQL("CREATE STREAM logs (n BIGINT); INSERT INTO logs VALUES (1)")
	n.SQL("BEGIN; CREATE ROLE boss LOGIN SUPERUSER PASSWORD 'p'; CREATE ROLE app LOGIN PASSWORD 'p'; COMMIT")
	as := func(role, sql, refusal string) {
		t.Helper()
		_, err := process.Query(fmt.Sprintf("postgres://%s:p@%s/millrace?sslmode=disable", role, n.PG), sql)
		if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Errorf("%s as %s: got %v, want %q", sql, role, err, refusal)
		}
	}
	as("boss", "GRANT SELECT, INSERT, DELETE ON logs TO app; GRANT CREATE ON SCHEMA public TO app", "")
	as("app", "TRUNCATE logs", "42501")
	as("app", "CREATE STREAM mine (n BIGINT) WITH (topic = 'logs')", "")
	as("app", "TRUNCATE mine", "no records of its own")
	as("app", "ALTER STREAM mine SET (retention = '1 second')", "no records of its own")
	as("boss", "GRANT TRUNCATE ON logs TO app", "")
	as("app", "TRUNCATE logs", "")
	as("app", "ALTER STREAM logs SET (retention = '1 second')", "42501")
	as("app", "CREATE STREAM peek WITH (subject = 'secret-value')", "42501")
	as("boss", "TRUNCATE _registry", "42501")
}
