package upgrade

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// clusterArchive names the data directory of node i in the fixture of a three-node cluster.
func clusterArchive(i int) string { return fmt.Sprintf("cluster-n%d.tar.gz", i+1) }

// TestStoppedNode opens the data directory of a single node that was stopped with SIGTERM.
func TestStoppedNode(t *testing.T) {
	for _, release := range releases {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			n := process.New(t)
			unpack(t, fixture(release, "node.tar.gz"), n.Dir)
			n.Restart()
			checkContents(t, release, n)
		})
	}
}

// TestSealedNode seals the records of the last release without column files, with a build whose column files are small enough for the fixture.
func TestSealedNode(t *testing.T) {
	t.Parallel()
	n, release := process.New(t), "20086f11"
	n.Program = process.FaultyBinary(t)
	unpack(t, fixture(release, "node.tar.gz"), n.Dir)
	n.Restart()
	process.Eventually(t, func() error {
		if plan := transcript(t, n, []string{"EXPLAIN ANALYZE SELECT sum(id) FROM pulses"}); !strings.Contains(plan, "column files: 1 read") {
			return fmt.Errorf("the stream is not sealed: %s", plan)
		}
		return nil
	})
	checkContents(t, release, n)
}

// TestGrownNode grows a cluster that an earlier release created. Its objects have no width, and must keep the original count.
func TestGrownNode(t *testing.T) {
	for _, release := range sampledReleases {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			n := process.New(t)
			unpack(t, fixture(release, "node.tar.gz"), n.Dir)
			n.Restart()
			run(t, n.Program, "cluster", "grow", "--addr", n.GRPC, "--partitions", "24")
			checkContents(t, release, n)
		})
	}
}

// TestDumpedNode dumps the objects of an earlier release. Their plan must be empty, although they were planned differently.
func TestDumpedNode(t *testing.T) {
	for _, release := range sampledReleases {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			n, dir := process.New(t), t.TempDir()
			unpack(t, fixture(release, "node.tar.gz"), n.Dir)
			n.Restart()
			run(t, n.Program, "dump", dir, "--data", n.Dir)
			run(t, n.Program, "plan", dir, "--check", "--data", n.Dir)
		})
	}
}

// TestKilledCluster opens the data directories of three nodes that were killed at once.
func TestKilledCluster(t *testing.T) {
	for _, release := range releases {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			nodes := newCluster(t, process.Binary(t), 3)
			for i, n := range nodes {
				unpack(t, fixture(release, clusterArchive(i)), n.Dir)
			}
			startAll(nodes)
			checkContents(t, release, nodes...)
		})
	}
}

func TestBackup(t *testing.T) {
	for _, release := range releases[1:] { // the first release had no backups
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			n, backup := process.New(t), t.TempDir()
			unpack(t, fixture(release, "backup.tar.gz"), backup)
			run(t, n.Program, "backup", "verify", backup)
			run(t, n.Program, "restore", backup, "--data", n.Dir)
			n.Restart()
			checkContents(t, release, n)
		})
	}
}

// checkContents compares a cluster with what the release's own binary returned: as it was stored, after more changes, and after a crash.
func checkContents(t *testing.T, release string, nodes ...*process.Node) {
	t.Helper()
	first, last := nodes[0], nodes[len(nodes)-1]
	queries := script(t, release, "queries.sql")
	// Alerts change state asynchronously, and a new session may read an earlier tick.
	expect := func(name string) {
		t.Helper()
		process.Eventually(t, func() error { return compare(transcript(t, last, queries), release, name) })
	}
	expect("stored.txt")
	awaitUpgrade(t, last)
	if release != releases[0] {
		checkKafka(t, first)
	}
	must(t, compare(transcript(t, first, script(t, release, "changes.sql")), release, "changes.txt"))
	expect("changed.txt")

	// The cluster version has risen, so new features are available.
	execute(t, first, slices.Concat(featureSetup, newFeatures)...)
	execute(t, first, "CREATE QUEUE stored_jobs ON events WITH (lock_timeout = '1 hour')")
	receipt := receiveJob(t, first, "stored_jobs")
	for _, n := range nodes {
		n.Kill()
	}
	startAll(nodes)
	expect("changed.txt")
	execute(t, last, "ACKNOWLEDGE '"+receipt+"'")
	for _, n := range nodes {
		if log := n.Log(); strings.Contains(log, "level=ERROR") {
			t.Errorf("a node logged an error:\n%s", log)
		}
	}
}

// receiveJob returns the receipt of a queue's next job.
func receiveJob(t *testing.T, n *process.Node, queue string) string {
	conn, err := connect(t.Context(), n)
	must(t, err)
	defer conn.Close(t.Context())
	result := conn.ExecParams(t.Context(), "RECEIVE FROM "+queue+" WAIT '1 minute'", nil, nil, nil, nil).Read()
	if len(result.Rows) != 1 {
		t.Fatalf("queue %s delivered no job: %v", queue, result.Err)
	}
	return string(result.Rows[0][len(result.Rows[0])-1])
}
