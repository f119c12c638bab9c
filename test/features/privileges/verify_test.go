package privileges

import "testing"

// The report of VERIFY VIEW can contain rows that the view should have, so its owner must still be allowed to compute them.
func TestVerifyViewNeedsOwnershipAndInputs(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do("CREATE TABLE t (k TEXT PRIMARY KEY, secret TEXT); INSERT INTO t VALUES ('a', 'x')")
	owner, reader := c.role("ana", "SELECT ON t", "CREATE ON SCHEMA public"), c.role("ben", "SELECT ON t")
	owner.do("CREATE MATERIALIZED VIEW v AS SELECT * FROM t; GRANT SELECT ON v TO ben")
	owner.do("VERIFY VIEW v")
	reader.refused("42501", "v", "VERIFY VIEW v")

	c.admin.do("ALTER TABLE t ENABLE ROW LEVEL SECURITY")
	owner.refused("42501", "t", "VERIFY VIEW v")
	c.admin.do("ALTER TABLE t DISABLE ROW LEVEL SECURITY")
	owner.do("VERIFY VIEW v")

	c.admin.do("REVOKE SELECT ON t FROM ana; GRANT SELECT (k) ON t TO ana")
	owner.refused("42501", "t", "VERIFY VIEW v")
}
