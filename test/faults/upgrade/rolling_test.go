//go:build upgrade

package upgrade

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/test/kit/process"
)

const (
	accounts = 20
	balance  = 1000 // of each account at the start
)

// TestRollingUpgrade replaces the nodes of the previous release one at a time, as the manual describes, while clients append, transfer and read.
func TestRollingUpgrade(t *testing.T) {
	nodes := newCluster(t, previousBinary(t), 3)
	for _, n := range nodes {
		n.Restart()
	}
	nodes[0].AwaitInSync(3)
	execute(t, nodes[0], featureSetup...)
	execute(t, nodes[0],
		"CREATE STREAM appended (id bigint, k text) WITH (key = 'id')",
		"CREATE MATERIALIZED VIEW per_key AS SELECT k, count(*) AS c, sum(id) AS ids FROM appended GROUP BY k",
		"CREATE TABLE accounts (id int PRIMARY KEY, balance bigint)",
		"CREATE TABLE transfers (id bigint PRIMARY KEY, source int, target int)",
		"CREATE MATERIALIZED VIEW total AS SELECT sum(balance) AS balance FROM accounts",
		fmt.Sprintf("INSERT INTO accounts SELECT i, %d FROM generate_series(1, %d) i", balance, accounts),
		"CREATE STREAM copied (id bigint, k text) WITH (connector = 'kafka', url = '"+nodes[0].Kafka+"', topic = 'appended')")
	execute(t, nodes[0], "CREATE TABLE words (id int PRIMARY KEY, word text, level double precision)",
		"CREATE MATERIALIZED VIEW short_levels AS SELECT level::real = 19.99 AS short, count(*) FROM words GROUP BY 1",
		"INSERT INTO words SELECT i, 'Zoë', "+wide+" FROM generate_series(1, 30) i")
	w := startWorkload(t, nodes)
	replace := func(n *process.Node, program string) {
		w.awaitProgress()
		n.Stop()
		n.Program = program
		n.Restart()
		n.AwaitInSync(3)
		w.awaitProgress()
	}

	// Until the last node is upgraded, any node can be rolled back.
	replace(nodes[0], process.Binary(t))
	checkMixed(t, nodes[0], nodes[1], "first")
	replace(nodes[0], previousBinary(t))
	replace(nodes[0], process.Binary(t))
	replace(nodes[1], process.Binary(t))
	checkMixed(t, nodes[1], nodes[2], "second")

	// A stopped node may return with the previous release, so it keeps the cluster version from rising.
	nodes[2].Stop()
	process.Eventually(t, func() error {
		if status, err := nodes[0].Describe(); !strings.Contains(fmt.Sprint(status.GetNotices()), `"n3" is unreachable`) {
			return fmt.Errorf("the status while the last old node is stopped: %v, %v", status, err)
		}
		return nil
	})
	nodes[2].Restart()
	nodes[2].AwaitInSync(3)

	replace(nodes[2], process.Binary(t))
	process.Eventually(t, func() error {
		if status, err := nodes[2].Describe(); status.GetClusterVersion() != catalog.CurrentVersion {
			return fmt.Errorf("the cluster version has not risen: %v, %v", status, err)
		}
		return nil
	})
	awaitUpgrade(t, nodes[2])
	expectReplaced(t, nodes[2], "short_levels")
	nodes[2].Await("SELECT * FROM short_levels", "[[t 30]]")
	execute(t, nodes[2], newFeatures...)
	w.awaitProgress()
	w.stopAndCheck()
	for _, view := range []string{"per_key", "first_new", "first_old", "second_new", "second_old"} {
		nodes[1].Await("SELECT k, c, ids FROM "+view+" ORDER BY k", w.wantPerKey())
	}

	// The previous release refuses the upgraded directory, and leaves it intact.
	nodes[2].Stop()
	out, err := command(t, previousBinary(t), "serve", "--data", nodes[2].Dir, "--name", "n3",
		"--listen", nodes[2].GRPC, "--gossip", nodes[2].Gossip, "--http", nodes[2].HTTP, "--pg", nodes[2].PG, "--kafka", nodes[2].Kafka).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "Nothing was changed") {
		t.Errorf("the previous release on an upgraded directory: %v\n%s", err, out)
	}
	nodes[2].Restart()
	nodes[2].Await("SELECT k, c, ids FROM per_key ORDER BY k", w.wantPerKey())
}

