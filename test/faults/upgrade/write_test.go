//go:build upgrade

package upgrade

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"flag"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

var release = flag.String("release", "", "the release whose fixtures to write")

// TestWriteFixtures writes a release's archives and expected results with that release's binary:
//
//	MILLRACE_BINARY=/path/to/release go test -tags upgrade ./test/faults/upgrade -run TestWriteFixtures -release NAME
func TestWriteFixtures(t *testing.T) {
	if *release == "" || os.Getenv("MILLRACE_BINARY") == "" {
		t.Fatal("set -release and MILLRACE_BINARY")
	}
	t.Run("node", writeNode)
	t.Run("cluster", writeCluster)
	if *release != releases[0] {
		t.Run("connectors", writeConnectors)
		t.Run("agent", writeAgent)
		t.Run("behavior", writeBehavior)
	}
	if programs[*release] != nil {
		t.Run("programs", writePrograms)
	}
}

// load starts a cluster and runs the setup script.
func load(t *testing.T, size int) []*process.Node {
	nodes := newCluster(t, process.Binary(t), size)
	for _, n := range nodes {
		if *release == releases[0] {
			n.Kafka = ""
		}
		n.Restart()
	}
	nodes[0].AwaitInSync(size)
	execute(t, nodes[0], script(t, *release, "setup.sql")...)
	if *release != releases[0] {
		writeKafka(t, nodes[0])
	}
	return nodes
}

// stableResults returns the results of the queries once they have stopped changing.
func stableResults(t *testing.T, n *process.Node) string {
	for before := ""; ; time.Sleep(2 * time.Second) {
		now := transcript(t, n, script(t, *release, "queries.sql"))
		if now == before {
			return now
		}
		before = now
	}
}

func writeNode(t *testing.T) {
	save := func(name, text string) { must(t, os.WriteFile(fixture(*release, name), []byte(text), 0o644)) }
	n := load(t, 1)[0]
	save("stored.txt", stableResults(t, n))
	if *release != releases[0] {
		backup := filepath.Join(t.TempDir(), "backup")
		run(t, n.Program, "backup", backup, "--addr", n.GRPC)
		pack(t, backup, fixture(*release, "backup.tar.gz"))
	}
	n.Stop()
	// The second start replays the write-ahead logs into tables, so that the fixture has both.
	n.Restart()
	must(t, compare(stableResults(t, n), *release, "stored.txt"))
	n.Stop()
	pack(t, n.Dir, fixture(*release, "node.tar.gz"))

	n.Restart()
	save("changes.txt", transcript(t, n, script(t, *release, "changes.sql")))
	save("changed.txt", stableResults(t, n))
}

func writeCluster(t *testing.T) {
	nodes := load(t, 3)
	must(t, compare(stableResults(t, nodes[2]), *release, "stored.txt"))
	for _, n := range nodes {
		n.Kill()
	}
	for i, n := range nodes {
		pack(t, n.Dir, fixture(*release, clusterArchive(i)))
	}
}

// writeConnectors writes the fixture of TestConnectorPositions.
func writeConnectors(t *testing.T) {
	n := process.Start(t, "--partitions", "2")
	n.SQL("CREATE STREAM origin (id bigint, v text)")
	n.SQL("CREATE STREAM written (id bigint, v text)")
	n.SQL("INSERT INTO origin SELECT i, 'old' FROM generate_series(1, 100) i")
	n.SQL("CREATE CONNECTION self WITH (type = 'kafka', url = '%s')", n.Kafka)
	n.SQL("CREATE STREAM copied (id bigint, v text) WITH (connection = self, topic = 'origin')")
	n.SQL("CREATE SINK writer FROM origin WITH (connection = self, topic = 'written')")
	n.SQL("CREATE STREAM paused (id bigint, v text) WITH (connection = self, topic = 'origin', start = 'latest')")
	n.SQL("ALTER STREAM paused PAUSE")
	n.SQL("ALTER STREAM paused RESUME WITH (start = 'earliest')")
	awaitIDs(t, n, "paused", 100)
	n.SQL("ALTER STREAM paused PAUSE")
	n.SQL("INSERT INTO origin SELECT i, 'old' FROM generate_series(101, 110) i")
	awaitIDs(t, n, "copied", 110)
	awaitIDs(t, n, "written", 110)
	n.SQL("ALTER STREAM copied PAUSE")
	n.SQL("ALTER SINK writer PAUSE")
	n.Stop()
	pack(t, n.Dir, fixture(*release, "connectors.tar.gz"))
}

