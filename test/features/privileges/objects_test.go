package privileges

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

// office sets up the cluster of docs/security.md, with a role that may create objects and one that may read one view.
func office(t *testing.T) (c *cluster, dev, reader *user) {
	t.Parallel()
	c = start(t)
	c.admin.do("CREATE STREAM clicks (page TEXT, ms BIGINT)")
	c.admin.do("CREATE MATERIALIZED VIEW traffic AS SELECT page, count(*) AS n FROM clicks GROUP BY page")
	return c, c.role("dev", "CREATE ON SCHEMA public"), c.role("reader", "SELECT ON traffic")
}

func TestTemporaryObjectsEndWithTheirSession(t *testing.T) {
	c, _, reader := office(t)
	for _, sql := range []string{
		"CREATE ALERT pg_temp.a WITH (severity = 'critical') AS SELECT * FROM traffic", "CREATE STREAM pg_temp.s (a int)",
		"CREATE MATERIALIZED VIEW pg_temp.v AS SELECT * FROM traffic", "CREATE SEQUENCE pg_temp.q", "CREATE TYPE pg_temp.e AS ENUM ('a')", "CREATE DOMAIN pg_temp.d AS int",
		"CREATE TABLE pg_temp.w (at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second')", "CREATE FUNCTION pg_temp.f() RETURNS int LANGUAGE sql RETURN 1",
	} {
		reader.refused("0A000", "", sql)
		c.admin.refused("0A000", "", sql)
	}
	reader.do("CREATE TEMP TABLE a (n serial, m serial)")
	reader.do("CREATE TEMP VIEW v AS SELECT * FROM a")
	reader.do("ALTER TABLE a RENAME TO b")
	reader.do("CREATE TEMP TABLE doomed (n int)")
	c.admin.do("CREATE TEMP TABLE moved (n int)")
	c.admin.refused("0A000", "temporary schemas", "ALTER TABLE moved SET SCHEMA public")
	c.admin.do("DISCARD TEMP")
	schema := reader.do("SELECT nspname FROM pg_namespace WHERE nspname LIKE 'pg_temp_%%'")
	c.as("dev").refused("3F000", "", "DROP TABLE "+schema+".doomed")
	c.admin.do("DROP TABLE %s.doomed", schema)
	c.admin.awaits("SHOW GRANTS", "pg_temp", true)
	must(t, reader.pg.Close(t.Context()))
	c.admin.awaits("SHOW GRANTS", "pg_temp", false)
}

func TestDiscardAndSetRoleWithTemporaryTables(t *testing.T) {
	c, _, _ := office(t)
	for _, discard := range []string{"DISCARD TEMP", "DISCARD ALL"} {
		c.admin.do("CREATE TEMP TABLE a (n int) ON COMMIT DELETE ROWS")
		c.admin.do("SET ROLE reader")
		c.admin.do("SELECT 1")
		c.admin.do("%s", discard)
		c.admin.do("RESET ROLE")
		c.admin.refused("42P01", "", "SELECT * FROM a")
	}
}

func TestBuiltInObjectsCannotBeDisplaced(t *testing.T) {
	c, dev, _ := office(t)
	dev.do("CREATE TABLE mine (a int PRIMARY KEY, b int)")
	takers := []string{
		"CREATE TABLE %s (a int)", "CREATE TABLE IF NOT EXISTS %s (a int)", "CREATE STREAM %s (a int)", "CREATE VIEW %s AS SELECT 1", "CREATE TABLE %s AS SELECT 1 AS a",
		"CREATE MATERIALIZED VIEW %s AS SELECT * FROM mine", "CREATE ALERT %s AS SELECT * FROM mine", "CREATE SEQUENCE %s", "CREATE TYPE %s AS ENUM ('a')",
		"ALTER TABLE mine RENAME TO %s", "CREATE INDEX %s ON mine (b)", "ALTER TABLE mine ADD CONSTRAINT %s UNIQUE (b)",
	}
	topic := func(name string) error {
		_, err := kadm.NewClient(dev.kafka()).CreateTopic(t.Context(), 1, -1, nil, name)
		return err
	}
	for _, taker := range append(takers, "CREATE TABLE other (a int CONSTRAINT %s PRIMARY KEY)") {
		dev.refused("42939", "reserved", fmt.Sprintf(taker, "_notified"))
	}
	for _, name := range []string{"_registry", "_notifications", "_kafka_state", "_alert_history", "_sinks"} {
		if c.admin.refused("42939", "reserved", "CREATE TABLE "+name+" (a int)"); topic(name) == nil {
			t.Errorf("a topic took the name %s", name)
		}
	}
	c.admin.do("CREATE SCHEMA hr")
	if err := topic("hr.pay"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("a topic in a schema without CREATE on it: %v", err)
	}
	dev.refused("42501", "built-in alert", "CREATE TABLE cluster (a int)") // possibly before the alert exists
	c.admin.awaits("SHOW ALERTS", "cluster|", true)
	for _, taker := range append(takers, "CREATE OR REPLACE ALERT %s AS SELECT * FROM mine", "DROP ALERT %s") {
		dev.refused("42501", "", fmt.Sprintf(taker, "cluster"))
	}
	if err := topic("cluster"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("a topic named cluster: %v", err)
	}
	c.admin.awaits("SHOW ALERTS", "cluster|", true)
	c.admin.do("CREATE TABLE cluster (a int)")
	c.admin.awaits("SELECT role, object FROM _audit WHERE action = 'DROP ALERT' AND outcome = 'ok'", "admin|cluster", true)
}

