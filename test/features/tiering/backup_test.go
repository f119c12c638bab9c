package tiering_test

import (
	"encoding/json"
	"os"
	"slices"
	"testing"

	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

func (r *rig) backup(url string) (result backup.Result) {
	r.t.Helper()
	if err := json.Unmarshal([]byte(r.run(0, "backup", url, "--addr", r.GRPC, "--json")), &result); err != nil {
		r.t.Fatal(err)
	}
	return result
}

// restored returns a running copy of the cluster from its newest backup.
func (r *rig) restored(url string, flags ...string) *rig {
	r.t.Helper()
	copied := *r
	copied.Node = newNode(r.t)
	copied.Env = r.Env
	r.run(0, append([]string{"restore", url, "--data", copied.Dir}, flags...)...)
	copied.Restart()
	return &copied
}

// collected waits until the collector has deleted a new stream's segments, so it has had its chance to delete any other.
func (r *rig) collected() {
	r.t.Helper()
	before := len(r.s3.Segments())
	other := *r
	other.records = 0
	r.SQL("CREATE STREAM events (id BIGINT, pad TEXT) WITH (local_retention = '0')")
	other.produce(3 * perMiB)
	other.awaitEviction()
	r.SQL("DROP STREAM events")
	r.awaitSegments(before)
}

func TestBackupSharesSegments(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	r := settledRig(t, 24)
	url, segments := r.s3.URL(), r.s3.Segments()
	r.SQL("CREATE MATERIALIZED VIEW totals AS SELECT count(pad) AS n, sum(id) AS ids FROM events")
	r.Await("SELECT * FROM totals", r.total())
	if result := r.backup(url); result.Written > 2<<20 || result.Bytes < 10<<20 {
		t.Errorf("the backup wrote %d of its %d bytes", result.Written, result.Bytes)
	}
	// First the backup keeps the segments of a dropped stream, then the restored cluster does.
	r.SQL("DROP STREAM events CASCADE")
	r.collected()
	copied := r.restored(url)
	copied.Await("SELECT * FROM totals", r.total())
	r.backup(url)
	r.run(0, "backup", "prune", url, "--keep", "0s")
	r.collected()
	if !slices.Equal(r.s3.Segments(), segments) {
		t.Fatalf("the archive has %v, want %v", r.s3.Segments(), segments)
	}
	copied.SQL("DROP MATERIALIZED VIEW totals")
	copied.produce(4 * perMiB)
	copied.awaitEviction()
	copied.expectAll()
	copied.SQL("DROP STREAM events")
	r.awaitSegments(0)
}

func TestBackupElsewhere(t *testing.T) {
	t.Parallel()
	r, dir := settledRig(t, 8), t.TempDir()
	first := r.backup(dir)
	if second := r.backup(dir); first.Written < 4_000_000 || second.Written > 100_000 {
		t.Errorf("the backups wrote %d and %d bytes", first.Written, second.Written)
	}
	r.run(0, "restore", dir, "--only", "events", "--as", "again", "--addr", r.GRPC)
	r.Await("SELECT count(pad), sum(id) FROM again", r.total())
	r.SQL("DROP STREAM again; DROP STREAM events")
	r.awaitSegments(0)
	r.run(0, "backup", "verify", dir, "--rehearse")
	copied := r.restored(dir, "--archive", t.TempDir())

	segment := filesIn(t, dir, ".segment")[0]
	if err := os.Remove(segment); err != nil {
		t.Fatal(err)
	}
	contains(t, r.run(1, "restore", dir, "--data", process.New(t).Dir), segment+" is missing")
	contains(t, r.run(0, "backup", "list", dir), "missing")
	r.backup(dir)
	r.run(0, "backup", "prune", dir, "--keep", "0s")
	if left := filesIn(t, dir, ".segment"); len(left) > 0 {
		t.Errorf("prune has left %v", left)
	}
	copied.expectAll()
}
