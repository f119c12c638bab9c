package privileges

import (
	"bufio"
	"fmt"
	"iter"
	"net/http"
	"strings"
	"testing"
)

// startWithTeams returns a cluster in which ann is a member of team 1, and sees the rows of her teams in the table docs and the stream events.
func startWithTeams(t *testing.T) (*cluster, *user) {
	c := start(t)
	ann := c.role("ann")
	c.admin.do(`CREATE TABLE members (name TEXT, team INT, PRIMARY KEY (name, team)); INSERT INTO members VALUES ('ann', 1);
		CREATE FUNCTION teams_of(who TEXT) RETURNS SETOF INT LANGUAGE sql SECURITY DEFINER AS 'SELECT team FROM members WHERE name = who';
		CREATE TABLE docs (id INT PRIMARY KEY, team INT); CREATE STREAM events (id INT, team INT); GRANT SELECT, INSERT ON docs, events TO ann`)
	for _, name := range []string{"docs", "events"} {
		c.admin.do("ALTER TABLE %s ENABLE ROW LEVEL SECURITY; CREATE POLICY teams ON %[1]s USING (team IN (SELECT teams_of(current_user)))", name)
	}
	return c, ann
}

func TestMembershipsReachEveryProtocol(t *testing.T) {
	t.Parallel()
	c, ann := startWithTeams(t)
	c.admin.do("INSERT INTO docs VALUES (10, 1), (20, 2); INSERT INTO events TABLE docs")
	changes, stop := iter.Pull2(ann.grpc().Subscribe(ann.context(), "docs"))
	defer stop()
	req, err := http.NewRequestWithContext(ann.context(), http.MethodGet, "http://"+c.HTTP+"/subscribe?a=docs&b=events", nil)
	must(t, err)
	req.SetBasicAuth(ann.name, ann.password)
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	defer resp.Body.Close()
	events := bufio.NewScanner(resp.Body)
	for _, step := range []struct {
		sql        string
		weight, id int
	}{
		{"SELECT 1", 1, 10}, {"INSERT INTO members VALUES ('bob', 1); INSERT INTO members VALUES ('ann', 2)", 1, 20}, {"DELETE FROM members WHERE team = 1", -1, 10},
		{"BEGIN; INSERT INTO docs VALUES (11, 1), (21, 2); INSERT INTO events VALUES (11, 1), (21, 2); COMMIT", 1, 21},
	} {
		c.admin.do("%s", step.sql)
		change, err, _ := changes()
		for err == nil && len(change.Rows) == 0 { // progress
			change, err, _ = changes()
		}
		if must(t, err); len(change.Rows) != 1 || change.Rows[0].Weight != int64(step.weight) || change.Rows[0].Values[0].Int != int64(step.id) {
			t.Errorf("gRPC after %s: %v", step.sql, change.Rows)
		}
		for events.Scan() && !strings.HasPrefix(events.Text(), "data: ") {
		}
		if got := events.Text(); strings.Count(got, `"weight"`) != 2 || strings.Count(got, fmt.Sprintf(`"weight":%d,`, step.weight)) != 2 || strings.Count(got, fmt.Sprintf(`"id":%d,`, step.id)) != 2 {
			t.Errorf("HTTP after %s: %s", step.sql, got)
		}
	}
}

func TestSubscriptionsEndWithTheirMembershipPlan(t *testing.T) {
	t.Parallel()
	c, ann := startWithTeams(t)
	c.admin.do("INSERT INTO docs VALUES (10, 1), (20, 2)")
	for _, step := range [][3]string{
		{"42501", "REVOKE EXECUTE ON FUNCTION teams_of FROM PUBLIC", "GRANT EXECUTE ON FUNCTION teams_of TO PUBLIC"},
		{"42501", "ALTER FUNCTION teams_of SECURITY INVOKER", "ALTER FUNCTION teams_of SECURITY DEFINER"},
		{"42501", "ALTER FUNCTION teams_of OWNER TO ann", "ALTER FUNCTION teams_of OWNER TO admin"},
		{"42501", "CREATE OR REPLACE FUNCTION teams_of(who TEXT) RETURNS SETOF INT LANGUAGE sql SECURITY DEFINER AS 'SELECT 2'", "SELECT 1"},
	} {
		u := c.as("ann")
		if got := u.do("BEGIN; DECLARE c CURSOR FOR SUBSCRIBE TO docs; FETCH 1 FROM c"); !strings.HasSuffix(got, "|1|10|1") {
			t.Errorf("the snapshot before %s is %s", step[1], got)
		}
		c.admin.do("%s", step[1])
		u.refused(step[0], "", "FETCH 1 FROM c")
		c.admin.do("%s", step[2])
	}
	c.admin.do("ALTER STREAM events DISABLE ROW LEVEL SECURITY; GRANT SELECT ON members TO ann")
	for _, condition := range []string{"team IN (SELECT team FROM events)", "EXISTS (SELECT FROM members WHERE to_timestamp(team) < now())", "team IN (SELECT oid FROM pg_roles)"} {
		c.admin.do("ALTER POLICY teams ON docs USING (%s)", condition)
		ann.refused("0A000", `policy "teams"`, "SUBSCRIBE TO docs")
	}
	c.admin.do("ALTER POLICY teams ON docs USING (team IN (SELECT team FROM members))")
	for _, query := range []string{"SELECT count(*) FROM docs", "SELECT id FROM docs WHERE team IN (SELECT team FROM docs)", "SELECT DISTINCT team FROM docs"} {
		ann.refused("0A000", "only filter and project", "SUBSCRIBE TO ("+query+")")
	}
}

