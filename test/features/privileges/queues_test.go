package privileges

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/test/kit/process"
)

func TestQueuesOfOtherRoles(t *testing.T) {
	t.Parallel()
	c := start(t)
	owner, guest, other := c.role("keeper", "CREATE ON SCHEMA public"), c.role("guest", "CREATE ON SCHEMA public"), c.role("other")
	owner.do("CREATE STREAM s (id INT); GRANT ALL ON s TO guest; GRANT SELECT ON s TO other")
	guest.do("CREATE QUEUE q ON s; CREATE STREAM decoded (id INT) WITH (topic = 's'); CREATE QUEUE indirect ON decoded")
	owner.awaits("SHOW QUEUES", "q|queue|s|", true)
	owner.refused("42501", "must be owner", "DROP QUEUE q")

	owner.do("REVOKE SELECT ON s FROM guest")
	owner.awaits("SHOW QUEUES", "GRANT SELECT ON s TO guest", true)
	other.refused("42501", "must be owner", "DROP QUEUE q")
	if shown := other.do("SHOW QUEUES"); shown != "" {
		t.Errorf("a reader of the stream sees %s", shown)
	}
	owner.do("DROP QUEUE q, indirect; GRANT SELECT ON s TO guest")

	// A queue must not take over another role's share group.
	kafka := owner.kafka()
	process.Eventually(t, func() error {
		resp, err := (&kmsg.ShareGroupHeartbeatRequest{GroupID: "mailers", MemberID: "member", SubscribedTopicNames: []string{"s"}}).RequestWith(owner.context(), kafka)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	guest.refused("42501", "belongs to another role", "CREATE QUEUE mailers ON s")
	guest.do("CREATE QUEUE q ON s")
	guest.refused("42501", "belongs to another role", "ALTER QUEUE q RENAME TO mailers")
	owner.do("CREATE QUEUE mailers ON s")
}

func TestGrantOnAllInSchema(t *testing.T) {
	t.Parallel()
	c := start(t)
	worker := c.role("worker")
	for _, schema := range []string{"public", "app"} {
		c.admin.do(`CREATE SCHEMA IF NOT EXISTS %s; GRANT USAGE ON SCHEMA %[1]s TO worker; SET search_path = %[1]s;
			CREATE TYPE mood AS ENUM ('ok'); CREATE SEQUENCE seq; CREATE FUNCTION one() RETURNS INT LANGUAGE sql RETURN 1;
			CREATE TABLE t (id SERIAL PRIMARY KEY, m mood); CREATE INDEX ON t (m); CREATE POLICY p ON t USING (id = 1); CREATE STREAM s (id INT);
			CREATE VIEW plain AS SELECT * FROM s; CREATE MATERIALIZED VIEW v AS WITH c AS CHANGELOG FROM t SELECT id FROM c;
			CREATE ALERT a AS SELECT id FROM t; CREATE QUEUE q ON t; CREATE TEMPORARY TABLE tmp_%[1]s (id INT PRIMARY KEY); RESET search_path`, schema)
	}
	uses := map[string][]string{
		"TABLES":    {"TABLE ?.t", "TABLE ?.s", "TABLE ?.plain", "TABLE ?.v", "TABLE ?.a", "TABLE ?.t_changelog", "TABLE ?.q_dead", "RECEIVE FROM ?.q"},
		"SEQUENCES": {"SELECT nextval('?.seq')"},
	}
	expect := func(grantedKind, grantedSchema string) {
		t.Helper()
		for kind, statements := range uses {
			for _, schema := range []string{"public", "app"} {
				for _, sql := range statements {
					if sql = strings.Replace(sql, "?", schema, 1); kind == grantedKind && schema == grantedSchema {
						worker.do("%s", sql)
					} else {
						worker.refused("42501", "", sql)
					}
				}
			}
		}
	}
	for kind := range uses {
		for _, schema := range []string{"public", "app"} {
			c.admin.do("GRANT ALL ON ALL %s IN SCHEMA %s TO worker", kind, schema)
			expect(kind, schema)
			c.admin.do("REVOKE ALL ON ALL %s IN SCHEMA %s FROM worker", kind, schema)
		}
		c.admin.refused("3F000", "missing", "GRANT ALL ON ALL "+kind+" IN SCHEMA missing TO worker")
	}
	expect("", "")
	for _, kind := range []string{"FUNCTIONS", "ROUTINES", "PROCEDURES"} {
		c.admin.do("GRANT EXECUTE ON ALL %s IN SCHEMA app TO worker; REVOKE EXECUTE ON ALL %[1]s IN SCHEMA app FROM worker", kind)
	}
}

func TestWorkersUnderRowSecurity(t *testing.T) {
	t.Parallel()
	c := start(t)
	ada, bob, watcher := c.role("ada"), c.role("bob"), c.role("watcher")
	c.admin.do("CREATE TABLE staff (name TEXT PRIMARY KEY, tenant TEXT); INSERT INTO staff VALUES ('ada', 'a'), ('bob', 'b'); GRANT SELECT ON staff TO ada, bob")
	for source, options := range map[string]string{"STREAM s (id INT, tenant TEXT)": "", "TABLE s (id INT PRIMARY KEY, tenant TEXT)": "", "STREAM s (id INT, tenant TEXT) WITH (key = 'id')": ", ordered = true"} {
		c.admin.do(`CREATE %s; CREATE QUEUE q ON s WITH (max_attempts = 1, lock_timeout = '1 hour'%s); ALTER %s s ENABLE ROW LEVEL SECURITY;
			CREATE POLICY own ON s USING (tenant IN (SELECT tenant FROM staff WHERE name = current_user));
			GRANT SELECT, UPDATE ON q TO ada, bob; GRANT DELETE ON q TO ada; GRANT SELECT ON q TO watcher`, source, options, strings.Fields(source)[0])
		c.admin.do("INSERT INTO s SELECT n, CASE WHEN n > 2997 THEN 'a' ELSE 'b' END FROM generate_series(1, 3000) n")
		ada.awaits("SELECT count(*), min(id) FROM queue_jobs('q') WHERE 1 / (id / 2998) = 1", "3|2998", true)
		if got := ada.do("EXPLAIN ANALYZE SELECT id FROM queue_jobs('q') WHERE id <= 1234"); strings.Contains(strings.ReplaceAll(got, ",", ""), "1234 rows") || !strings.HasPrefix(got, "0 rows") {
			t.Errorf("%s: EXPLAIN ANALYZE counts hidden jobs:\n%s", source, got)
		}
		watcher.refused("42501", "requires UPDATE or DELETE", "SELECT * FROM queue_jobs('q')")
		bob.refused("42501", "", "CANCEL FROM q WHERE true")
		ada.refused("42501", "must be owner", "ALTER QUEUE q REDRIVE WHERE true")
		ada.refused("42501", "must be owner", "ALTER QUEUE q PAUSE")
		ada.do("CANCEL FROM q WHERE id IN (1, 3000); RESCHEDULE FROM q AT 'infinity' WHERE id = 2")
		for range 2 {
			tenant, receipt, _ := strings.Cut(ada.do("RECEIVE FROM q RETURNING tenant, _receipt"), "|")
			if tenant != "a" {
				t.Fatalf("%s: received a job of tenant %q", source, tenant)
			}
			ada.do("EXTEND '%s'; ACKNOWLEDGE '%[1]s'", receipt)
		}
		if got := ada.do("RECEIVE 100 FROM q WAIT '200 ms'"); got != "" {
			t.Fatalf("%s: received %s", source, got)
		}
		c.admin.awaits("SELECT _state, count(*), max(_attempt) FROM queue_jobs('q') GROUP BY 1", "waiting|2997|0", true)
		if got := bob.do("RECEIVE 500 FROM q RETURNING tenant"); strings.Count(got, "b") != 500 {
			t.Fatalf("%s: received %s", source, got)
		}
		bob.refused("42501", "row-level security", "SET row_security = off; RECEIVE FROM q")
		bob.do("RESET row_security")
		c.admin.do("DROP QUEUE q; DROP %s s", strings.Fields(source)[0])
	}
}
