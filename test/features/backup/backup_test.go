// Package backup_test checks the promises of docs/backup.md against the binary. TestRestore in package test covers several nodes.
package backup_test

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/storage/objstore"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/s3test"
	"github.com/millrace/millrace/test/kit/systems"
)

// run runs the binary, checks its exit status, and returns its standard output and standard error.
func run(t *testing.T, status int, args ...string) (stdout, stderr string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), process.Binary(t), args...)
	cmd.Env = append(os.Environ(), "MILLRACE_PASSWORD=secret")
	return process.Run(t, status, cmd)
}

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

func take(t *testing.T, n *process.Node, archive string, flags ...string) (result backup.Result, stderr string) {
	t.Helper()
	stdout, stderr := run(t, 0, append([]string{"backup", archive, "--addr", n.GRPC, "--json"}, flags...)...)
	if err := json.Unmarshal([]byte(stdout), &result); err != nil {
		t.Fatal(err)
	}
	return result, stderr
}

// restored returns a running node that was restored from an archive, and the output of the restore.
func restored(t *testing.T, archive string, flags ...string) (*process.Node, string) {
	t.Helper()
	n := process.New(t, "--partitions", "1")
	stdout, _ := run(t, 0, append([]string{"restore", archive, "--data", n.Dir}, flags...)...)
	n.Restart()
	return n, stdout
}

