package encryption

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/process"
)

func awaitProblem(t *testing.T, n *process.Node, name string, present bool) {
	t.Helper()
	process.Eventually(t, func() error {
		if rows, err := n.Try("SHOW PROBLEMS"); err != nil || strings.Contains(fmt.Sprint(rows), name) != present {
			return fmt.Errorf("want %s: %v, got %v, %v", name, present, rows, err)
		}
		return nil
	})
}

func TestEncryptionBelongsToTheCluster(t *testing.T) {
	t.Parallel()
	first, key := process.Start(t, "--partitions", "1", "--name", "first"), writeKeys(t, filepath.Join(t.TempDir(), "key"), "1")
	second := process.Start(t, "--name", "second", "--join", first.Gossip, key)
	awaitProblem(t, second, "node_unencrypted", true)
	run(t, "the cluster is encrypted", "backup", t.TempDir(), "--addr", first.GRPC)

	first.SQL("CREATE TABLE t AS SELECT '%s' AS note", marker)
	third := process.New(t, "--name", "third", "--join", first.Gossip)
	if third.Launch(); third.Starts() || !strings.Contains(third.Log(), "has no key") || exposed(t, third.Dir) != nil {
		t.Fatalf("a node without a key was not refused: %s", third.Log())
	}
	third.Args, first.Args = append(third.Args, key), append(first.Args, writeKeys(t, filepath.Join(t.TempDir(), "key"), "2"))
	third.Restart()
	first.Restart()
	awaitProblem(t, second, "encryption_keys_differ", true)
	awaitProblem(t, second, "node_unencrypted", false)
}

func TestStrayKeyChangesNothing(t *testing.T) {
	t.Parallel()
	file, archive := filepath.Join(t.TempDir(), "key"), t.TempDir()
	key := writeKeys(t, file, "1")
	n := process.Start(t, "--partitions", "1", key)
	n.MustCommand("cluster", "archive", archive)
	n.MustCommand("backup", archive, key)
	writeKeys(t, file, "2")
	awaitProblem(t, n, "encryption_key_failing", true)
	n.Kill()
	writeKeys(t, file, "1")
	n.Restart()
	run(t, "", "restore", archive, "--data", t.TempDir(), key)
}