func TestRevokeEndsDerivedAccess(t *testing.T) {
	c, dev, reader := office(t)
	c.admin.do("CREATE STREAM hr (a INT); GRANT SELECT, INSERT ON hr TO dev; INSERT INTO hr VALUES (1)")
	c.admin.do("CREATE VIEW curated AS SELECT a FROM hr; GRANT SELECT ON curated TO dev")
	derived := []string{"hr2", "hr3", "total", "copy_of_total", "plain", "alarm"}
	for _, sql := range []string{
		"CREATE STREAM hr2 (a INT) WITH (topic = 'hr')", "CREATE STREAM hr3 (a INT) WITH (topic = 'hr2')", "CREATE MATERIALIZED VIEW total AS SELECT a, count(*) AS n FROM hr GROUP BY a",
		"CREATE MATERIALIZED VIEW copy_of_total AS SELECT * FROM total", "CREATE VIEW plain AS SELECT * FROM hr2", "CREATE ALERT alarm AS SELECT * FROM total",
		"CREATE MATERIALIZED VIEW over_curated AS SELECT count(*) FROM curated", "GRANT ALL ON " + strings.Join(derived, ", ") + " TO reader",
	} {
		dev.do("%s", sql)
	}
	ended := make(chan error, 1)
	subscribed, rpc, ctx := make(chan struct{}, 1), reader.grpc(), reader.context()
	go func() {
		for _, err := range rpc.Subscribe(ctx, "total") {
			if err != nil {
				ended <- err
				return
			}
			select {
			case subscribed <- struct{}{}:
			default:
			}
		}
	}()
	<-subscribed

	c.admin.do("REVOKE INSERT ON hr FROM dev")
	dev.do("SELECT * FROM hr2")
	dev.refused("42501", "GRANT INSERT ON hr TO dev", "INSERT INTO hr2 VALUES (2)")
	c.admin.do("REVOKE ALL ON hr FROM dev")
	if err := <-ended; !strings.Contains(err.Error(), "GRANT SELECT ON hr TO dev") {
		t.Errorf("the subscription ended with %v", err)
	}
	for _, u := range []*user{dev, reader} {
		for _, name := range derived {
			u.refused("42501", "GRANT SELECT ON hr TO dev", "SELECT * FROM "+name)
		}
		if status, _ := u.http("/ingest/hr2", `{"a":2}`); status != http.StatusForbidden || produce(u, "hr3", row(1, 1)) == nil {
			t.Errorf("%s can still append through a stream over the topic: HTTP %d", u.name, status)
		}
		if err := u.kafka(kgo.ConsumeTopics("total")).PollFetches(u.context()).Err(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
			t.Errorf("%s fetches the view's changes: %v", u.name, err)
		}
	}
	dev.do("SELECT * FROM over_curated") // curated reads hr with the privileges of its own owner
	dev.do("SHOW CREATE MATERIALIZED VIEW total")
	c.admin.awaits("SHOW PROBLEMS", "privilege_missing|total", true)
	c.admin.do("GRANT SELECT ON hr TO dev")
	for _, name := range derived {
		reader.do("SELECT * FROM %s", name)
	}
}