func flipBit(t *testing.T, archive string) string {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(archive, "files", "*", "*", "log-*"))
	content, err := os.ReadFile(files[0])
	if err == nil {
		content[len(content)/2] ^= 1
		err = os.WriteFile(files[0], content, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return files[0]
}

func TestDamagedArchive(t *testing.T) {
	t.Parallel()
	n, archive := process.Start(t, "--partitions", "1"), t.TempDir()
	n.SQL("CREATE STREAM s (n BIGINT)")
	n.SQL("INSERT INTO s SELECT generate_series(1, 1000)")
	first, _ := take(t, n, archive)
	n.SQL("INSERT INTO s VALUES (1001)")
	victim := flipBit(t, archive)
	_, stderr := run(t, 1, "restore", archive, "--data", t.TempDir())
	contains(t, stderr, victim+" is damaged")

	second, stderr := take(t, n, archive)
	contains(t, stderr, victim+" is damaged")
	list, _ := run(t, 0, "backup", "list", archive)
	if lines := strings.Split(list, "\n"); !strings.Contains(lines[1], "is damaged") || strings.Contains(lines[2], "is damaged") {
		t.Errorf("only the first backup is damaged:\n%s", list)
	}
	report, _ := run(t, 1, "backup", "verify", archive)
	contains(t, report, victim, "needed by "+first.Backup+"\n")
	run(t, 0, "backup", "verify", archive, "--backup", second.Backup)

	before, _ := run(t, 0, "backup", "prune", archive, "--keep", "0s", "--dry-run")
	after, _ := run(t, 0, "backup", "prune", archive, "--keep", "0s")
	contains(t, before+after, "would remove 1 backups", "removed 1 backups")
	// Damage that verify has found is repaired even by a backup that reads no files.
	flipBit(t, archive)
	run(t, 1, "backup", "verify", archive)
	take(t, n, archive, "--no-verify")
	again, _ := restored(t, archive)
	again.Expect("SELECT count(*), sum(n) FROM s", "[[1001 501501]]")

	flipBit(t, archive)
	full, _ := take(t, n, archive, "--full")
	if full.Written != full.Bytes {
		t.Errorf("--full wrote %d of %d bytes", full.Written, full.Bytes)
	}
	run(t, 0, "backup", "verify", archive, "--backup", full.Backup)
	run(t, 2, "backup", archive, "--full", "--no-verify")
}

// takeWithRecords repeats a backup until retention has not deleted the records just before it.
func takeWithRecords(t *testing.T, n *process.Node, archive string) {
	store, err := objstore.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	process.Eventually(t, func() error {
		n.SQL("INSERT INTO kept SELECT generate_series(1, 1000)")
		n.SQL("INSERT INTO released SELECT generate_series(1, 1000)")
		take(t, n, archive)
		m, err := backup.ReadManifest(t.Context(), store, "")
		for _, o := range m.GetObjects() {
			if o.Rows == 0 && (o.Name == "kept" || o.Name == "released") {
				return fmt.Errorf("the backup has no records of %s", o.Name)
			}
		}
		return err
	})
}

func awaitEmpty(t *testing.T, n *process.Node, stream string) {
	t.Helper()
	process.Eventually(t, func() error {
		if count := n.SQL("SELECT count(*) FROM %s", stream)[0][0]; count != "0" {
			return fmt.Errorf("%s has %s records", stream, count)
		}
		return nil
	})
}

func TestBackupOlderThanRetention(t *testing.T) {
	t.Parallel()
	old, archive := process.Start(t, "--partitions", "1"), t.TempDir()
	old.SQL("CREATE STREAM kept (n BIGINT) WITH (retention = '1 second', partitions = 2)")
	old.SQL("CREATE STREAM released (n BIGINT) WITH (retention = '1 second')")
	definition := fmt.Sprint(old.SQL("SHOW CREATE STREAM kept"))
	takeWithRecords(t, old, archive)
	old.Kill()

	applied, _ := restored(t, archive, "--apply-retention")
	n, output := restored(t, archive, "--live")
	statement := regexp.MustCompile(`ALTER STREAM released .*\)`).FindString(output)
	suspended := func() (streams []string) {
		for _, p := range n.Show("SHOW PROBLEMS") {
			if text := fmt.Sprint(p); strings.Contains(text, "retention_suspended") {
				streams = append(streams, regexp.MustCompile(`ALTER STREAM (\w+)`).FindStringSubmatch(text)[1])
			}
		}
		return streams
	}
	if got := suspended(); !slices.Equal(got, []string{"kept", "released"}) || statement == "" {
		t.Fatalf("the problems name %q, and the output is:\n%s", got, output)
	}
	n.SQL("%s", statement)
	awaitEmpty(t, n, "released") // which shows that retention has run
	n.Expect("SELECT count(DISTINCT n) FROM kept", "[[1000]]")
	n.Expect("SHOW CREATE STREAM kept", definition)
	if got := suspended(); !slices.Equal(got, []string{"kept"}) {
		t.Errorf("the problems name %q", got)
	}
	awaitEmpty(t, applied, "kept")

	run(t, 0, "restore", archive, "--only", "kept", "--as", "copy", "--addr", n.GRPC)
	contains(t, fmt.Sprint(n.SQL("SHOW CREATE STREAM copy")), "retention = '00:00:01'")
}

func TestWhatABackupContains(t *testing.T) {
	t.Parallel()
	old, archive := process.Start(t, "--partitions", "1"), t.TempDir()
	old.SQL("CREATE TABLE t (id BIGINT PRIMARY KEY, v TEXT)")
	old.SQL("CREATE INDEX by_v ON t (v)")
	old.SQL("INSERT INTO t VALUES (1, 'a')")
	old.SQL("CREATE TABLE private (id BIGINT PRIMARY KEY)")
	old.SQL("CREATE RECEIVER pager WITH (type = 'webhook', url = 'http://127.0.0.1:1/', token = 'receiver-token')")
	old.SQL("CREATE ALERT never AS SELECT id FROM t WHERE id < 0")
	old.SQL("CREATE ROLE boss LOGIN SUPERUSER PASSWORD 'secret'")
	as := func(n *process.Node, role, password, sql string) ([][]string, error) {
		return process.Query(fmt.Sprintf("postgres://%s:%s@%s/millrace?sslmode=disable", role, password, n.PG), sql)
	}
	var token [][]string
	for _, sql := range []string{"CREATE ROLE app LOGIN PASSWORD 'secret'", "GRANT SELECT ON t TO app", "CREATE TOKEN machine FOR app"} {
		var err error
		if token, err = as(old, "boss", "secret", sql); err != nil {
			t.Fatal(err)
		}
	}
	run(t, 1, "backup", archive, "--addr", old.GRPC, "--user", "app")
	get := func(n *process.Node, path string, authorize func(*http.Request)) (int, string) {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.HTTP+path, nil)
		authorize(req)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		return resp.StatusCode, string(body)
	}
	succeeded := func() bool {
		_, metrics := get(old, "/metrics", func(r *http.Request) { r.SetBasicAuth("boss", "secret") })
		return regexp.MustCompile(`(?m)^millrace_backup_last_success_timestamp_seconds\S* [1-9]`).MatchString(metrics)
	}
	if succeeded() {
		t.Error("the metric reports the backup that was denied")
	}
	take(t, old, archive, "--user", "boss")
	process.Eventually(t, func() error {
		if !succeeded() {
			return fmt.Errorf("the metric does not report the backup")
		}
		return nil
	})
	store, err := objstore.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	if m, err := backup.ReadManifest(t.Context(), store, ""); err != nil || bytes.Contains(m.Catalog, []byte("receiver-token")) || !bytes.Contains(m.Catalog, []byte("pager")) {
		t.Errorf("the catalog must have the receiver without its token: %v", err)
	}

	n, output := restored(t, archive)
	contains(t, output, "silenced alerts: never")
	contains(t, output, "receivers restored without credentials: ")
	if rows, err := as(n, "app", "secret", "SELECT id FROM t WHERE v = 'a'"); err != nil || fmt.Sprint(rows) != "[[1]]" {
		t.Errorf("the role reads %v, %v", rows, err)
	}
	for _, denied := range [][3]string{{"app", "wrong", "SELECT 1"}, {"app", "secret", "SELECT * FROM private"}, {"boss", "secret", "CREATE INDEX by_v ON t (v)"}} {
		if _, err := as(n, denied[0], denied[1], denied[2]); err == nil {
			t.Errorf("%q succeeds", denied)
		}
	}
	secret := slices.MaxFunc(token[0], func(a, b string) int { return len(a) - len(b) })
	if status, body := get(n, "/ping", func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+secret) }); status >= http.StatusMultipleChoices {
		t.Errorf("the token is answered with %d %s", status, body)
	}
}

