package viewstate

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/process"
)

var (
	verifyOften = []string{"--verify-cpu", "100", "--verify-interval", "200ms"}
	verifyNever = []string{"--verify-cpu", "0"}
)

// alter stops a node, and changes its view state with valid checksums. It replaces the value "right" with "wrong", and deletes the entries
// that contain "lost_row". It then starts the node with further arguments. The built-in alert stores the texts of problems, so those must contain
// neither word.
func alter(t *testing.T, n *process.Node, args ...string) {
	t.Helper()
	n.Stop()
	options := storage.DefaultOptions()
	options.Logger = slog.New(slog.DiscardHandler)
	store, err := storage.OpenState(filepath.Join(n.Dir, "state"), options)
	if err != nil {
		t.Fatal(err)
	}
	lo, _ := storage.StateViewRange(0)
	_, hi := storage.StateViewRange(1<<64 - 1)
	it, err := store.Iter(lo, hi)
	if err != nil {
		t.Fatal(err)
	}
	b, changed := store.NewBatch(), 0
	for ok := it.First(); ok; ok = it.Next() {
		switch _, _, space, _, _ := storage.ParseStateKey(it.Key()); {
		case space != storage.SpaceState && space != storage.SpaceRows:
			continue
		case bytes.Contains(it.Key(), []byte("lost_row")) || bytes.Contains(it.Value(), []byte("lost_row")):
			b.Delete(it.Key())
		case bytes.Contains(it.Value(), []byte("right")):
			b.Set(it.Key(), bytes.ReplaceAll(it.Value(), []byte("right"), []byte("wrong")))
		default:
			continue
		}
		changed++
	}
	err = errors.Join(it.Close(), store.Commit(b, false))
	b.Close()
	if err := errors.Join(err, store.Close()); err != nil || changed == 0 {
		t.Fatalf("%d entries were altered: %v", changed, err)
	}
	restartWith(n, args...)
}

func restartWith(n *process.Node, args ...string) {
	n.Args = append(n.Args, args...)
	n.Restart()
}

// awaitProblem waits for a critical problem of a view, and returns its advice.
func awaitProblem(t *testing.T, n *process.Node, name, view string) (advice string) {
	t.Helper()
	process.Eventually(t, func() error {
		problems := n.Show("SHOW PROBLEMS")
		for _, p := range problems {
			if p["problem"] == name && p["object"] == view && p["severity"] == "critical" {
				advice = p["advice"]
				return nil
			}
		}
		return fmt.Errorf("%s has no problem %s: %v", view, name, problems)
	})
	return advice
}

// follow runs the statement of an advice.
func follow(t *testing.T, n *process.Node, advice, want string) {
	t.Helper()
	statement, ok := strings.CutPrefix(advice, "run ")
	if !ok || !strings.Contains(statement, want) {
		t.Fatalf("the advice is %q, want a statement with %s", advice, want)
	}
	n.SQL("%s", statement)
}

// awaitVerified waits until all views have been verified, and none has a problem.
func awaitVerified(t *testing.T, n *process.Node) {
	t.Helper()
	process.Eventually(t, func() error {
		for _, v := range n.Show("SHOW VIEWS") {
			if v["verification"] != "ok" || v["verified_at"] == process.Null {
				return fmt.Errorf("SHOW VIEWS has %v", v)
			}
		}
		if problems := fmt.Sprint(n.Show("SHOW PROBLEMS")); strings.Contains(problems, "_differs") {
			return errors.New(problems)
		}
		return nil
	})
}

const (
	createTags = `CREATE STREAM s (k TEXT, tag TEXT); CREATE MATERIALIZED VIEW v AS SELECT k, max(tag) AS tag, count(*) AS n FROM s GROUP BY k;
		INSERT INTO s VALUES ('secret', 'right'), ('lost_row', 'x'), ('other', 'y')`
	allTags   = "SELECT * FROM v ORDER BY k"
	rightTags = "[[lost_row x 1] [other y 1] [secret right 1]]"
)

