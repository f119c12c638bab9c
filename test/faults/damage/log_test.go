package damage_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

// A test stream has logBatches batches of logBatchRecords records.
const logBatches, logBatchRecords = 4, 300

// logCluster starts nodes with one partition.
func logCluster(t *testing.T, count int) []*process.Node {
	nodes := []*process.Node{process.Start(t, "--partitions", "1")}
	for i := 2; i <= count; i++ {
		nodes = append(nodes, process.Start(t, "--name", fmt.Sprint("n", i), "--join", nodes[0].Gossip))
	}
	nodes[0].AwaitInSync(count)
	return nodes
}

// logText returns the text of a record. It does not compress, so its batch is stored in a value file, which the node cannot repair by itself.
func logText(object string, n int) []byte {
	r, text := rand.New(rand.NewPCG(uint64(object[0]), uint64(n))), make([]byte, 400)
	for i := range text {
		text[i] = 'a' + byte(r.IntN(26))
	}
	return text
}

func createLog(n *process.Node, stream string) {
	n.SQL("CREATE STREAM %s (n BIGINT, body TEXT) WITH (seal_after = 'never')", stream)
	fillLog(n, stream)
}

func fillLog(n *process.Node, object string) {
	for batch := range logBatches {
		var rows []string
		for i := batch * logBatchRecords; len(rows) < logBatchRecords; i++ {
			rows = append(rows, fmt.Sprintf("(%d, '%s')", i, logText(object, i)))
		}
		n.SQL("INSERT INTO %s VALUES %s", object, strings.Join(rows, ","))
	}
}