func TestInterruptedRestore(t *testing.T) {
	t.Parallel()
	old, archive := process.Start(t, "--partitions", "1"), t.TempDir()
	old.SQL("CREATE STREAM s (n BIGINT)")
	old.SQL("INSERT INTO s VALUES (1)")
	first, _ := take(t, old, archive)
	old.SQL("INSERT INTO s VALUES (2)")
	take(t, old, archive)
	lost := old.SQL("SELECT max(_tick) FROM s")[0][0]

	n := process.New(t, "--partitions", "1")
	if err := os.MkdirAll(filepath.Join(n.Dir, storage.RestoreDir, "log"), 0o700); err != nil {
		t.Fatal(err)
	}
	_, stderr := run(t, 1, "serve", "--data", n.Dir, "--listen", n.GRPC, "--gossip", n.Gossip, "--http", n.HTTP, "--pg", n.PG, "--kafka", n.Kafka)
	contains(t, stderr, "restore")
	run(t, 0, "restore", archive, "--data", n.Dir, "--backup", first.Backup)
	n.Restart()
	n.SQL("INSERT INTO s VALUES (3)")
	n.Expect("SELECT n, _offset, _tick > "+lost+" FROM s ORDER BY n", "[[1 0 f] [3 1 t]]")
}

// TestViewsOverDeletedRecords restores views whose input is gone. One reads a topic with more partitions than the cluster, and one reads a second stream over a topic.
func TestViewsOverDeletedRecords(t *testing.T) {
	t.Parallel()
	old, archive := process.Start(t, "--partitions", "1"), t.TempDir()
	old.SQL("CREATE STREAM wide (k TEXT) WITH (format = 'json', key = 'k', partitions = 4)")
	old.SQL("CREATE STREAM topic (k TEXT) WITH (format = 'json')")
	old.SQL("CREATE STREAM second (k TEXT) WITH (format = 'json', topic = 'topic')")
	for _, name := range []string{"wide", "second"} {
		old.SQL("CREATE MATERIALIZED VIEW of_%s AS SELECT count(*) AS n FROM %[1]s", name)
	}
	old.SQL("INSERT INTO wide VALUES ('x'), ('x')")
	old.SQL("INSERT INTO topic VALUES ('x'), ('x')")
	old.Expect("SELECT bool_and(_partition > 0) FROM wide", "[[t]]")
	for _, name := range []string{"wide", "topic"} {
		old.SQL("TRUNCATE %s", name)
		awaitEmpty(t, old, name)
		old.SQL("INSERT INTO %s VALUES ('x')", name)
	}
	take(t, old, archive)
	n, _ := restored(t, archive)
	n.Expect("SELECT w.n, s.n FROM of_wide w, of_second s", "[[3 3]]")
	report, _ := run(t, 0, "backup", "verify", archive, "--rehearse", "--json")
	contains(t, report, `"different":0,"unknown":0`, `"name":"wide","kind":"stream","rows":1,`, `"name":"second","kind":"stream","rows":1,`)
}

