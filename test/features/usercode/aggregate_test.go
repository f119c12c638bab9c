package usercode

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// The aggregates depend on the order of their rows, and cover each combination of STRICT and INITCOND.
var definitions = []string{
	"CREATE TABLE t (id INT PRIMARY KEY, k INT, at INT, x BIGINT)",
	"CREATE FUNCTION mix(s BIGINT, x BIGINT) RETURNS BIGINT STRICT RETURN (s * 31 + x) % 1000003",
	"CREATE FUNCTION lax(s BIGINT, x BIGINT, y INT) RETURNS BIGINT RETURN (coalesce(s, 7) * 17 + coalesce(x, 3) + y) % 1000003",
	"CREATE FUNCTION dies(s BIGINT, x BIGINT) RETURNS BIGINT STRICT RETURN nullif(x, 5) + s % 100",
	"CREATE FUNCTION label(s BIGINT) RETURNS TEXT RETURN 'n' || coalesce(s, -1)",
	"CREATE AGGREGATE chain(BIGINT) (SFUNC = mix, STYPE = BIGINT)",
	"CREATE AGGREGATE seeded(BIGINT) (SFUNC = mix, STYPE = BIGINT, INITCOND = '1', FINALFUNC = label)",
	"CREATE AGGREGATE nulls(BIGINT, INT) (SFUNC = lax, STYPE = BIGINT)",
	"CREATE AGGREGATE mortal(BIGINT) (SFUNC = dies, STYPE = BIGINT)",
	"CREATE AGGREGATE total(BIGINT) (SFUNC = int8pl, STYPE = BIGINT, INITCOND = 0)",
}

var queries = []string{
	"SELECT k, chain(x ORDER BY at, id) AS a, seeded(x ORDER BY at, id) FILTER (WHERE id % 3 > 0) AS b, nulls(x, k ORDER BY id DESC) AS c, mortal(x ORDER BY id) AS d FROM t GROUP BY k",
	"SELECT seeded(DISTINCT x ORDER BY x) AS a, total(x) AS b, seeded(x ORDER BY id) FILTER (WHERE false) AS c FROM t",
	"SELECT id, chain(x) OVER w AS a, nulls(x, k) OVER w AS b, mortal(x) OVER w AS c, row_number() OVER w AS d FROM t WINDOW w AS (PARTITION BY k ORDER BY at, id)",
	"SELECT id, total(x) FILTER (WHERE id % 2 = 0) OVER (PARTITION BY k ORDER BY at) AS a, total(x) OVER (PARTITION BY k) AS b FROM t",
	"SELECT id, seeded(x) OVER (PARTITION BY k ORDER BY at, id ROWS BETWEEN 3 PRECEDING AND 1 PRECEDING) AS a FROM t",
	"SELECT k, (SELECT seeded(u.x ORDER BY u.id) FROM t u WHERE u.k = g.k + 1) AS a FROM (SELECT DISTINCT k FROM t) g",
}

// TestSystemAggregates compares views and queries with PostgreSQL while rows are appended, inserted in the middle, changed and deleted.
func TestSystemAggregates(t *testing.T) {
	postgres := systems.Shared(t, "postgresql", "SETTINGS=-c fsync=off").Get("POSTGRESQL_URL")
	n := process.Start(t)
	both := func(sql string) {
		t.Helper()
		n.SQL("%s", sql)
		if _, err := process.Query(postgres, sql); err != nil {
			t.Fatal(err)
		}
	}
	for _, sql := range definitions {
		both(sql)
	}
	for i, query := range queries {
		n.SQL("CREATE MATERIALIZED VIEW v%d AS %s", i, query)
	}
	rng, last := rand.New(rand.NewPCG(systems.Seed(t), 0)), 0
	for step := range systems.Steps(t, 80) {
		switch rng.IntN(8) {
		case 0:
			both(fmt.Sprintf("UPDATE t SET x = %d, at = at + %d WHERE id = %d", rng.IntN(300), rng.IntN(9)-4, rng.IntN(last+1)))
		case 1:
			both(fmt.Sprintf("DELETE FROM t WHERE id > %d AND k = %d", last-rng.IntN(1<<rng.IntN(10)), rng.IntN(3)))
		case 2:
			both(fmt.Sprintf("DELETE FROM t WHERE id %% 50 = %d", rng.IntN(50)))
		default:
			var rows []string
			for range 1 + rng.IntN(1<<rng.IntN(8)) {
				last++
				rows = append(rows, fmt.Sprintf("(%d, %d, %d, nullif(%d / 10, 0) * 10 - %d)", last, rng.IntN(3), last/5-rng.IntN(1<<rng.IntN(5)), rng.IntN(200), rng.IntN(6)))
			}
			both("INSERT INTO t VALUES " + strings.Join(rows, ", "))
		}
		if step%30 == 29 {
			n.Kill()
			n.Restart()
		}
		for i, query := range queries {
			want, err := process.Query(postgres, query+" ORDER BY 1")
			if err != nil {
				t.Fatal(err)
			}
			if got := n.SQL("SELECT * FROM v%d ORDER BY 1", i); !reflect.DeepEqual(got, want) {
				t.Fatalf("step %d, view of %s:\ngot  %v\nwant %v", step, query, got, want)
			}
			if got := n.SQL("%s ORDER BY 1", query); !reflect.DeepEqual(got, want) {
				t.Fatalf("step %d, %s:\ngot  %v\nwant %v", step, query, got, want)
			}
		}
	}
}
