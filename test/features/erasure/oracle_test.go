package erasure

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

var oracleViews = []string{
	"SELECT k, count(*) AS n, sum(v) AS total, min(v) AS least FROM s GROUP BY k",
	"SELECT id, v FROM s WHERE v % 2 = 0",
	"SELECT DISTINCT k, v % 3 AS r FROM s",
	"SELECT t.k, count(s.id), max(s.v) FROM t LEFT JOIN s ON s.v = t.v GROUP BY t.k",
	"SELECT id, k FROM (SELECT id, k, row_number() OVER (PARTITION BY k ORDER BY v, id) AS n FROM s) a WHERE n <= 3",
	"SELECT id, sum(v) OVER (PARTITION BY k ORDER BY id) FROM t",
	"SELECT id FROM t WHERE NOT EXISTS (SELECT FROM v1 WHERE v1.v = t.v)",
	"SELECT v0.k, n, count FROM v0 JOIN v3 USING (k)",
}

// The erasures overlap with each other and with writes. PostgreSQL is also the target of two sinks.
func TestSystemViewsMatchPostgreSQL(t *testing.T) {
	server := systems.Start(t, "postgresql", "SETTINGS=-c fsync=off").Get("POSTGRESQL_URL")
	n, rng := startCluster(t, 1)[0], rand.New(rand.NewPCG(systems.Seed(t), 0))
	theirs := func(sql string) [][]string {
		rows, err := process.Query(server, strings.NewReplacer("STREAM", "TABLE", "MATERIALIZED", "", "ERASE", "DELETE").Replace(sql))
		must(t, err)
		return rows
	}
	both := func(format string, args ...any) {
		t.Logf(format, args...)
		theirs(fmt.Sprintf(format, args...))
		n.SQL(format, args...)
	}
	sorted := func(rows [][]string) string {
		return fmt.Sprint(slices.SortedFunc(slices.Values(rows), slices.Compare))
	}
	compare := func(ours, other string) {
		if got, want := sorted(n.SQL("TABLE %s", ours)), sorted(theirs("TABLE "+other)); got != want {
			t.Fatalf("%s:\n got %s\nwant %s", other, got, want)
		}
	}
	both("CREATE STREAM s (id BIGINT, k BIGINT, v BIGINT); CREATE TABLE t (id BIGINT PRIMARY KEY, k BIGINT, v BIGINT)")
	for i, query := range oracleViews {
		both("CREATE MATERIALIZED VIEW v%d AS %s", i, query)
	}
	n.SQL(`CREATE CONNECTION pg WITH (type = 'postgres', url = '%s'); CREATE SINK v0_out FROM v0 WITH (connection = pg, table = 'v0_out', create = true);
		CREATE SINK t_out FROM t WITH (connection = pg, table = 't_out', create = true)`, server)
	conditions := []string{"k = %d", "v > 40 + %d", "id %% 7 = %d", "v IS NULL AND k < %d", "v IN (SELECT v FROM t WHERE k = %d)", "id > (SELECT max(id) - %d FROM s)"}
	for round := range systems.Steps(t, 3) {
		for step := range 6 {
			target, first := []string{"s", "t"}[step%2], 1000*round+100*step
			both("INSERT INTO %s SELECT i, i %% 6, nullif(i * %d %% 50, 0) FROM generate_series(%d, %d) i", target, 1+rng.IntN(49), first, first+60)
			both("UPDATE t SET v = (v + 7) %% 50 WHERE k = %d; DELETE FROM t WHERE v = %d", rng.IntN(6), rng.IntN(50))
			both("ERASE FROM %s WHERE "+conditions[rng.IntN(len(conditions))], target, rng.IntN(6))
			compare(target, target)
		}
		expectPlaces(t, awaitReport(t, n), "sink t_out", "t: the deletions were sent")
		for _, name := range []string{"s", "t"} {
			compare(name, name)
		}
		for i := range oracleViews {
			compare(fmt.Sprint("v", i), fmt.Sprint("v", i))
		}
		compare("v0", "v0_out")
		compare("t", "t_out")
	}
}
