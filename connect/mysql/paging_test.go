package mysql_test

import (
	"fmt"
	"testing"
)

// TestSystemLongKeys captures tables whose keys differ only after the prefix by which the server sorts.
func TestSystemLongKeys(t *testing.T) {
	mainlyOn(t, "mysql", func(t *testing.T, f flavor) {
		u := newUpstream(t, f.shared(t))
		c := newCluster(t, u.address, u.database)
		for i, table := range []struct {
			typ, key string
			prefix   int
		}{
			{"TEXT", "url(700)", 600}, {"BLOB", "url(3000)", 1100}, {"VARCHAR(2000)", "url(700)", 600}, {"VARBINARY(3000)", "url(10), n", 1100},
			{"LONGTEXT", "url(10), n", 2000}, {"VARCHAR(700)", "url DESC, n", 600},
		} {
			name := fmt.Sprint("pages", i)
			u.run("CREATE TABLE %s (url %s, n INT, PRIMARY KEY (%s)) CHARSET utf8mb4", name, table.typ, table.key)
			u.run("INSERT INTO %s SELECT CONCAT(REPEAT('x', %d), LPAD(n * 7919 MOD 1500, 5, '0')), n FROM %s", name, table.prefix, numbers(1500))
			c.capture(name)
			c.awaitRows(u, name, "SELECT count(DISTINCT n) FROM "+name, [][]string{{"1500"}})
			if got := fmt.Sprint(c.SQL("VERIFY TABLE %s", name)[0][:4]); got != "[1500 0 0 0]" {
				t.Errorf("%+v: VERIFY TABLE returns %s", table, got)
			}
		}
	})
}
