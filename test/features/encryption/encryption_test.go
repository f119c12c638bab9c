package encryption

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/millrace/millrace/test/kit/process"
)

// marker is in records, rows, the state of a view and the catalog. Compression leaves its first occurrence in a block as it is.
const marker = "zq7wXk2Jv9Lr4"

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// writeKeys writes a key file in which each key repeats a digit, and returns the flag for it.
func writeKeys(t testing.TB, path string, digits ...string) string {
	text := ""
	for _, d := range digits {
		text += strings.Repeat(d, 64) + "\n"
	}
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return "--encryption-key-file=" + path
}

// run runs a command, which must fail with a text, or succeed if that is empty.
func run(t *testing.T, failure string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), process.Timeout)
	defer cancel()
	if out, err := exec.CommandContext(ctx, process.Binary(t), args...).CombinedOutput(); (err == nil) != (failure == "") || !strings.Contains(string(out), failure) {
		t.Fatalf("%s: %v, want %q: %s", args, err, failure, out)
	}
}

// exposed returns the files that have the marker, also in their first Zstandard frames.
func exposed(t *testing.T, dir string) (files []string) {
	decoder, err := zstd.NewReader(nil)
	must(t, err)
	defer decoder.Close()
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		content, _ := os.ReadFile(path) // a directory, or a file that the node has just removed
		if at := bytes.Index(content, []byte("\x28\xb5\x2f\xfd")); at >= 0 {
			content, _ = decoder.DecodeAll(content[at:], bytes.Clone(content)) // other data follows the frame
		}
		if bytes.Contains(content, []byte(marker)) {
			files = append(files, path)
		}
		return nil
	})
	return files
}

// write adds rows, and waits until those of the stream old are only in the archive.
func write(t *testing.T, n *process.Node) {
	n.SQL(`INSERT INTO s SELECT md5(random()::text) || '%s' FROM generate_series(1, 20000); INSERT INTO old TABLE s;
		INSERT INTO t SELECT * FROM s LIMIT 100 ON CONFLICT DO NOTHING`, marker)
	process.Eventually(t, func() error {
		if s := n.Show("SHOW STREAMS")[0]; len(s["local_bytes"]) >= len(s["bytes"]) {
			return fmt.Errorf("not evicted: %v", s)
		}
		return nil
	})
}

const digest = `SELECT (SELECT md5(string_agg(note, '' ORDER BY note)) FROM (TABLE s UNION ALL TABLE old UNION ALL TABLE t UNION ALL TABLE v) a)`

func expectDigest(t *testing.T, n *process.Node, want [][]string) {
	t.Helper()
	process.Eventually(t, func() error {
		if got, err := n.Try(digest); !reflect.DeepEqual(got, want) {
			return fmt.Errorf("the data has changed: %v, %v", got, err)
		}
		return nil
	})
}

func TestEncryptExistingClusterAndRotate(t *testing.T) {
	t.Parallel()
	n, archive, backups, keyFile := process.StartWithShortIntervals(t, "--partitions", "1"), t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "key")
	expectExposed := func(want bool, dirs ...string) {
		t.Helper()
		for _, dir := range dirs {
			if files := exposed(t, dir); (files != nil) != want {
				t.Errorf("the marker is in %d files of %s: %s", len(files), dir, files)
			}
		}
	}
	run(t, "", "cluster", "archive", archive, "--addr", n.GRPC)
	n.SQL(`CREATE STREAM old (note TEXT) WITH (local_retention = '0', seal_after = 'never'); CREATE STREAM s (note TEXT) WITH (archive = false); CREATE TABLE t (note TEXT PRIMARY KEY);
		CREATE MATERIALIZED VIEW v AS SELECT DISTINCT note FROM s WHERE note <> '%s'`, marker)
	write(t, n)
	run(t, "", "backup", backups, "--addr", n.GRPC)
	expectExposed(true, n.Dir, archive, backups)

	want, key := n.SQL(digest), writeKeys(t, keyFile, "1")
	n.Args = append(n.Args, key)
	n.Restart()
	expectDigest(t, n, want)
	run(t, "", "encrypt", archive, key)
	run(t, "", "encrypt", backups, key)
	write(t, n)
	kept := n.SQL("SELECT count(*) FROM old WHERE note >= '01'")
	n.SQL("ERASE FROM old WHERE note < '01'") // the rewritten files must be encrypted too
	process.Eventually(t, func() error {
		if state, got := n.Show("SHOW ERASURES")[0]["state"], n.SQL("SELECT count(*) FROM old"); state != "succeeded" || !reflect.DeepEqual(got, kept) {
			return fmt.Errorf("the erasure is %s with %s rows, want %s", state, got, kept)
		}
		return nil
	})
	run(t, "the cluster is encrypted", "backup", t.TempDir(), "--addr", n.GRPC)

	writeKeys(t, keyFile, "2", "1")
	process.Eventually(t, func() error {
		if got := n.SQL("SHOW encryption_key")[0][0]; got != fmt.Sprintf("%.8x", sha256.Sum256([]byte(strings.Repeat("2", 64)+"\n"))) {
			return fmt.Errorf("the key is %s", got)
		}
		return nil
	})
	run(t, "", "backup", backups, "--addr", n.GRPC, key)
	want = n.SQL(digest)
	writeKeys(t, keyFile, "2")
	n.Kill()
	for flag, failure := range map[string]string{writeKeys(t, keyFile+".old", "1"): "wrong encryption key", "--encryption-key-file=": "is encrypted"} {
		run(t, failure, "serve", "--data", n.Dir, "--listen", n.GRPC, "--gossip", n.Gossip, "--http", n.HTTP, "--pg", n.PG, "--kafka", n.Kafka, flag)
		run(t, failure, "restore", backups, "--data", t.TempDir(), flag)
		run(t, failure, "backup", "verify", backups, flag)
	}
	n.Restart()
	expectDigest(t, n, want)
	n.Stop()

	run(t, "", "backup", "verify", backups, "--rehearse", key)
	restored := process.New(t, "--encryption-key-command", "cat "+keyFile)
	run(t, "", "restore", backups, "--data", restored.Dir, "--archive", archive, key)
	restored.Restart()
	expectDigest(t, restored, want)
	expectExposed(false, n.Dir, archive, backups, restored.Dir)
}