// writeBehavior writes the fixture of behavior_test.go, whose objects a later release would create differently.
func writeBehavior(t *testing.T) {
	n := process.Start(t, "--partitions", "1")
	n.SQL("CREATE TABLE t (id BIGINT PRIMARY KEY); CREATE STREAM csv (id BIGINT) WITH (format = 'csv'); CREATE STREAM ex (day DATE, at TIMESTAMP, extra JSONB)")
	post(t, n, "/_bulk", weeklyIndex)
	switch *release {
	case "bf9dab99":
		n.SQL(`CREATE TYPE geometry AS ENUM ('round', 'square'); CREATE TABLE g (shape geometry); INSERT INTO g VALUES ('round');
			CREATE VIEW round AS SELECT * FROM g WHERE shape = 'round'::geometry`)
	case "20086f11":
		execute(t, n, "CREATE ROLE analyst", "CREATE ROLE other", "CREATE TABLE pay (id INT PRIMARY KEY, name VARCHAR(9), salary INT)", "INSERT INTO pay VALUES (1, 'ann', 9)",
			"CREATE VIEW staff AS SELECT id, md5(name) AS name FROM pay", "GRANT SELECT ON pay, staff TO analyst", "GRANT CREATE ON SCHEMA public TO analyst",
			"SET ROLE analyst", "CREATE MATERIALIZED VIEW salaries AS SELECT salary FROM staff JOIN pay USING (id)", "CREATE FUNCTION md5(t VARCHAR) RETURNS TEXT RETURN t",
			"CREATE TABLE cards (id INT PRIMARY KEY)", "CREATE VIEW history AS WITH c AS CHANGELOG FROM cards SELECT * FROM c",
			"RESET ROLE", "REVOKE SELECT ON pay FROM analyst", "ALTER TABLE cards OWNER TO other",
			"CREATE FUNCTION id_of(d JSONB) RETURNS JSONB LANGUAGE javascript AS 'return d.id'", "CREATE TABLE docs (id INT, doc JSONB)",
			"CREATE MATERIALIZED VIEW converted AS SELECT id_of(doc), ST_X(ST_GeomFromGeoJSON(doc -> 'g')), sum(id) FROM docs GROUP BY 1, 2",
			`INSERT INTO docs VALUES (1, '{"id":1234567890123456789,"g":`+highPoint+`}')`, "SELECT * FROM converted", "CREATE STREAM feed (g GEOMETRY)",
			"CREATE STREAM truncated (n INT)", "CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM truncated", "INSERT INTO truncated VALUES (5)",
			"SELECT * FROM total", "TRUNCATE truncated")
		post(t, n, "/ingest/feed", `{"g":`+highPoint+`}`)
	}
	n.Stop()
	pack(t, n.Dir, fixture(*release, "behavior.tar.gz"))
}

// writeAgent writes the fixture of TestAgentPositions.
func writeAgent(t *testing.T) {
	n, home := process.Start(t, "--partitions", "2"), t.TempDir()
	appendLines(t, home, 1, 200)
	stop := startAgent(t, n, home)
	awaitLines(t, n, 200)
	n.Stop()
	// These lines stay in the agent's buffer, because the node is stopped.
	appendLines(t, home, 201, 250)
	time.Sleep(5 * time.Second)
	stop()
	pack(t, home, fixture(*release, "agent.tar.gz"))
	pack(t, n.Dir, fixture(*release, "agent-node.tar.gz"))
}

// pack writes the contents of a directory to a compressed archive.
func pack(t *testing.T, dir, archive string) {
	t.Helper()
	f, err := os.Create(archive)
	must(t, err)
	zipped, err := gzip.NewWriterLevel(f, gzip.BestCompression)
	must(t, err)
	files := tar.NewWriter(zipped)
	must(t, errors.Join(files.AddFS(os.DirFS(dir)), files.Close(), zipped.Close(), f.Close()))
}

// writeKafka stores what only Kafka clients can: committed and aborted transactions of compressed batches, a group's offset, and a registered schema.
func writeKafka(t *testing.T, n *process.Node) {
	execute(t, n, "CREATE STREAM visits (page text) WITH (partitions = 1)")
	produce(t, n, kgo.TryCommit, "a", "b")
	if got := consume(t, n, 2); !slices.Equal(got, []string{"a", "b"}) {
		t.Fatalf("consumed %q", got)
	}
	produce(t, n, kgo.TryAbort, "aborted")
	produce(t, n, kgo.TryCommit, "c")
	registry(t, n, http.MethodPost, "/subjects/visits-value/versions", registrySchema)
}

const registrySchema = `{"schema":"{\"type\":\"record\",\"name\":\"Visit\",\"fields\":[{\"name\":\"page\",\"type\":\"string\"}]}"}`

func writePrograms(t *testing.T) {
	n := process.Start(t, "--partitions", "2")
	execute(t, n, programs[*release]...)
	n.Stop()
	pack(t, n.Dir, fixture(*release, "programs.tar.gz"))
}