// flipLogBatch flips a bit in a batch. A second call restores it.
func flipLogBatch(t *testing.T, n *process.Node, object string, batch int) {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(n.Dir, "log", "*.values"))
	for _, name := range names {
		data, _ := os.ReadFile(name)
		if at := bytes.Index(data, logText(object, batch*logBatchRecords+7)[100:116]); at > 0 {
			f, err := os.OpenFile(name, os.O_WRONLY, 0)
			if err == nil {
				defer f.Close()
				_, err = f.WriteAt([]byte{data[at-1] ^ 1}, int64(at-1))
			}
			if err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatalf("batch %d of %s is not in %v", batch, object, names)
}

// restartLogCluster empties the caches of the nodes.
func restartLogCluster(nodes []*process.Node) {
	for _, n := range nodes {
		n.Kill()
	}
	for _, n := range nodes {
		n.Launch()
	}
	for _, n := range nodes {
		n.AwaitReady()
	}
}

func awaitLogResult(t *testing.T, n *process.Node, query, want string) {
	t.Helper()
	process.Eventually(t, func() error {
		if rows, err := n.Try(query); err != nil || fmt.Sprint(rows) != want {
			return fmt.Errorf("%s returns %v, %v; want %s", query, rows, err, want)
		}
		return nil
	})
}

// expectLogError fails if a query succeeds, and waits for an error that contains a text.
func expectLogError(t *testing.T, n *process.Node, query, want string) {
	t.Helper()
	process.Eventually(t, func() error {
		rows, err := n.Try(query)
		if err == nil {
			t.Fatalf("%s returns %v", query, rows)
		}
		if strings.Contains(err.Error(), want) {
			return nil
		}
		return err
	})
}

func awaitLogProblem(t *testing.T, n *process.Node, present bool) {
	t.Helper()
	process.Eventually(t, func() error {
		if rows, err := n.Try("SHOW PROBLEMS"); err != nil || strings.Contains(fmt.Sprint(rows), "data_damaged") != present {
			return fmt.Errorf("the problems are %v, %v", rows, err)
		}
		return nil
	})
}

// salvageLogs returns the ranges that cluster salvage gives up.
func salvageLogs(t *testing.T, n *process.Node) string {
	t.Helper()
	var result struct {
		Lost []struct {
			Object string
			First  int `json:"first_offset"`
			Last   int `json:"last_offset"`
		}
	}
	out, _ := n.MustCommand("cluster", "salvage", "--unsafe", "--json")
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(result.Lost)
}

const (
	scanLog       = "SELECT count(body), sum(n) FROM s"
	wholeLog      = "[[1200 719400]]"
	withoutSecond = "[[900 584550]]"
	secondDamaged = `"s", partition 0: offsets 300 to 599 are damaged on node n`
)

func TestDifferentBadBatchOnEachReplica(t *testing.T) {
	nodes := logCluster(t, 3)
	createLog(nodes[0], "s")
	nodes[0].AwaitInSync(3)
	for i, n := range nodes {
		flipLogBatch(t, n, "s", i)
	}
	restartLogCluster(nodes)
	awaitLogResult(t, nodes[0], scanLog, wholeLog)
	nodes[0].AwaitInSync(3)
	nodes[0].MustCommand("cluster", "scrub")
	for i, n := range nodes {
		if want := fmt.Sprintf("from=%d to=%d state=repaired", i*logBatchRecords, (i+1)*logBatchRecords); !strings.Contains(n.Log(), want) {
			t.Errorf("node %d has not logged %q", i+1, want)
		}
	}
}

func TestBadBatchOnSingleNode(t *testing.T) {
	n := logCluster(t, 1)[0]
	createLog(n, "s")
	createLog(n, "other")
	n.SQL("CREATE TABLE t (k BIGINT PRIMARY KEY)")
	n.SQL("CREATE MATERIALIZED VIEW unrelated AS SELECT count(*) FROM other")
	n.Stop()
	flipLogBatch(t, n, "s", 1)
	n.Restart()
	expectLogError(t, n, scanLog, secondDamaged)
	awaitLogProblem(t, n, true)
	awaitLogResult(t, n, "SELECT count(body) FROM s WHERE _offset >= 600", "[[600]]")
	awaitLogResult(t, n, "SELECT count(body) FROM s WHERE _offset < 300", "[[300]]")

	// A view that needs the batch waits, and delays nothing else.
	_, _ = n.Try("SET statement_timeout = '2s'; CREATE MATERIALIZED VIEW waiting AS " + scanLog)
	expectLogError(t, n, "SET statement_timeout = '3s'; SELECT * FROM waiting", secondDamaged)
	n.SQL("INSERT INTO other VALUES (0, '')")
	n.SQL("INSERT INTO t VALUES (1)")
	awaitLogResult(t, n, "SELECT * FROM unrelated, t", "[[1201 1]]")

	if lost := salvageLogs(t, n); lost != "[{s 300 599}]" {
		t.Fatalf("salvage gives up %s", lost)
	}
	awaitLogProblem(t, n, false)
	awaitLogResult(t, n, "SELECT * FROM waiting", withoutSecond)
	n.Restart()
	awaitLogResult(t, n, scanLog+" WHERE n = _offset", withoutSecond)
	awaitLogResult(t, n, "SELECT count(*) FROM s", "[[900]]")

	consumer := process.Kafka(t, kgo.SeedBrokers(n.Kafka), kgo.ConsumeTopics("s"))
	ctx, cancel := context.WithTimeout(t.Context(), process.Timeout)
	defer cancel()
	for count := 0; count < 900; {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		for _, r := range fetches.Records() {
			if count++; !bytes.Contains(r.Value, logText("s", int(r.Offset))) {
				t.Fatalf("offset %d has %q", r.Offset, r.Value)
			}
		}
	}
}

func TestBadBatchClearsWithoutSalvage(t *testing.T) {
	n := logCluster(t, 1)[0]
	streams := []string{"s", "dropped", "truncated"}
	for _, name := range streams {
		createLog(n, name)
		flipLogBatch(t, n, name, 1)
	}
	n.Restart()
	for _, name := range streams {
		expectLogError(t, n, "SELECT max(body) FROM "+name, "offsets 300 to 599 are damaged")
	}
	awaitLogProblem(t, n, true)
	flipLogBatch(t, n, "s", 1)
	n.SQL("DROP STREAM dropped")
	n.SQL("TRUNCATE truncated")
	awaitLogProblem(t, n, false)
	awaitLogResult(t, n, scanLog, wholeLog)
}

// TestBadBatchOfTable damages a batch from which the rows of a table have to be computed again.
func TestBadBatchOfTable(t *testing.T) {
	n := logCluster(t, 1)[0]
	n.SQL("CREATE TABLE s (n BIGINT PRIMARY KEY, body TEXT)")
	fillLog(n, "s")
	n.Kill()
	flipLogBatch(t, n, "s", 1)
	if err := os.RemoveAll(filepath.Join(n.Dir, "state")); err != nil {
		t.Fatal(err)
	}
	n.Restart()
	expectLogError(t, n, "SET statement_timeout = '3s'; "+scanLog, secondDamaged)
	if lost := salvageLogs(t, n); lost != "[{s 300 599}]" {
		t.Fatalf("salvage gives up %s", lost)
	}
	awaitLogResult(t, n, scanLog, withoutSecond)
}

func TestSalvageWaitsForEveryReplica(t *testing.T) {
	nodes := logCluster(t, 3)
	createLog(nodes[0], "s")
	nodes[0].AwaitInSync(3)
	nodes[2].Kill()
	for _, n := range nodes {
		flipLogBatch(t, n, "s", 1)
	}
	flipLogBatch(t, nodes[0], "s", 2)
	flipLogBatch(t, nodes[1], "s", 2)
	restartLogCluster(nodes[:2])
	expectLogError(t, nodes[0], scanLog, "node n3 may have a good copy")
	if out, messages, err := nodes[0].Command("cluster", "salvage", "--unsafe"); err == nil || !strings.Contains(messages, "n3") {
		t.Fatalf("salvage without n3: %v\n%s%s", err, out, messages)
	}
	nodes[2].Restart()
	nodes[0].AwaitInSync(3)
	if lost := salvageLogs(t, nodes[0]); lost != "[{s 300 599}]" {
		t.Fatalf("salvage gives up %s", lost)
	}
	awaitLogResult(t, nodes[0], scanLog, withoutSecond)
	awaitLogProblem(t, nodes[0], false)
}

func TestDrainKeepsTheOnlyGoodBatch(t *testing.T) {
	nodes := logCluster(t, 2)
	createLog(nodes[0], "s")
	nodes[0].AwaitInSync(2)
	restartLogCluster(nodes)
	nodes[0].AwaitInSync(2)
	nodes[0].MustCommand("cluster", "scrub") // no other one is due during the test
	flipLogBatch(t, nodes[0], "s", 1)
	nodes[0].MustCommand("cluster", "drain", "n2")
	nodes[1].Kill()
	nodes[0].Restart()
	awaitLogResult(t, nodes[0], scanLog, wholeLog)
}

// TestBadColumnFileOnSingleNode damages the directory of the second of three files, which has the only copy of its records.
func TestBadColumnFileOnSingleNode(t *testing.T) {
	n := process.Start(t, "--partitions", "1")
	n.SQL("CREATE STREAM s (n BIGINT, body TEXT)")
	const records = 40000
	for from := 0; from < records; from += 2000 {
		n.SQL("INSERT INTO s SELECT i, md5(i::text) FROM generate_series(%d, %d) AS g (i)", from, from+1999)
	}
	process.Eventually(t, func() error {
		if plan := fmt.Sprint(n.SQL("EXPLAIN ANALYZE " + scanLog)); !strings.Contains(plan, "3 read") {
			return fmt.Errorf("the stream is not sealed: %s", plan)
		}
		return nil
	})
	n.Stop()
	names, _ := filepath.Glob(filepath.Join(n.Dir, "log", "*.values"))
	for _, name := range names {
		data, _ := os.ReadFile(name)
		if parts := bytes.SplitAfter(data, []byte("\x07_offset")); len(parts) > 2 {
			parts[1][len(parts[1])-1] ^= 1
			if err := os.WriteFile(name, data, 0o600); err != nil {
				t.Fatal(err)
			}
			break
		}
	}
	n.Restart()
	expectLogError(t, n, scanLog, "are damaged on node n1")
	var first, last int
	if _, err := fmt.Sscanf(salvageLogs(t, n), "[{s %d %d}]", &first, &last); err != nil || last-first > records/2 {
		t.Fatalf("salvage gives up the offsets from %d to %d: %v", first, last, err)
	}
	lost := last - first + 1
	awaitLogResult(t, n, scanLog, fmt.Sprintf("[[%d %d]]", records-lost, records*(records-1)/2-lost*(first+last)/2))
	awaitLogProblem(t, n, false)
}