func TestListsShowOnlyPermittedObjects(t *testing.T) {
	c, _, reader := office(t)
	url, _ := endpoint(t)
	for _, sql := range []string{
		"CREATE STREAM hidden_stream (a INT)", "CREATE TABLE hidden_table (a INT PRIMARY KEY, b INT)", "CREATE INDEX hidden_index ON hidden_table (b)",
		"CREATE MATERIALIZED VIEW hidden_view AS SELECT * FROM traffic", "CREATE ALERT hidden_alert AS SELECT * FROM traffic", "SILENCE hidden_alert FOR INTERVAL '1 hour'",
		"CREATE CONNECTION hidden_connection WITH (type = 'webhook', url = '" + url + "')", "CREATE SINK hidden_sink FROM traffic WITH (connection = hidden_connection)",
		"CREATE ROLE hidden_role", "GRANT SELECT ON traffic TO hidden_role",
	} {
		c.admin.do("%s", sql)
	}
	monitor := c.role("monitor", "pg_monitor")
	for _, what := range []string{"STREAMS", "TABLES", "TOPICS", "VIEWS", "INDEXES", "ALERTS", "SILENCES", "SINKS", "CONNECTIONS", "ROLES", "GRANTS"} {
		if rows := reader.do("SHOW %s", what); strings.Contains(rows, "hidden") || strings.Contains(rows, "clicks") {
			t.Errorf("SHOW %s:\n%s", what, rows)
		}
		if rows := monitor.do("SHOW %s", what); !strings.Contains(rows, "hidden") {
			t.Errorf("SHOW %s for a member of pg_monitor:\n%s", what, rows)
		}
	}
	for what, want := range map[string]string{"VIEWS": "traffic|", "ROLES": "reader|", "GRANTS": "reader|SELECT"} {
		reader.awaits("SHOW "+what, want, true)
	}
	for _, path := range []string{"/", "/streams", "/views", "/views/traffic", "/alerts", "/alerts/silence", "/connectors", "/find?q=i", "/sql"} {
		if status, page := reader.http(path, ""); status != http.StatusOK || strings.Contains(page, "hidden_") {
			t.Errorf("%s: status %d, or the page names a hidden object", path, status)
		}
	}
	for _, what := range []string{"NODES", "PROBLEMS", "GROUPS", "SECRETS", "RECEIVERS"} {
		reader.refused("42501", "", "SHOW "+what)
	}
	monitor.awaits("SELECT role FROM _audit", "admin", true)
	reader.refused("42501", "", "SELECT * FROM _audit")
	c.admin.refused("42501", "", "DROP STREAM _audit")
	c.admin.refused("42501", "", "INSERT INTO _audit (role) VALUES ('forged')")
}

func TestErrorsDoNotRevealValues(t *testing.T) {
	c, _, reader := office(t)
	const value = "4111-1111-PRIVATE"
	c.admin.do("CREATE STREAM pay (amount TEXT)")
	c.admin.do("CREATE MATERIALIZED VIEW paysum AS SELECT sum(amount::bigint) FROM pay")
	c.admin.do("GRANT SELECT ON paysum TO reader; INSERT INTO pay VALUES ('%s')", value)
	process.Eventually(t, func() error {
		if _, page := c.admin.http("/views/paysum", ""); !strings.Contains(page, value) {
			return errors.New("the console does not show the error to a superuser")
		}
		return nil
	})
	for _, path := range []string{"/", "/views", "/views/paysum", "/streams/pay", "/streams/pay/dead"} {
		if _, page := reader.http(path, ""); strings.Contains(page, value) {
			t.Errorf("%s shows the value", path)
		}
	}
	for _, sql := range []string{"SHOW VIEWS", "EXPLAIN ANALYZE paysum", "SELECT * FROM dead_letters('pay')"} {
		if rows, err := reader.try("%s", sql); strings.Contains(rows+explain(err), value) {
			t.Errorf("%s shows the value", sql)
		}
	}
}

func TestAlertsPageShowsTheRolesOwnHistory(t *testing.T) {
	c, dev, reader := office(t)
	for _, name := range []string{"shared", "secret"} {
		c.admin.do("CREATE ALERT %s WITH (summary = '%[1]s summary') AS SELECT * FROM traffic", name)
	}
	c.admin.do("GRANT SELECT ON shared TO reader; INSERT INTO clicks VALUES ('/', 1)")
	c.admin.awaits("SELECT count(DISTINCT alert) FROM _alert_history WHERE alert <> 'cluster'", "2", true)
	status, page := reader.http("/alerts", "")
	if status != http.StatusOK || strings.Count(page, "shared summary") < 2 || strings.Contains(page, "secret") {
		t.Errorf("want the alert and its history, and nothing about the other: %d\n%s", status, page)
	}
	c.admin.do("DROP ALERT secret")
	dev.do("CREATE TABLE mine (a INT PRIMARY KEY)")
	dev.do("CREATE ALERT secret AS SELECT * FROM mine")
	if status, page := dev.http("/alerts", ""); status != http.StatusOK || strings.Contains(page, "secret summary") {
		t.Errorf("an alert of the same name shows its predecessor's history: %d", status)
	}
}

func TestDeniedReadRecommendsSelect(t *testing.T) {
	c, _, _ := office(t)
	for command, want := range map[string]string{"read": "GRANT SELECT ON clicks TO reader", "send": "GRANT INSERT ON clicks TO reader"} {
		if out, err := run(t, []string{"MILLRACE_PASSWORD=" + password}, command, "clicks", "--addr", c.GRPC, "--user", "reader"); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: %v: %s", command, err, out)
		}
	}
	c.admin.awaits("SELECT action, object FROM _audit WHERE outcome LIKE '%GRANT SELECT%'", "SELECT|clicks", true)
}
