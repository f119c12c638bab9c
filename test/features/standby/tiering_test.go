package standby_test

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/fakes3"
	"github.com/millrace/millrace/test/kit/process"
)

// TestFailoverWithTieredStorage fails over to a standby that has followed a stream while its records moved to the archive.
func TestFailoverWithTieredStorage(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	s3, err := fakes3.Start("127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s3.Close)
	east, west := newRegion(t, 1, "--partitions", "2"), newRegion(t, 1)
	east[0].Env, west[0].Env = fakes3.Env(), fakes3.Env()
	east.create(t)
	run(t, 0, "cluster", "archive", s3.URL(), "--addr", east[0].GRPC)
	east[0].SQL("CREATE STREAM events (id BIGINT, pad TEXT) WITH (key = 'id', local_retention = '0')")
	east[0].SQL("CREATE MATERIALIZED VIEW totals AS SELECT count(pad) AS n, sum(id) AS ids FROM events")
	records := 0
	// archive appends records that compress badly, and waits until both partitions have uploaded a segment.
	archive := func(n *process.Node) {
		const more = 40_000
		before := len(s3.Segments())
		n.SQL("INSERT INTO events SELECT g, md5(g::text) || md5('a' || g) || md5('b' || g) || md5('c' || g) FROM generate_series(%d, %d) g", records+1, records+more)
		records += more
		process.Eventually(t, func() error {
			if got := len(s3.Segments()); got < before+2 {
				return fmt.Errorf("the archive has %d segments", got)
			}
			return nil
		})
	}
	expect := func(n *process.Node) {
		t.Helper()
		want := fmt.Sprintf("[[%d %d]]", records, records*(records+1)/2)
		for _, sql := range []string{"SELECT count(pad), sum(id) FROM events", "SELECT * FROM totals"} {
			if got := fmt.Sprint(query(t, n, sql)); got != want {
				t.Errorf("%s returns %s, want %s", sql, got, want)
			}
		}
	}
	backups, followers := east.backUp(t, s3.URL()), west.restore(t, s3.URL(), "--follow")
	for range 2 {
		archive(east[0])
		followers[0].awaitBackup(now(east[0]))
	}
	east[0].SQL("INSERT INTO events VALUES (%d, 'local')", records+1)
	records++
	backups.awaitBackup(now(east[0]))
	east.kill()
	backups.Stop(syscall.SIGKILL)

	west.failOver(t, s3.URL(), followers)
	expect(west[0])
	archive(west[0])
	expect(west[0])
}
