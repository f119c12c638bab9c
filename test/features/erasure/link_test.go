package erasure

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestStateBehindALink(t *testing.T) {
	t.Parallel()
	n, disk := process.Start(t, "--partitions", "2"), t.TempDir()
	n.SQL("CREATE STREAM notes (id INT, text TEXT)")
	n.SQL("CREATE MATERIALIZED VIEW texts AS SELECT text, count(*) FROM notes GROUP BY text")
	n.SQL("INSERT INTO notes VALUES (1, '%s'), (2, '%s')", marker, control)
	n.Await("SELECT count(*) FROM texts", "[[2]]")
	n.Stop()
	link, target := filepath.Join(n.Dir, "state"), filepath.Join(disk, "views")
	must(t, os.Rename(link, target))
	must(t, os.Symlink(target, link))
	for _, pattern := range []string{"MANIFEST-*", "temporary.*"} {
		names, _ := filepath.Glob(filepath.Join(target, pattern))
		for _, name := range names {
			must(t, os.Remove(name))
		}
	}
	if filesWith(t, disk, marker) == nil {
		t.Fatal("the state store lacks the marker")
	}
	n.Restart()
	n.SQL("ERASE FROM notes WHERE id = 1")
	awaitReport(t, n)
	n.Stop()
	expectGone(t, n.Dir, disk)
	if _, err := os.Readlink(link); err != nil {
		t.Errorf("the new store is not on the other disk: %v", err)
	}
}
