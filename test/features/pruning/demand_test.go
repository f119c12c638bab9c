package pruning

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// stored returns how many bytes a node has of a stream's batches and of its column files. It does not scan the stream.
func stored(node *process.Node, stream string) (batches, files int) {
	return node.StoredBytes("log/batches/" + stream), node.StoredBytes("log/column files/" + stream)
}

// appendPadded appends batches of 100 records, each of which takes about batchBytes until it is sealed.
func appendPadded(node *process.Node, stream string, batches int) {
	for i := range batches {
		node.SQL("INSERT INTO %s SELECT g, md5((g %% 10)::text) || md5(g::text) FROM generate_series(%d, %d) g", stream, 100*i, 100*i+99)
	}
}

const batchBytes = 8500

// awaitUnsealed waits until at most so many batches of a stream are unsealed.
func awaitUnsealed(t *testing.T, node *process.Node, stream string, most int) {
	t.Helper()
	process.Eventually(t, func() error {
		if batches, files := stored(node, stream); files == 0 || batches > (most+1)*batchBytes {
			return fmt.Errorf("%s has %d bytes of batches and %d of files", stream, batches, files)
		}
		return nil
	})
}

func TestSealingOnDemand(t *testing.T) {
	t.Parallel()
	node := process.StartWithShortIntervals(t, "--partitions", "1", "--pprof")
	for _, stream := range []string{"viewed", "counted", "previewed", "ranged", "backfilled", "regular"} {
		node.SQL("CREATE STREAM %s (n BIGINT, pad TEXT); CREATE MATERIALIZED VIEW %[1]s_sum AS SELECT sum(n) FROM %[1]s", stream)
		if stream == "regular" {
			node.SQL("SELECT sum(n) FROM regular; SELECT pg_sleep(1.1)")
			node.SQL("SELECT sum(n) FROM regular")
		}
		appendPadded(node, stream, 20)
	}
	node.SQL("SELECT count(*) FROM counted; SELECT * FROM previewed ORDER BY _offset DESC LIMIT 10; SELECT * FROM dead_letters('viewed')")
	node.MustCommand("read", "viewed")
	node.SQL("SELECT sum(n) FROM ranged WHERE _offset BETWEEN 500 AND 999")
	node.SQL("CREATE MATERIALIZED VIEW late AS SELECT max(n) FROM backfilled")
	awaitUnsealed(t, node, "ranged", 15)
	awaitUnsealed(t, node, "backfilled", 0)
	awaitUnsealed(t, node, "regular", 0)
	appendPadded(node, "regular", 5)
	appendPadded(node, "backfilled", 5)
	awaitUnsealed(t, node, "regular", 0)

	for _, stream := range []string{"viewed", "counted", "previewed"} {
		if _, files := stored(node, stream); files > 0 {
			t.Errorf("%s has %d bytes of column files", stream, files)
		}
	}
	for stream, unsealed := range map[string]int{"ranged": 14, "backfilled": 4} {
		if batches, _ := stored(node, stream); batches < unsealed*batchBytes {
			t.Errorf("%s has only %d bytes of batches", stream, batches)
		}
	}
	sameRows(t, node, "SELECT sum(n) FROM ranged", "SELECT * FROM ranged_sum")
	awaitUnsealed(t, node, "ranged", 0)
	sameRows(t, node, "SELECT sum(n) FROM ranged", "SELECT * FROM ranged_sum")

	node.SQL("ALTER STREAM viewed SET (seal_after = 0); ALTER STREAM counted SET (seal_after = 'never'); ALTER STREAM counted SET (seal_after = 'auto')")
	node.SQL("SELECT sum(n) FROM counted")
	awaitUnsealed(t, node, "viewed", 0)
	awaitUnsealed(t, node, "counted", 0)
	if definition := node.SQL("SHOW CREATE STREAM viewed"); !strings.Contains(fmt.Sprint(definition), "seal_after") {
		t.Errorf("the definition is %s", definition)
	}
}

// Followers, new replicas and restored nodes get the primary's files. With 'never', none of them could have built its own.
func TestFilesAreSealedOnce(t *testing.T) {
	t.Parallel()
	flags := []string{"--partitions", "1", "--pprof"}
	first := process.StartWithShortIntervals(t, flags...)
	second := process.StartWithShortIntervals(t, append(flags, "--name", "n2", "--join", first.Gossip)...)
	first.AwaitInSync(2)
	first.SQL("CREATE SEQUENCE ids; CREATE STREAM s (n BIGINT, pad TEXT, id BIGINT DEFAULT nextval('ids'))")
	appendPadded(first, "s (n, pad)", 20)
	const query = "SELECT sum(n), count(DISTINCT pad), max(id) FROM s"
	want := fmt.Sprint(first.SQL(query))
	awaitUnsealed(t, first, "s", 0)
	awaitUnsealed(t, second, "s", 0)
	first.SQL("ALTER STREAM s SET (seal_after = 'never')")

	third := process.StartWithShortIntervals(t, append(flags, "--name", "n3", "--join", first.Gossip)...)
	first.AwaitInSync(3)
	archive, restored := filepath.Join(t.TempDir(), "archive"), process.New(t, "--pprof")
	first.MustCommand("backup", archive)
	process.Output(t, first.Program, "restore", archive, "--data", restored.Dir)
	restored.Restart()
	_, size := stored(first, "s")
	for _, node := range []*process.Node{second, third, restored} {
		awaitUnsealed(t, node, "s", 0)
		if _, files := stored(node, "s"); files != size {
			t.Errorf("a node has %d bytes of files instead of %d", files, size)
		}
	}
	first.Stop()
	for _, node := range []*process.Node{third, restored} {
		process.Eventually(t, func() error {
			got, err := node.Try(query)
			if err == nil && fmt.Sprint(got) != want {
				t.Fatalf("the result is %v, want %s", got, want)
			}
			return err
		})
	}
}
