package projects

import (
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestRenameInFileKeepsGrantsOrFails(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	u := newUser(t, n)
	const unchanged = "CREATE TABLE t (id INT PRIMARY KEY);"
	u.write("a.sql", unchanged+"CREATE VIEW plain AS SELECT id FROM t; CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM t;")
	u.run("apply")
	n.SQL("CREATE ROLE analyst; GRANT SELECT ON plain, total TO analyst")

	const renamed = unchanged + "CREATE VIEW ids AS SELECT id FROM t; CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM t;"
	u.write("a.sql", renamed)
	contains(t, u.fails("apply"), "plain", "total", "the privileges of analyst", "RENAME TO")
	u.write("a.sql", renamed+"ALTER VIEW plain RENAME TO ids; ALTER MATERIALIZED VIEW total RENAME TO counted;")
	u.run("apply")
	n.Expect("SELECT has_table_privilege('analyst', 'ids', 'SELECT'), has_table_privilege('analyst', 'counted', 'SELECT')", "[[t t]]")

	u.write("a.sql", unchanged)
	contains(t, u.run("apply"), "this ends the privileges of analyst")
}