func TestProblemOfAlteredRowsLastsUntilTheRepairIsVerified(t *testing.T) {
	t.Parallel()
	n := process.Start(t, verifyNever...)
	n.SQL(createTags)
	n.Await(allTags, rightTags)
	alter(t, n)
	if found := n.Show("VERIFY VIEW v")[0]; found["missing"] != "1" || found["different"] != "1" {
		t.Fatalf("VERIFY VIEW reports %v", found)
	}
	advice := awaitProblem(t, n, "view_differs", "v")
	n.SQL("CREATE ROLE watcher; GRANT pg_monitor TO watcher")
	if seen := fmt.Sprint(n.SQL("SET ROLE watcher; SHOW PROBLEMS")); !strings.Contains(seen, "view_differs") || strings.Contains(seen, "secret") {
		t.Errorf("a role without SELECT sees %s", seen)
	}

	n.Kill()
	n.Restart()
	if stored := awaitProblem(t, n, "view_differs", "v"); strings.Contains(stored, "secret") {
		t.Errorf("a key was stored: %s", stored)
	}
	n.SQL("VERIFY VIEW v WHERE k = 'other'")
	follow(t, n, advice, "RECOMPUTE WHERE k = 'lost_row' OR k = 'secret'")
	n.Expect(allTags, rightTags)
	if got := n.Metric("millrace_views_differing"); got != 1 {
		t.Errorf("%v views differ before the repair is verified", got)
	}
	n.SQL("VERIFY VIEW v")
	awaitVerified(t, n)
}

// Each view has more rows than one check compares, and another type of key.
func TestSamplesFindMissingRows(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	n := process.Start(t, append([]string{"--partitions", "2"}, verifyNever...)...)
	n.SQL("CREATE STREAM s (id BIGINT, name TEXT, tag TEXT, at TIMESTAMPTZ)")
	n.SQL(`INSERT INTO s SELECT g, g::text, CASE g WHEN 101000 THEN 'lost_row' ELSE 'x' END, TIMESTAMPTZ '2026-01-01' + g * INTERVAL '1 minute' FROM generate_series(1, 101000) g`)
	keys := map[string]string{"by_id": "id", "by_name": "name", "by_time": "date_trunc('minute', at)"}
	for view, key := range keys {
		n.SQL("CREATE MATERIALIZED VIEW %s AS SELECT %s AS k, max(tag) AS tag FROM s GROUP BY 1", view, key)
		n.Await("SELECT count(*) FROM "+view, "[[101000]]")
	}
	alter(t, n, verifyOften...)
	for view := range keys {
		follow(t, n, awaitProblem(t, n, "view_differs", view), "RECOMPUTE WHERE k = ")
		n.Expect("SELECT count(*) FROM "+view+" WHERE tag = 'lost_row'", "[[1]]")
	}
	awaitVerified(t, n)
}

func TestViewsThatCannotBeVerifiedSaySo(t *testing.T) {
	t.Parallel()
	n := process.Start(t, append([]string{"--partitions", "1"}, verifyOften...)...)
	n.MustCommand("cluster", "archive", t.TempDir())
	n.SQL(`CREATE STREAM gone (k TEXT); CREATE STREAM old (k TEXT) WITH (local_retention = '0', seal_after = 'never');
		CREATE MATERIALIZED VIEW blind AS SELECT k, max(k) AS last FROM gone GROUP BY k`)
	n.SQL("INSERT INTO gone VALUES ('a'); INSERT INTO old SELECT md5(g::text) || md5(g || 'x') FROM generate_series(1, 60000) g")
	n.Await("SELECT count(*) FROM blind", "[[1]]")
	n.SQL("TRUNCATE gone")
	await(t, n, "SHOW VIEWS", `not verified: records of "gone" have been`)
	process.Eventually(t, func() error {
		for _, s := range n.Show("SHOW STREAMS") {
			if s["name"] == "old" && s["local_bytes"] == s["bytes"] {
				return fmt.Errorf("nothing is evicted: %v", s)
			}
		}
		return nil
	})
	n.SQL("CREATE MATERIALIZED VIEW cold AS SELECT max(k) AS last FROM old")
	await(t, n, "SHOW VIEWS", "not verified: its input is in the archive")
	if found := n.Show("VERIFY VIEW cold")[0]; found["rows"] != "1" || found["unchecked"] != "0" {
		t.Errorf("VERIFY VIEW reports %v", found)
	}
}

