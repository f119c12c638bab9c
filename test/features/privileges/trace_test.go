package privileges

import (
	"strings"
	"testing"
)

// A trace returns whole records, so the privilege to read a view must not suffice for it.
func TestTraceNeedsPrivilegesOnAllInputs(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do(`CREATE STREAM pay (id INT, who TEXT, secret TEXT) WITH (partitions = 1); CREATE TABLE staff (who TEXT PRIMARY KEY, team TEXT); CREATE TABLE peers (who TEXT, of TEXT);
		INSERT INTO staff VALUES ('ann', 'a'), ('bob', 'a'); INSERT INTO peers VALUES ('ann', 'ann'); INSERT INTO pay VALUES (1, 'ann', 'x'), (2, 'bob', 'y');
		CREATE VIEW harmless AS SELECT id, who FROM pay;
		CREATE FUNCTION team_of(name TEXT) RETURNS TEXT SECURITY DEFINER RETURN (SELECT team FROM staff WHERE who = name);
		CREATE MATERIALIZED VIEW people AS SELECT id, who FROM harmless;
		CREATE MATERIALIZED VIEW teams AS SELECT team_of(who) AS team, count(*) AS n FROM people GROUP BY 1;
		CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM pay`)
	ann := c.role("ann", "SELECT ON harmless")
	for _, relation := range []string{"teams", "people", "staff", "pay"} {
		for _, sql := range []string{"TRACE teams", "TRACE people TO teams"} {
			ann.refused("42501", "", sql)
		}
		c.admin.do("GRANT SELECT ON %s TO ann", relation)
	}
	const staff = `staff|||{"who": "ann", "team": "a"}`
	if got := ann.do("TRACE teams"); strings.Count(got, "\n") != 3 || !strings.Contains(got, staff) || !strings.Contains(got, `"secret": "y"`) {
		t.Errorf("with all privileges: %s", got)
	}

	// Neither the rows that a policy hides nor those that it reads are returned.
	c.admin.do(`GRANT SELECT ON peers, total TO ann; ALTER STREAM pay ENABLE ROW LEVEL SECURITY;
		CREATE POLICY own ON pay USING (who IN (SELECT who FROM peers WHERE of = current_user))`)
	const own = `pay|0|0|{"id": 1, "who": "ann", "secret": "x"}`
	ann.expect("TRACE total", own)
	ann.expect("TRACE people", own)
	ann.expect("TRACE pay TO total", own+"|included|total||")
	ann.expect("TRACE pay WHERE 1 / (id - 2) < 0 TO total", own+"|included|total||")

	c.admin.do("REVOKE SELECT ON pay FROM ann; GRANT SELECT (id, who) ON pay TO ann")
	ann.expect("TRACE people", `pay|||{"id": 1, "who": "ann"}`)
	ann.expect("TRACE pay TO people", `pay|||{"id": 1, "who": "ann"}|included|people||`)
	ann.refused("42501", "", "TRACE pay WHERE secret = 'x' TO people")

	c.admin.do("ALTER MATERIALIZED VIEW people ENABLE ROW LEVEL SECURITY; CREATE POLICY other ON people USING (id = 2)")
	ann.expect("TRACE people", "")
	if got := ann.do("TRACE teams"); strings.Contains(got, "pay") {
		t.Errorf("a record is traced through a hidden row: %s", got)
	}
}