// checkMixed checks that a cluster of both releases rejects every new feature, and accepts the old ones through either release.
func checkMixed(t *testing.T, upgraded, old *process.Node, prefix string) {
	t.Helper()
	for _, statement := range newFeatures {
		if _, err := upgraded.Try(statement); !strings.Contains(fmt.Sprint(err), "until all nodes are upgraded") {
			t.Errorf("%s in a mixed cluster: %v", statement, err)
		}
	}
	checkNewCallsRefused(t, upgraded)
	for _, node := range upgraded.Show("SHOW NODES") {
		if v := node["version"]; v != version.Number && v != catalog.ReleaseName(catalog.PreviousVersion) {
			t.Errorf("SHOW NODES reports %v", node)
		}
	}
	if status := run(t, upgraded.Program, "cluster", "status", "--addr", upgraded.GRPC); !strings.Contains(status, "the upgrade is not finished") {
		t.Errorf("the status of a mixed cluster is\n%s", status)
	}
	const query = " AS SELECT k, count(*) AS c, sum(id) AS ids FROM appended GROUP BY k"
	execute(t, upgraded, "CREATE MATERIALIZED VIEW "+prefix+"_new"+query)
	execute(t, old, "CREATE MATERIALIZED VIEW "+prefix+"_old"+query)

	// The previous release chooses the meaning of a function by marks in the plans that it receives.
	const words = `SELECT regexp_substr(word, '\w|\w+') AS word, count(*) FROM words GROUP BY 1`
	execute(t, upgraded, "CREATE MATERIALIZED VIEW "+prefix+"_words AS "+words, "UPDATE words SET level = "+wide+" + 1", "UPDATE words SET level = "+wide)
	for _, n := range []*process.Node{upgraded, old} {
		n.Await(words, "[[Zoë 30]]")
		n.Await("SELECT * FROM "+prefix+"_words", "[[Zoë 30]]")
	}
}

// TestPreviousFeaturesInMixedCluster runs the previous release's scripts through an upgraded node. Results must be as if no node were upgraded.
func TestPreviousFeaturesInMixedCluster(t *testing.T) {
	nodes := newCluster(t, previousBinary(t), 3)
	nodes[2].Program = process.Binary(t)
	for _, n := range nodes {
		n.Restart()
	}
	nodes[0].AwaitInSync(3)
	expect := func(name string) {
		t.Helper()
		for _, n := range nodes[1:] {
			process.Eventually(t, func() error { return compare(transcript(t, n, script(t, previous, "queries.sql")), previous, name) })
		}
	}
	execute(t, nodes[2], script(t, previous, "setup.sql")...)
	expect("stored.txt")
	must(t, compare(transcript(t, nodes[2], script(t, previous, "changes.sql")), previous, "changes.txt"))
	expect("changed.txt")
}

// workload is the clients of TestRollingUpgrade. The counters are the operations that were acknowledged.
type workload struct {
	t                          *testing.T
	nodes                      []*process.Node
	stop                       func()
	appends, transfers, checks atomic.Int64
	committed                  []int64 // IDs of the acknowledged transfers
}

func startWorkload(t *testing.T, nodes []*process.Node) *workload {
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	w := &workload{t: t, nodes: nodes, stop: func() { cancel(); clients.Wait() }}
	producer, err := kgo.NewClient(kgo.SeedBrokers(nodes[0].Kafka, nodes[1].Kafka, nodes[2].Kafka), kgo.MetadataMinAge(100*time.Millisecond))
	must(t, err)
	t.Cleanup(producer.Close)
	t.Cleanup(w.stop)
	random := rand.New(rand.NewPCG(1, 1))
	for _, step := range []func(int64){
		func(int64) { w.appendBatch(producer) },
		func(i int64) { w.transfer(i, 1+random.IntN(accounts), 1+random.IntN(accounts)) },
		w.read,
	} {
		clients.Go(func() {
			pace := time.NewTicker(20 * time.Millisecond)
			defer pace.Stop()
			for i := int64(0); ctx.Err() == nil && !t.Failed(); i++ {
				step(i)
				<-pace.C
			}
		})
	}
	return w
}

