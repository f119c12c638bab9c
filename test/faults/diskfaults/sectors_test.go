package diskfaults

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/faulty"
	"github.com/millrace/millrace/test/kit/process"
)

// sectorNode is a node with a table of 100 rows, in whose files sectors can be made unreadable.
type sectorNode struct {
	*process.Node
	t       *testing.T
	control string
}

const sectorRequests = "sector"

func startSectorNode(t *testing.T) sectorNode {
	n := sectorNode{process.New(t, "--partitions", "1"), t, t.TempDir()}
	n.Program, n.Env = process.FaultyBinary(t), []string{faulty.Sector + "=" + filepath.Join(n.control, sectorRequests)}
	n.Restart()
	n.SQL("CREATE TABLE t (id INT PRIMARY KEY, v TEXT); INSERT INTO t SELECT i, md5(i::text) FROM generate_series(1, 100) AS i")
	n.checkRows()
	return n
}

func (n sectorNode) checkRows() {
	n.t.Helper()
	n.Await("SELECT count(*) FROM t WHERE v = md5(id::text)", "[[100]]")
}

// newest returns the last file that matches a pattern and is not empty, and its size.
func (n sectorNode) newest(pattern string) (path string, size int64) {
	n.t.Helper()
	paths, err := filepath.Glob(filepath.Join(n.Dir, pattern))
	must(n.t, err)
	for _, path := range slices.Backward(paths) {
		if info, err := os.Stat(path); err == nil && info.Size() > 0 {
			return path, info.Size()
		}
	}
	n.t.Fatalf("no file matches %s", pattern)
	return "", 0
}

func (n sectorNode) breakSector(path string, offset int64, permanent bool) {
	must(n.t, faulty.Set(n.control, sectorRequests, fmt.Sprintf("%d %t %q", offset, permanent, path)))
}

func (n sectorNode) awaitBroken() {
	n.t.Helper()
	process.Eventually(n.t, func() error {
		if _, err := os.Stat(filepath.Join(n.control, sectorRequests)); err == nil {
			return fmt.Errorf("%s has not read the request", n.Name)
		}
		return nil
	})
}

func TestStartRepairsAnUnreadableSector(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{"log/*.log", "log/MANIFEST-*"} {
		n := startSectorNode(t)
		n.Kill()
		path, _ := n.newest(pattern)
		n.breakSector(path, 0, false)
		n.Restart()
		n.awaitBroken()
		n.checkRows()
		if log := n.LastLog(); !strings.Contains(log, filepath.Base(path)) {
			t.Errorf("the node does not report the damage in %s", path)
		}
		n.MustCommand("cluster", "scrub")
		n.Kill()
	}
}

func TestScrubOfAnUnreadableLastPage(t *testing.T) {
	t.Parallel()
	n := startSectorNode(t)
	n.Stop() // the state store is flushed
	n.Restart()
	n.checkRows()
	path, size := n.newest("state/*.sst")
	n.breakSector(path, size-1, false)
	n.awaitBroken()
	if report, _ := n.MustCommand("cluster", "scrub"); !strings.Contains(report, "repaired") {
		t.Errorf("the first scrub reports no repair:\n%s", report)
	}
	if report, _ := n.MustCommand("cluster", "scrub"); strings.Contains(report, "repaired") {
		t.Errorf("the file is still unreadable after its repair:\n%s", report)
	}

	n.breakSector(path, size-1, true)
	n.awaitBroken()
	if report, _, err := n.Command("cluster", "scrub"); err == nil {
		t.Errorf("a scrub succeeds although the sector cannot be repaired:\n%s", report)
	}
}
