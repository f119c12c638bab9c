package connectors

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestSinkQuery: what a sink's own query makes of a stream's records comes to the target once, also after a restart, and is kept nowhere.
func TestSinkQuery(t *testing.T) {
	s, dir := &shelf{}, filepath.Join(t.TempDir(), "data")
	t.Setenv("SHELF_PASSWORD", password)
	with := " WITH (connector = 'shelf', url = 'shelf://me@host', password = SECRET pw, table = 'ledger', commit = '10ms')"
	t.Run("made", func(t *testing.T) {
		_, db := serve(t, s, &logged{}, dir)
		for _, text := range []string{
			"CREATE SECRET pw FROM ENV 'SHELF_PASSWORD'", "CREATE STREAM entries (id BIGINT, price NUMERIC(8, 2))", "CREATE VIEW dear AS SELECT id + 100 AS id FROM entries WHERE price > 5",
			"INSERT INTO entries VALUES (1, 7), (2, 3)",
			"CREATE SINK out AS WITH e AS (SELECT *, _offset FROM entries) SELECT price::BIGINT + 1000 + least(_offset, 0) AS id FROM e WHERE id <> 4" + with,
			"CREATE SINK viewed FROM dear" + with, "CREATE SINK ones AS SELECT 1 AS id FROM entries WHERE id = 5" + with,
		} {
			if said := run(t, db, text); strings.Contains(said, ": ") {
				t.Fatal(text, said)
			}
		}
		if said := run(t, db, "DROP VIEW dear"); !strings.HasPrefix(said, `2BP01: cannot drop view "dear" because sink "viewed" depends on it`) {
			t.Errorf("dropping a view that a sink's query names: %s", said)
		}
		s.await(t, `map[{"id":1003}:1 {"id":1007}:1 {"id":101}:1]`)
	})
	_, db := serve(t, s, &logged{}, dir)
	run(t, db, "INSERT INTO entries VALUES (3, 8), (4, 9), (5, 1)")
	s.await(t, `map[{"id":1001}:1 {"id":1003}:1 {"id":1007}:1 {"id":1008}:1 {"id":101}:1 {"id":103}:1 {"id":104}:1 {"id":1}:1]`)
}