func TestChecksStayWithinTheirBudget(t *testing.T) {
	t.Parallel()
	const percent, checks = 10, `millrace_view_verifications_total{of="rows",result="equal"}`
	began := time.Now()
	n := process.Start(t, "--partitions", "1", "--verify-cpu", fmt.Sprint(percent), "--verify-interval", "100ms")
	n.SQL("CREATE STREAM s (k BIGINT); INSERT INTO s SELECT generate_series(1, 10000); CREATE MATERIALIZED VIEW v AS SELECT k, count(*) AS n FROM s GROUP BY k")
	awaitChecks := func(count float64) {
		process.Eventually(t, func() error {
			if got := n.Metric(checks); got < count {
				return fmt.Errorf("%v checks of %v", got, count)
			}
			return nil
		})
	}
	awaitChecks(3)
	cost := n.Metric("millrace_view_verification_seconds_total")
	awaitChecks(n.Metric(checks) + 1) // it starts when the earlier ones are paid for
	if elapsed := time.Since(began).Seconds(); cost == 0 || cost > elapsed*percent/100 {
		t.Errorf("checks have cost %v s within %v s", cost, elapsed)
	}
}

func TestResyncKeepsTheOnlyGoodCopy(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, 2, 2)
	nodes[0].SQL(createTags)
	await(t, nodes[0], "VERIFY VIEW v", " 1 0 <NULL>]]")
	primary, _ := placement(t, nodes[0])
	alter(t, named(nodes, primary))
	await(t, nodes[0], allTags, "wrong")
	await(t, nodes[0], "ALTER MATERIALIZED VIEW v RESYNC", "rows differ from its query")
}

func TestAlteredReplicasAreFoundAndRepaired(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, 3, 3)
	nodes[0].SQL(createTags)
	nodes[0].Await(allTags, rightTags)
	awaitEqual := func() (primary, follower *process.Node) {
		t.Helper()
		first, others := placement(t, nodes[0])
		process.Eventually(t, func() error {
			if rows, err := nodes[0].Try("VERIFY VIEW v"); err != nil || !strings.HasSuffix(fmt.Sprint(rows), " 2 0 <NULL>]]") {
				return fmt.Errorf("VERIFY VIEW reports %v, %v", rows, err)
			}
			return nil
		})
		return named(nodes, first), named(nodes, others[0])
	}

	primary, follower := awaitEqual()
	alter(t, follower)
	await(t, primary, "VERIFY VIEW v", "has different rows than the primary")
	found := primary.Show("VERIFY VIEW v")[0]
	if found["different"] != "0" || found["replicas_different"] != "1" || !strings.HasSuffix(found["replica_details"], ": (lost_row), (secret)") {
		t.Fatalf("VERIFY VIEW reports %v", found)
	}
	awaitProblem(t, follower, "view_replica_differs", "v")
	primary.SQL("%s", found["repair"])
	awaitVerified(t, follower)

	for _, n := range nodes {
		n.Stop()
		restartWith(n, verifyOften...)
		n.AwaitInSync(3)
	}
	primary, follower = awaitEqual()
	alter(t, follower)
	follow(t, primary, awaitProblem(t, primary, "view_replica_differs", "v"), "RESYNC")
	awaitVerified(t, primary)

	// The node hands its partition over when it stops, and gets it back.
	primary, follower = awaitEqual()
	alter(t, primary)
	follow(t, follower, awaitProblem(t, follower, "view_differs", "v"), "RECOMPUTE")
	follower.Expect(allTags, rightTags)
	awaitVerified(t, follower)
	awaitEqual()
}
