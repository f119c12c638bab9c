package privileges

import (
	"strings"
	"testing"
)

func TestErasureNeedsOwnership(t *testing.T) {
	t.Parallel()
	c, ann := startWithNotes(t)
	for _, target := range []string{"s", "t", "dead_letters('s')"} {
		ann.refused("42501", "owner", "ERASE FROM "+target+" WHERE true")
	}
	c.admin.do("CREATE TABLE unreadable (note TEXT); ERASE FROM unreadable WHERE false")
	ann.do(`CREATE STREAM own_stream (note TEXT); CREATE TABLE own_table (note TEXT PRIMARY KEY)`)
	for _, own := range []string{"own_stream", "own_table"} {
		ann.do("INSERT INTO %s VALUES ('x'); ALTER TABLE %[1]s ENABLE ROW LEVEL SECURITY; ALTER TABLE %[1]s FORCE ROW LEVEL SECURITY", own)
		for _, other := range []string{"t", "unreadable"} {
			ann.refused("42501", "", "ERASE FROM "+own+" WHERE note IN (SELECT note FROM "+other+")")
		}
		if got := ann.do("ERASE FROM %s WHERE note = 'x'; ALTER TABLE %[1]s DISABLE ROW LEVEL SECURITY; TABLE %[1]s", own); got != "" {
			t.Errorf("a policy has hidden a row of %s from the erasure", own)
		}
	}
	if got := ann.do("SHOW ERASURES"); !strings.Contains(got, "own_table") || strings.Contains(got, "unreadable") {
		t.Errorf("the owner sees %s", got)
	}
	c.admin.do("ERASE FROM s WHERE note = '%s'", hidden)
	c.admin.awaits("TABLE _audit", "ERASE", true)
	c.admin.awaits("SHOW JOBS", "running", false)
	if got := c.admin.do("TABLE _audit"); strings.Contains(got, hidden) {
		t.Errorf("the audit log has the condition: %s", got)
	}
}
