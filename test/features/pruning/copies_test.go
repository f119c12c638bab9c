package pruning

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestColumnCopySurvives checks that the first scan builds a copy, which scans still use after changes all over the table and after a restart.
func TestColumnCopySurvives(t *testing.T) {
	t.Parallel()
	node := process.Start(t, "--partitions", "2")
	node.SQL("%s", `CREATE TABLE items (id NUMERIC PRIMARY KEY, n BIGINT, note TEXT);
		INSERT INTO items SELECT i / 4.0, nullif(i % 50, 3), 'note ' || i % 9 FROM generate_series(1, 5000) AS g (i)`)
	const scan = "SELECT sum(n) FROM items"
	node.SQL(scan)
	check := func(when string) {
		t.Helper()
		if counts := fileCounts(node, scan); counts["read"] != 2 {
			t.Errorf("%s, the first scan uses the column files %v", when, counts)
		}
		for _, query := range []string{"SELECT * FROM items WHERE %s", "SELECT id, n FROM items WHERE note = 'note 4' AND %s", "SELECT note, sum(n) FROM items WHERE %s GROUP BY 1"} {
			sameRows(t, node, fmt.Sprintf(query, "true"), fmt.Sprintf(query, "id >= -1"))
		}
	}
	check("after a scan")
	node.SQL("UPDATE items SET n = NULL, note = 'note 4' WHERE id IN (7, 307, 607, 907); DELETE FROM items WHERE id IN (9, 409, 809)")
	node.SQL("INSERT INTO items VALUES (0, 1, 'a'), (8.1, 2, 'b'), (9999, 3, 'c')")
	check("after changes")
	node.SQL("UPDATE items SET n = 1000 WHERE id = 500")
	node.StopCleanly()
	node.Restart()
	check("after a restart")
}

// TestColumnCopies changes a table at random. It compares full scans of the table and of a keyed view, which use column copies, with scans
// of a range of keys, which read rows. A transaction keeps reading the rows from before each change.
func TestColumnCopies(t *testing.T) {
	t.Parallel()
	const rows = 16_000
	ctx, rng := t.Context(), rand.New(rand.NewPCG(systems.Seed(t), 4))
	node := process.StartWithShortIntervals(t, "--partitions", "2")
	node.SQL(`CREATE TABLE items (id BIGINT PRIMARY KEY, n BIGINT, x DOUBLE PRECISION, price NUMERIC, note TEXT, attrs JSONB, tags TEXT[]);
		CREATE MATERIALIZED VIEW pairs AS SELECT id / 2 AS id, sum(n) AS n, min(x) AS x, max(price) AS price, min(note) AS note FROM items GROUP BY 1`)
	insert := func(from, to int) string {
		return fmt.Sprintf(`INSERT INTO items (id, n, x, price, note, attrs, tags) SELECT i, nullif(i %% 50, 3),
			CASE i %% 500 WHEN 1 THEN 'NaN' WHEN 2 THEN NULL ELSE sin(i) END, round(i / 7.0, i %% 3), 'note ' || i %% 900,
			jsonb_build_object('k', i %% 5), ARRAY['a', i::text] FROM generate_series(%d, %d) AS g (i) ON CONFLICT DO NOTHING`, from, to)
	}
	node.SQL("%s", insert(0, rows))
	awaitCopies := func() {
		awaitFiles(t, node, "items", 4)
		awaitFiles(t, node, "pairs", 2)
	}
	awaitCopies()
	connect := func() *pgconn.PgConn {
		conn, err := pgconn.Connect(ctx, node.URL())
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}
	used := 0
	for round := range testsize.Pick(24, 300) {
		conn := connect()
		const digest = "SELECT count(*), sum(n), sum(price), max(note) FROM items"
		read := func(sql string) (lines []string) {
			results, err := conn.Exec(ctx, sql).ReadAll()
			if err != nil {
				t.Fatal(err)
			}
			for _, row := range results[len(results)-1].Rows {
				lines = append(lines, fmt.Sprintf("%q", row))
			}
			slices.Sort(lines)
			return lines
		}
		before, id := read("BEGIN ISOLATION LEVEL REPEATABLE READ; "+digest), rng.IntN(rows)
		node.SQL("%s", choose(rng, fmt.Sprintf("UPDATE items SET n = n + 1, note = 'changed' WHERE id = %d", id), insert(-round, 0), insert(id, id+500),
			fmt.Sprintf("DELETE FROM items WHERE id BETWEEN %d AND %d", id, id+choose(rng, 1, 500)), fmt.Sprintf("UPDATE items SET price = price + 1 WHERE id %% 3000 = %d", id%3000)))
		if round%4 == 0 {
			awaitCopies()
		}
		if after := read(digest); !slices.Equal(after, before) {
			t.Fatalf("a transaction read %s, and then %s", before, after)
		}
		conn.Close(ctx)
		switch round {
		case 7:
			node.SQL("ALTER TABLE items ADD COLUMN added BIGINT DEFAULT 7")
		case 11:
			node.SQL("ALTER TABLE items DROP COLUMN added; ALTER TABLE items ADD COLUMN added TEXT")
		case 15:
			node.Kill()
			node.Restart()
		case 19:
			node.SQL("TRUNCATE items")
			node.SQL("%s", insert(rows/4, rows))
		}
		// Separate sessions may read different ticks while the view lags.
		conn = connect()
		read("BEGIN ISOLATION LEVEL REPEATABLE READ")
		for _, relation := range []string{"items", "pairs"} {
			query := "SELECT " + choose(rng, "*", "id, note", "count(*), sum(price)") + " FROM " + relation + " WHERE " +
				choose(rng, "true", "n = 7", "n IS NULL", "note = 'changed'", "note LIKE '%e 89%'", fmt.Sprint("price > ", id/7), fmt.Sprint("id + 0 = ", id))
			byRow := query + " AND id >= -1000000"
			if rng.IntN(3) == 0 {
				order := fmt.Sprint(" ORDER BY ", choose(rng, "n", "n DESC", "n NULLS FIRST", "n DESC NULLS LAST", "x", "x DESC"), ", id LIMIT ", 1+rng.IntN(300))
				query, byRow = "SELECT * FROM "+relation+order, "SELECT * FROM "+relation+" WHERE id >= -1000000"+order
			}
			if got, want := read(query), read(byRow); !slices.Equal(got, want) || len(fileCounts(node, byRow)) > 0 {
				t.Fatalf("%s returns %d rows, and %d by key: %s", query, len(got), len(want), analyzed(node, byRow))
			}
			used += len(fileCounts(node, query))
		}
		conn.Close(ctx)
	}
	if used < 10 {
		t.Errorf("only %d queries used column copies", used)
	}
}