// appendBatch appends the next IDs. The producer is idempotent and retries, so no append may fail.
func (w *workload) appendBatch(producer *kgo.Client) {
	ctx, cancel := context.WithTimeout(context.Background(), process.Timeout)
	defer cancel()
	records := make([]*kgo.Record, 50)
	for i := range records {
		id := w.appends.Load() + int64(i)
		records[i] = &kgo.Record{Topic: "appended", Key: fmt.Append(nil, id), Value: fmt.Appendf(nil, `{"id": %d, "k": "k%d"}`, id, id%7)}
	}
	if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
		w.t.Errorf("append: %v", err)
		return
	}
	w.appends.Add(int64(len(records)))
}

// transfer moves one unit between two accounts and records that, in one transaction. It fails while its node is stopped.
func (w *workload) transfer(id int64, source, target int) {
	_, err := w.nodes[id%3].Try(fmt.Sprintf(`BEGIN; UPDATE accounts SET balance = balance - 1 WHERE id = %d; UPDATE accounts SET balance = balance + 1 WHERE id = %d;
		INSERT INTO transfers VALUES (%d, %[1]d, %[2]d); COMMIT`, source, target, id))
	if err == nil {
		w.committed = append(w.committed, id)
		w.transfers.Add(1)
	}
	w.checkError("transfer", err)
}

// read checks, at one tick, that transactions are atomic and that the views agree with their inputs.
func (w *workload) read(i int64) {
	rows, err := w.nodes[i%3].Try(`SELECT (SELECT sum(balance) FROM accounts), (SELECT balance FROM total),
		(SELECT count(*) FROM appended) - (SELECT coalesce(sum(c), 0) FROM per_key)`)
	if err == nil {
		if want := fmt.Sprintf("[[%d %[1]d 0]]", accounts*balance); fmt.Sprint(rows) != want {
			w.t.Errorf("read through n%d: got %v, want %s", i%3+1, rows, want)
		}
		w.checks.Add(1)
	}
	w.checkError("read", err)
}

// checkError accepts the errors of a node that is restarting, and rejects those that nodes return if they misunderstand each other.
func (w *workload) checkError(operation string, err error) {
	if rejected := (*pgconn.PgError)(nil); errors.As(err, &rejected) && slices.Contains([]string{"0A", "22", "42", "XX"}, rejected.Code[:2]) {
		w.t.Errorf("%s: %v", operation, err)
	}
}

// awaitProgress waits until every client has completed more operations.
func (w *workload) awaitProgress() {
	w.t.Helper()
	appends, transfers, checks := w.appends.Load(), w.transfers.Load(), w.checks.Load()
	process.Eventually(w.t, func() error {
		if w.t.Failed() {
			w.t.FailNow()
		}
		if w.appends.Load() < appends+1000 || w.transfers.Load() < transfers+15 || w.checks.Load() < checks+15 {
			return errors.New("the clients make no progress")
		}
		return nil
	})
}

// stopAndCheck stops the clients, and checks that every acknowledged operation took effect exactly once.
func (w *workload) stopAndCheck() {
	w.stop()
	t, n := w.t, w.nodes[0]
	t.Logf("%d records, %d transfers, %d checked reads", w.appends.Load(), w.transfers.Load(), w.checks.Load())
	awaitIDs(t, n, "appended", int(w.appends.Load()))
	awaitIDs(t, n, "copied", int(w.appends.Load()))
	stored, balances := map[string]bool{}, map[string]int{}
	for _, row := range n.SQL("SELECT id, source, target FROM transfers") {
		stored[row[0]] = true
		balances[row[1]]--
		balances[row[2]]++
	}
	for _, id := range w.committed {
		if !stored[fmt.Sprint(id)] {
			t.Errorf("the acknowledged transfer %d is lost", id)
		}
	}
	for _, row := range n.SQL("SELECT id, balance FROM accounts") {
		if want := fmt.Sprint(balance + balances[row[0]]); row[1] != want {
			t.Errorf("account %s has %s, but its transfers give %s", row[0], row[1], want)
		}
	}
}

// wantPerKey computes the rows of the view per_key from the acknowledged IDs.
func (w *workload) wantPerKey() string {
	var counts, sums [7]int64
	for id := range w.appends.Load() {
		counts[id%7]++
		sums[id%7] += id
	}
	var rows [][]any
	for k := range counts {
		rows = append(rows, []any{fmt.Sprint("k", k), counts[k], sums[k]})
	}
	return fmt.Sprint(rows)
}
