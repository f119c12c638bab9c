package scenarios

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

// TestCompiledChangesMatchPlannedOnes runs random changes by key on two equal tables. Repeated texts run from compiled templates, whereas a comment
// makes the server plan each statement.
func TestCompiledChangesMatchPlannedOnes(t *testing.T) {
	t.Parallel()
	node, seed := startNode(t), rand.Uint64()
	rng := rand.New(rand.NewPCG(seed, 0))
	session := func(table, suffix string) func(string) string {
		conn, err := pgconn.Connect(t.Context(), "postgres://postgres@"+node.PG+"/postgres?sslmode=disable")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Conn().Close() })
		return func(sql string) string {
			results, err := conn.Exec(t.Context(), strings.ReplaceAll(sql, "@", table)+suffix).ReadAll()
			if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
				return "error " + pg.Code
			} else if err != nil {
				t.Fatal(err)
			}
			return fmt.Sprintf("%s %q", results[0].CommandTag, results[0].Rows)
		}
	}
	compiled, planned := session("compiled", ""), session("planned", " /* planned */")
	both := func(sql string) string {
		got, want := compiled(sql), planned(sql)
		if got != want {
			t.Fatalf("seed %d: %s returned %s, want %s", seed, sql, got, want)
		}
		return got
	}
	must := func(sql string) {
		if got := both(sql); strings.HasPrefix(got, "error") {
			t.Fatalf("%s: %s", sql, got)
		}
	}
	// # is a key, ? a small number, and % a text.
	shapes := []string{
		"INSERT INTO @ (id, n, note) VALUES (#, ?, %)",
		"INSERT INTO @ (id, n) VALUES (#, ?)",
		"UPDATE @ SET n = n + ? WHERE id = #",
		"UPDATE @ SET n = n - ?, note = % WHERE id = # RETURNING *",
		"UPDATE @ SET n = 100 / (n - ?) WHERE id = # AND n > ?",
		"UPDATE @ SET note = note || note WHERE id = # AND note <> % RETURNING length(note), twice",
		"UPDATE @ SET n = nullif(n, n) WHERE id = # AND n = ?",
		"UPDATE @ SET id = # WHERE id = #",
		"DELETE FROM @ WHERE id = # AND n < ? RETURNING note",
	}
	change := func() {
		var sql strings.Builder
		for _, c := range shapes[rng.IntN(len(shapes))] {
			switch c {
			case '#':
				fmt.Fprint(&sql, rng.IntN(30))
			case '?':
				fmt.Fprint(&sql, rng.IntN(10))
			case '%':
				sql.WriteString("'" + strings.Repeat("x", rng.IntN(4)) + "'")
			default:
				sql.WriteRune(c)
			}
		}
		both(sql.String())
	}
	must("CREATE TABLE @ (id BIGINT PRIMARY KEY, n INT NOT NULL CHECK (n >= 0), note TEXT, twice BIGINT GENERATED ALWAYS AS (2 * n) STORED)")
	must("INSERT INTO @ (id, n, note) SELECT i, i, 'a' FROM generate_series(0, 20) i")
	for _, next := range []string{"ALTER TABLE @ ADD COLUMN more INT DEFAULT 7", "SET default_transaction_read_only = on", "RESET default_transaction_read_only"} {
		for range 100 {
			if rng.IntN(3) > 0 {
				change()
				continue
			}
			must("BEGIN")
			for range 1 + rng.IntN(4) {
				change()
			}
			must([]string{"COMMIT", "COMMIT", "ROLLBACK"}[rng.IntN(3)])
		}
		must("SELECT * FROM @ ORDER BY id")
		must(next)
	}
}
