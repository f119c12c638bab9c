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
