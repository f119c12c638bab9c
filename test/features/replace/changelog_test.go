package replace

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

func TestChangelog(t *testing.T) {
	n := start(t)
	const changes = "WITH c AS CHANGELOG FROM points SELECT * FROM c"
	n.Fails(changes, "42P01", "are not recorded")
	n.Fails("CREATE VIEW v AS WITH c AS CHANGELOG FROM scores SELECT * FROM c", "42809", "requires a materialized view or table")
	n.Fails("CREATE VIEW v AS WITH c AS CHANGELOG FROM points SELECT typo FROM c", "42703", "typo")
	n.Fails("SELECT * FROM points_changelog", "42P01", "unknown")
	n.Expect("SELECT max(points), min(team) AS changelog FROM points", "[[2 ants]]")

	n.SQL("CREATE MATERIALIZED VIEW history AS " + changes)
	n.SQL("INSERT INTO scores VALUES ('ants', true)")
	const ants = "SELECT points, changelog_op FROM %s WHERE team = 'ants' ORDER BY _changelog_row_id"
	n.Await(fmt.Sprintf(ants, "history"), "[[2 1] [2 4] [4 3]]")

	// The history survives a replacement and a rename, and a later view has the same rows.
	n.SQL("%s", strings.Replace(perWin(3), "FROM scores", ", 1 AS added FROM scores WHERE won", 1)+wait)
	n.SQL(`CREATE VIEW plain AS WITH one AS (SELECT 1), c (team, points) AS CHANGELOG FROM public.points, s AS CHANGELOG FROM standings SELECT c.* FROM c;
		ALTER MATERIALIZED VIEW points RENAME TO renamed;
		CREATE MATERIALIZED VIEW later AS SELECT * FROM plain`)
	n.Await(fmt.Sprintf(ants, "later"), "[[2 1] [2 4] [4 3] [4 4] [6 3]]")
	n.Expect("SELECT changelog_op FROM history WHERE team = 'bees' ORDER BY changelog_time", "[[1] [2]]")
	n.Expect("SELECT * FROM later EXCEPT ALL SELECT * FROM history", "[]")
	if text := fmt.Sprint(n.SQL("SHOW CREATE MATERIALIZED VIEW history")); !strings.Contains(text, "CHANGELOG FROM renamed SELECT") {
		t.Error(text)
	}

	for _, statement := range []string{"INSERT INTO points_changelog (team) VALUES ('x')", "ALTER STREAM points_changelog ADD COLUMN x INT"} {
		process.At(t, n.URL()).Fails(statement, "42809", "is the changelog")
	}
	n.SQL("DROP MATERIALIZED VIEW standings")
	n.Fails("DROP MATERIALIZED VIEW renamed", "2BP01", "history")
	n.SQL("DROP MATERIALIZED VIEW history, later; DROP VIEW plain; DROP MATERIALIZED VIEW renamed")
	n.Expect("SHOW SOURCES", "[]")
}

func TestChangelogKeepsValues(t *testing.T) {
	n := start(t)
	n.SQL(`CREATE TYPE mood AS ENUM ('sad', 'glad');
		CREATE TABLE t (id INT PRIMARY KEY, f DOUBLE PRECISION, d NUMERIC(30, 2), b BYTEA, j JSONB, i INTERVAL, at TIMESTAMPTZ, day DATE, a TEXT[], u UUID, m mood, "Odd ""name" TEXT);
		CREATE VIEW changes AS WITH c AS CHANGELOG FROM t SELECT * FROM c;
		INSERT INTO t VALUES (1, 'NaN', 1234567890123456789012.5, '\x00ff', '{"a": [1, null]}', '1 month -3 days 0.000001 seconds', '0001-02-03 04:05:06.789+00', '2026-01-02',
			ARRAY['a"b', NULL], gen_random_uuid(), 'glad', ''), (2, '-Infinity', 0, '', '"text"', '0', 'infinity', NULL, '{}', NULL, NULL, e'\n');
		INSERT INTO t (id, j) VALUES (3, 'null'), (4, NULL);
		INSERT INTO t (id, at, day) VALUES (5, '0044-03-15 BC', '0044-03-15 BC'), (6, '12345-01-01', '12345-01-01');
		CREATE MATERIALIZED VIEW members AS SELECT j->'a'->1 AS member FROM t WHERE id = 1;
		CREATE VIEW member_changes AS WITH c AS CHANGELOG FROM members SELECT * FROM c`)
	n.Await("SELECT jsonb_typeof(member) FROM member_changes", "[[null]]")
	want := fmt.Sprint(n.SQL("SELECT *, 1 FROM t ORDER BY id"))
	n.Await(`SELECT id, f, d, b, j, i, at, day, a, u, m, "Odd ""name", changelog_op FROM changes ORDER BY id`, want)

	n.Fails("ALTER TABLE t DROP COLUMN f", "2BP01", "t_changelog")
	n.Fails("ALTER TABLE t ALTER COLUMN u TYPE text", "2BP01", `column "u"`)
	n.SQL("ALTER TABLE t ADD COLUMN extra INT DEFAULT 5; DELETE FROM t WHERE id = 4")
	n.Await("SELECT id, changelog_op FROM changes WHERE _changelog_row_id > 6", "[[4 2]]")
	n.SQL("ALTER TABLE t DROP COLUMN extra; DELETE FROM t WHERE id = 3")
	n.Await("SELECT id FROM changes WHERE changelog_op = 2 ORDER BY 1", "[[3] [4]]")
}

