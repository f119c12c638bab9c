package connectors

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/cluster/backup/restore"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/storage/objstore"
)

// TestRestored: a sink of a restored cluster touches nothing until it is resumed, and then goes on behind what its target has.
func TestRestored(t *testing.T) {
	s, dir := &shelf{}, t.TempDir()
	t.Setenv("SHELF_PASSWORD", password)
	wrote := func(want string) {
		t.Helper()
		s.await(t, want)
	}
	archive, err := objstore.Open(filepath.Join(dir, "archive"))
	if err != nil {
		t.Fatal(err)
	}
	t.Run("old", func(t *testing.T) {
		_, db := serve(t, s, &logged{}, filepath.Join(dir, "old"))
		for _, text := range []string{
			"CREATE SECRET pw FROM ENV 'SHELF_PASSWORD'", "CREATE STREAM entries (id BIGINT)",
			"CREATE SINK out FROM entries WITH (connector = 'shelf', url = 'shelf://me@host', password = SECRET pw, table = 'ledger', commit = '10ms')", "INSERT INTO entries VALUES (1), (2)",
		} {
			if said := run(t, db, text); strings.Contains(said, ": ") {
				t.Fatal(text, said)
			}
		}
		wrote(`map[{"id":1}:1 {"id":2}:1]`)
		if _, err := backup.Take(t.Context(), archive, func(ctx context.Context, fn func(context.Context, millracev1.BackupClient) error) error {
			return db.Cluster().Backup(ctx, fn)
		}, backup.ReuseVerified, &backup.Progress{}, func(error) {}); err != nil {
			t.Fatal(err)
		}
		run(t, db, "INSERT INTO entries VALUES (3)")
		wrote(`map[{"id":1}:1 {"id":2}:1 {"id":3}:1]`)
	})
	if _, err := restore.Run(t.Context(), archive, restore.Plan{Data: filepath.Join(dir, "new"), Node: 1, Of: 1}, slog.New(slog.DiscardHandler), &restore.Progress{}); err != nil {
		t.Fatal(err)
	}
	_, db := serve(t, s, &logged{}, filepath.Join(dir, "new"))
	run(t, db, "INSERT INTO entries VALUES (4)")
	if said := run(t, db, "SHOW SINKS"); !strings.Contains(said, "out | shelf | entries | paused") {
		t.Fatal(said)
	}
	run(t, db, "ALTER SINK out RESUME")
	wrote(`map[{"id":1}:1 {"id":2}:1 {"id":3}:1 {"id":4}:1]`)
}