// TestCopyRate asserts only a lower bound on the duration, which a busy machine cannot violate.
func TestCopyRate(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	const rate, burst = 1 << 20, 9 << 20 // the burst is one batch of the largest size
	n := process.Start(t, "--partitions", "1", "--copy-rate", fmt.Sprint(rate))
	n.SQL("CREATE STREAM s (v TEXT)")
	for range 20 {
		noise := make([]byte, 750_000)
		rand.Read(noise)
		n.SQL("INSERT INTO s VALUES ('%s')", base64.StdEncoding.EncodeToString(noise))
	}
	if r, _ := take(t, n, t.TempDir()); r.Bytes < 15_000_000 || r.Seconds < float64(r.Bytes-burst)/rate-1 {
		t.Errorf("%d bytes took %.1f s", r.Bytes, r.Seconds)
	}
}

func TestSystemRestoredSource(t *testing.T) {
	b, archive := s3test.NewBucket(t, systems.Shared(t, "s3")), t.TempDir()
	t.Setenv("LAKE_KEY", b.SecretKey)
	await := func(n *process.Node, want string) {
		process.Eventually(t, func() error {
			if got := fmt.Sprint(n.SQL("SELECT n FROM s ORDER BY n")); got != want {
				return fmt.Errorf("got %s, want %s", got, want)
			}
			return nil
		})
	}
	old := process.Start(t, "--partitions", "1")
	b.Put("in/1.json", []byte(`{"n":1}`))
	old.SQL("CREATE SECRET k FROM ENV 'LAKE_KEY'")
	old.SQL("CREATE STREAM s (n BIGINT) WITH (connector = 's3', url = '%s', access_key = '%s', secret_key = SECRET k, path = 's3://%s/in', every = '100ms')", b.URL, b.AccessKey, b.Name)
	await(old, "[[1]]")
	take(t, old, archive)
	b.Put("in/2.json", []byte(`{"n":2}`))
	await(old, "[[1] [2]]")
	old.Kill()

	n, output := restored(t, archive)
	contains(t, output, "paused sources and sinks: s;")
	n.Expect("SELECT n FROM s", "[[1]]")
	n.SQL("ALTER STREAM s RESUME")
	await(n, "[[1] [2]]")
}