func TestChangelogPrivileges(t *testing.T) {
	n := start(t)
	n.SQL("CREATE ROLE root SUPERUSER LOGIN PASSWORD 'secret'")
	const create = "CREATE MATERIALIZED VIEW mine AS WITH c AS CHANGELOG FROM points SELECT team FROM c"
	as(t, n, "root", "CREATE ROLE ann LOGIN PASSWORD 'secret'; GRANT CREATE ON SCHEMA public TO ann")
	process.At(t, urlOf(n, "ann")).Fails(create, "42501", "points")
	as(t, n, "root", "GRANT SELECT ON points TO ann")
	as(t, n, "ann", create+"; SELECT * FROM mine")
	process.At(t, urlOf(n, "ann")).Fails("TRUNCATE points_changelog", "42501", "points_changelog")
	as(t, n, "root", "REVOKE SELECT ON points FROM ann")
	for _, relation := range []string{"mine", "points_changelog"} {
		process.At(t, urlOf(n, "ann")).Fails("SELECT * FROM "+relation, "42501", "points")
	}
}

// TestChangelogAcrossCrashes checks that the changelog has each update exactly once.
func TestChangelogAcrossCrashes(t *testing.T) {
	n := start(t)
	rng := rand.New(rand.NewPCG(systems.Seed(t), 0))
	n.SQL(`CREATE TABLE prices (id INT PRIMARY KEY, price INT); INSERT INTO prices VALUES (1, 0), (2, 0), (3, 0);
		CREATE MATERIALIZED VIEW history AS WITH c AS CHANGELOG FROM prices SELECT * FROM c`)
	want := map[int][][]int{1: {{0, 1}}, 2: {{0, 1}}, 3: {{0, 1}}}
	for range 3 {
		for range 5 + rng.IntN(20) {
			id := 1 + rng.IntN(3)
			price := len(want[id]) / 2
			n.SQL("UPDATE prices SET price = %d WHERE id = %d", price+1, id)
			want[id] = append(want[id], []int{price, 4}, []int{price + 1, 3})
			n.Await(fmt.Sprint("SELECT price FROM prices WHERE id = ", id), fmt.Sprintf("[[%d]]", price+1)) // the next update gets a later tick
		}
		n.Restart()
	}
	for id, rows := range want {
		n.Await(fmt.Sprintf("SELECT price, changelog_op FROM history WHERE id = %d ORDER BY _changelog_row_id", id), fmt.Sprint(rows))
	}
	n.Expect("SELECT count(*) = max(_changelog_row_id), count(*) = count(DISTINCT _changelog_row_id) FROM history", "[[t t]]")
}

// TestChangelogAfterLostChanges resumes a changelog after a replacement whose difference does not fit in memory, so that it must be repaired.
func TestChangelogAfterLostChanges(t *testing.T) {
	n := start(t, "--query-memory", "1MiB")
	const view = "MATERIALIZED VIEW wide AS SELECT id, repeat('x', 400) AS pad, %d AS version FROM ids"
	n.SQL("CREATE TABLE ids (id INT PRIMARY KEY); INSERT INTO ids SELECT generate_series(1, 1500); CREATE "+view, 1)
	n.SQL("CREATE MATERIALIZED VIEW history AS WITH c AS CHANGELOG FROM wide SELECT version, changelog_op IN (1, 3) AS added FROM c")
	n.Await("SELECT count(*) FROM history", "[[1500]]")
	n.SQL("CREATE OR REPLACE "+view, 2)
	n.Await("SELECT version, added, count(*) FROM history GROUP BY 1, 2 ORDER BY 1, 2", "[[1 f 1500] [1 t 1500] [2 t 1500]]")
	process.Eventually(t, func() error {
		if sources := n.Show("SHOW SOURCES"); !strings.Contains(sources[0]["last_error"], "only their net effect") {
			return fmt.Errorf("the gap is not reported: %v", sources)
		}
		return nil
	})
}

// TestChangelogOfLargeSnapshot kills the node while a snapshot that needs several commits is being appended.
func TestChangelogOfLargeSnapshot(t *testing.T) {
	testsize.Slow(t)
	n := start(t, "--memory", "256MiB")
	const rows = 4000 // of 8 kB, which exceeds the memory for one pass of a repair
	n.SQL(`CREATE TABLE ids (id INT PRIMARY KEY); INSERT INTO ids SELECT generate_series(1, %d);
		CREATE MATERIALIZED VIEW wide AS SELECT id, repeat(md5(id::text), 250) AS pad FROM ids;
		CREATE MATERIALIZED VIEW history AS WITH c AS CHANGELOG FROM wide SELECT id, changelog_op FROM c`, rows)
	n.Await("SELECT count(*) > 0 FROM history", "[[t]]")
	t.Logf("position before the kill: %s", n.Show("SHOW SOURCES")[0]["position"])
	n.Restart()
	n.Await("SELECT count(*), count(DISTINCT id), max(changelog_op) FROM history", fmt.Sprintf("[[%d %[1]d 1]]", rows))
}
