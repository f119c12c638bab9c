package encryption

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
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

func TestRunningBackupNoticesEncryption(t *testing.T) {
	t.Parallel()
	n, backups, key := process.Start(t, "--partitions", "1"), t.TempDir(), writeKeys(t, filepath.Join(t.TempDir(), "key"), "1")
	ctx, cancel := context.WithTimeout(t.Context(), 2*process.Timeout)
	defer cancel()
	var messages strings.Builder
	series := exec.CommandContext(ctx, process.Binary(t), "backup", backups, "--every", "1s", "--addr", n.GRPC)
	series.Stderr = &messages
	out, err := series.StdoutPipe()
	must(t, cmp.Or(err, series.Start()))
	if !bufio.NewScanner(out).Scan() {
		t.Fatal("no first backup", series.Wait(), &messages)
	}
	n.Args = append(n.Args, key)
	n.Restart()
	n.SQL("CREATE TABLE t AS SELECT '%s' AS note", marker)
	if err := series.Wait(); err == nil || !strings.Contains(messages.String(), "the cluster is encrypted") || exposed(t, backups) != nil {
		t.Fatalf("the backups have continued: %v, %s", err, &messages)
	}

	for _, unencrypted := range []bool{true, false} {
		if _, warnings := n.MustCommand("backup", backups, key); strings.Contains(warnings, "unencrypted file") != unencrypted {
			t.Errorf("want a warning: %v, got %q", unencrypted, warnings)
		}
		run(t, "", "encrypt", backups, key)
	}
}