// A change of a relation may end a subscription, but must never leave it with the former memberships.
func TestMembershipsOfAlteredRelations(t *testing.T) {
	t.Parallel()
	c, _ := startWithTeams(t)
	c.admin.do(`INSERT INTO docs VALUES (10, 1); ALTER TABLE members ADD expires TIMESTAMPTZ DEFAULT '2100-01-01', ADD unused INT, ADD n INT;
		CREATE MATERIALIZED VIEW active AS SELECT name, team FROM members WHERE expires > now(); GRANT SELECT ON active TO ann`)
	const revoke = "DELETE FROM members"
	for _, step := range []struct {
		policy, alter, revoke string
		continues             bool
	}{
		{"", "ALTER TABLE members ADD extra INT", revoke, false}, {"", "SELECT 1", "TRUNCATE members", true},
		{"", "ALTER TABLE members DROP unused", revoke, false}, {"", "ALTER TABLE members ALTER n TYPE BIGINT", revoke, false},
		{"", "ALTER TABLE docs ADD extra INT; ALTER TABLE docs DROP extra", revoke, false}, {"", "VACUUM FULL members", revoke, false},
		{"team IN (SELECT team FROM active WHERE name = current_user)", "SELECT 1", "UPDATE members SET expires = now() + INTERVAL '100 milliseconds'", true},
		{"", "SELECT 1", "CREATE OR REPLACE MATERIALIZED VIEW active AS SELECT name, team FROM members WHERE team > 1", false},
	} {
		if c.admin.do("DELETE FROM members; INSERT INTO members VALUES ('ann', 1)"); step.policy != "" {
			c.admin.do("ALTER POLICY teams ON docs USING (%s)", step.policy)
		}
		u := c.as("ann")
		u.do("BEGIN; DECLARE c CURSOR FOR SUBSCRIBE TO docs; FETCH 1 FROM c")
		c.admin.do("%s", step.alter)
		c.admin.do("%s", step.revoke)
		got, err := u.try("FETCH 1 FROM c")
		if t.Logf("%s; %s: %s %v", step.alter, step.revoke, got, err); !strings.HasSuffix(got, "|-1|10|1") && (step.continues || !strings.Contains(fmt.Sprint(err), "subscribe again")) {
			t.Error("the subscription has missed the revocation")
		}
	}
}

func TestSubscriptionsEndWithTheirFunctions(t *testing.T) {
	t.Parallel()
	c := start(t)
	const define = "CREATE OR REPLACE FUNCTION cleared() RETURNS BOOLEAN RETURN %t"
	c.admin.do(define, true)
	c.admin.do(`CREATE TABLE docs (id INT PRIMARY KEY); INSERT INTO docs VALUES (1); CREATE FUNCTION indirect() RETURNS BOOLEAN RETURN cleared();
		CREATE VIEW guarded WITH (security_barrier) AS SELECT id FROM docs WHERE cleared(); CREATE VIEW plain AS SELECT id FROM docs WHERE indirect()`)
	c.role("ann", "SELECT ON guarded, plain")
	for i, target := range []string{"guarded", "plain", "(SELECT id + 1 FROM guarded)"} {
		c.admin.do(define, true)
		u := c.as("ann")
		u.do("BEGIN; DECLARE c CURSOR FOR SUBSCRIBE TO %s; FETCH %d FROM c", target, i+1)
		c.admin.do(define, false)
		c.admin.do("INSERT INTO docs VALUES (%d)", i+2)
		u.refused("0A000", "subscribe again", "FETCH 1 FROM c")
	}
}
