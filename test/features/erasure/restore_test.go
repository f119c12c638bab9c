package erasure

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestRestoreErasesAgain(t *testing.T) {
	t.Parallel()
	n, archive, backups := startCluster(t, 1)[0], t.TempDir(), t.TempDir()
	run(t, "cluster", "archive", archive, "--addr", n.GRPC)
	n.SQL(`CREATE STREAM s (id BIGINT, who TEXT, note TEXT) WITH (partitions = 1, local_retention = '0'); CREATE TABLE t (who TEXT PRIMARY KEY);
		CREATE MATERIALIZED VIEW v AS SELECT max(who) FROM (SELECT who FROM s UNION ALL TABLE t) a`)
	n.SQL("INSERT INTO t VALUES ('%s'), ('a')", marker)
	fill(n, 1, 22000)
	awaitEviction(t, n)
	inArchive, old, want := takeBackup(t, n, archive), takeBackup(t, n, backups), fmt.Sprint(n.SQL(digest+" WHERE who <> '%s'", marker))

	// Compaction gives the row another offset than the backups have, and a restored stream assigns these offsets again.
	records := read(t, n, "t")
	n.SQL("VACUUM FULL t")
	process.Eventually(t, func() error {
		if now := read(t, n, "t"); slices.ContainsFunc(now, func(line string) bool { return slices.Contains(records, line) }) {
			return fmt.Errorf("not compacted: %s", now)
		}
		return nil
	})
	n.SQL("INSERT INTO s VALUES (0, '%s'); ERASE FROM t WHERE who = '%[1]s'; ERASE FROM s WHERE who = '%[1]s'", marker)
	expectPlaces(t, awaitReport(t, n), "archive", "t.*backups", "backups", "t")
	takeBackup(t, n, backups)

	run(t, "backup", "verify", backups, "--backup", old, "--rehearse")
	for _, name := range []string{"s", "t"} {
		run(t, "restore", backups, "--backup", old, "--only", name, "--as", name+"2", "--addr", n.GRPC)
	}
	n.Expect("SELECT count(*) FROM s2, t2", "[[21997]]")
	n.Stop()
	restore := func(from string, args ...string) {
		restored := process.New(t)
		run(t, append([]string{"restore", from, "--data", restored.Dir}, args...)...)
		restored.Program, restored.Env = n.Program, n.Env
		restored.Restart()
		restored.Expect("TABLE t", "[[a]]")
		restored.Expect(digest, want)
		restored.SQL("INSERT INTO s VALUES (0, '%s')", control)
		awaitReport(t, restored)
		restored.Expect("SELECT max, who FROM v, s WHERE id = 0", "[[u4 "+control+"]]")
		expectGone(t, restored.Dir)
		restored.Stop()
	}
	restore(archive, "--backup", inArchive)
	restore(backups, "--backup", old, "--archive", t.TempDir())
	restore(backups, "--archive", t.TempDir())
}
