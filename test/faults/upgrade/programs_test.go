package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

var documents = []string{
	"CREATE FUNCTION kind(d JSONB) RETURNS TEXT LANGUAGE javascript AS 'return typeof d.ts'",
	"CREATE FUNCTION same(d JSONB) RETURNS JSONB LANGUAGE javascript AS 'return d'",
	"CREATE TABLE docs (id INT PRIMARY KEY, j JSON)", `INSERT INTO docs VALUES (1, '{"ts": 1767225600000000001}')`,
	"CREATE MATERIALIZED VIEW base AS SELECT id, j FROM docs", "CREATE MATERIALIZED VIEW kinds AS SELECT kind(j) FROM base", "SELECT * FROM kinds",
}

// programs has, by release, the statements that wrote programs.tar.gz. They use features whose rules have changed since.
var programs = map[string][]string{
	"20086f11": append([]string{
		"CREATE TABLE quotes (at INT)", "INSERT INTO quotes VALUES (5), (7)",
		"CREATE VIEW priced AS SELECT q.at FROM quotes t ASOF JOIN LATERAL (SELECT * FROM quotes WHERE at < t.at ORDER BY at DESC LIMIT 1) q ON true",
		"CREATE STREAM scores (k TEXT, n INT, p TEXT) WITH (partitions = 1)",
		`CREATE MATERIALIZED VIEW ranked AS SELECT k, max(r) AS r FROM (SELECT k, p,
			rank() OVER (PARTITION BY k ORDER BY n) + count(*) OVER (PARTITION BY k) AS r FROM scores) x WHERE p <> '' GROUP BY k`,
	}, documents...),
	"4eaa22e0": append([]string{
		"CREATE TABLE names (id INT PRIMARY KEY, name TEXT)", `CREATE UNIQUE INDEX ON names (name) WHERE name ~ '\W'`, "CREATE" + slugs,
		"INSERT INTO names VALUES (1, 'José 2 1'), (2, 'Zoë')", "SELECT * FROM slugs",
		`CREATE TABLE tags (id INT PRIMARY KEY, name TEXT, slug TEXT GENERATED ALWAYS AS (regexp_replace(name, '\W', '_')) STORED)`,
		`CREATE UNIQUE INDEX ON tags (regexp_replace(name, '\W', ''))`, "INSERT INTO tags VALUES (1, 'Zoë')",
	}, documents...),
	"14ea9513": programsOf05,
}

const slugs = ` MATERIALIZED VIEW slugs AS SELECT regexp_replace(name, '\W+', '_', 'g'), name @@ plainto_tsquery('1.2') AS found, count(*) FROM names GROUP BY 1, 2`

func openPrograms(t *testing.T, release string) *process.Node {
	t.Parallel()
	n := process.New(t, "--memory", "768MiB")
	unpack(t, fixture(release, "programs.tar.gz"), n.Dir)
	n.Restart()
	return n
}

func expectWireType(t *testing.T, n *process.Node, query string, want uint32) {
	t.Helper()
	conn, err := connect(t.Context(), n)
	must(t, err)
	defer conn.Close(t.Context())
	described, err := conn.Prepare(t.Context(), "", query, nil)
	must(t, err)
	if got := described.Fields[0].DataTypeOID; got != want {
		t.Errorf("%s has the type %d, want %d", query, got, want)
	}
}

func TestProgramsOf03(t *testing.T) {
	n := openPrograms(t, "20086f11")
	n.Restart()
	n.Await("SELECT * FROM priced", "[[5]]")
	awaitUpgrade(t, n)
	n.Await("SELECT kind, kind(j), same(j) = j FROM kinds, docs", "[[bigint bigint t]]")
	expectWireType(t, n, "SELECT j FROM docs", pgtype.JSONOID)
	verifyViews(t, n)
}

func TestLargeWindowPartitionOf03(t *testing.T) {
	testsize.Slow(t)
	n := openPrograms(t, "20086f11")
	for last := 40_000; last <= 120_000; last += 40_000 {
		n.SQL("INSERT INTO scores SELECT 'hot', i, repeat('x', 200) FROM generate_series(%d, %d) i", last-39_999, last)
		n.Await("SELECT r FROM ranked", fmt.Sprintf("[[%d]]", 2*last))
	}
	n.SQL("INSERT INTO scores VALUES ('hot', 0, 'x'), ('calm', 1, 'x')")
	n.Await("SELECT * FROM ranked ORDER BY k", "[[calm 2] [hot 240002]]")
}

func TestProgramsOf04(t *testing.T) {
	n := openPrograms(t, "4eaa22e0")
	n.Await("SELECT kind(j) FROM docs", "[[bigint]]")
	expectWireType(t, n, "SELECT j FROM docs", pgtype.JSONOID)
	// These statements may run before the upgrade has reached the view.
	execute(t, n, "CREATE OR REPLACE"+slugs, "DELETE FROM names WHERE id = 1", `INSERT INTO names VALUES (3, 'Müller') ON CONFLICT (name) WHERE name ~ '\W' DO NOTHING`)
	awaitUpgrade(t, n)
	expectReplaced(t, n, "slugs")
	n.Await("SELECT * FROM slugs ORDER BY 1", "[[Müller f 1] [Zoë f 1]]")
	verifyViews(t, n)

	// The generated column and the index have been recomputed.
	execute(t, n, "INSERT INTO tags VALUES (2, 'Zoë'), (3, 'José') ON CONFLICT DO NOTHING")
	n.Await("SELECT slug FROM tags ORDER BY id", "[[Zoë] [José]]")
	const byIndex = `SELECT id FROM tags WHERE regexp_replace(name, '\W', '') = 'Zoë'`
	n.Await(byIndex, "[[1]]")
	if plan := transcript(t, n, []string{"EXPLAIN " + byIndex}); !strings.Contains(plan, "index") {
		t.Errorf("the query does not use the index: %s", plan)
	}
}
