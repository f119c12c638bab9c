package core

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestOperatorsSurviveFailover compares views with their own queries while nodes are killed. Package operators compares
// both with independent models.
func TestOperatorsSurviveFailover(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	queries := map[string]string{
		"priced":  "SELECT e.a, e.b, p.at FROM edges e ASOF LEFT JOIN events p ON p.k = e.a % 4 AND p.n <= e.b",
		"reached": "WITH RECURSIVE r (o, n) AS (SELECT a, b FROM edges WHERE a < 3 UNION SELECT o, b FROM r JOIN edges ON a = n) SELECT * FROM r",
		"rises": `SELECT * FROM events MATCH_RECOGNIZE (PARTITION BY k ORDER BY at MEASURES FIRST(at) AS began, sum(n) AS total
			PATTERN (low up+) WITHIN INTERVAL '20 minutes' DEFINE up AS n > PREV(n))`,
		"paths": "WITH RECURSIVE r (n, d) AS (SELECT 0::bigint, 0 UNION ALL SELECT b, d + 1 FROM r JOIN edges ON a = n WHERE d < 4) SELECT * FROM r",
	}
	nodes := cluster(t, 3, "--partitions", "4")
	at := nodes[0].GRPC
	sql(t, at, `CREATE TABLE edges (a BIGINT, b BIGINT, PRIMARY KEY (a, b));
		CREATE STREAM events (k BIGINT, n BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 hour') WITH (key = 'k', idle = '1 hour')`)
	for name, query := range queries {
		sql(t, at, "CREATE MATERIALIZED VIEW "+name+" AS "+query)
	}
	rng, minute := rand.New(rand.NewPCG(systems.Seed(t), 0)), 0
	change := func() {
		var edges, events []string
		for _, a := range rng.Perm(20)[:12] {
			edges = append(edges, fmt.Sprintf("(%d, %d)", a, rng.IntN(20)))
		}
		for range 80 {
			minute++
			events = append(events, fmt.Sprintf("(%d, %d, to_timestamp(%d))", rng.IntN(4), rng.IntN(20), 60*minute))
		}
		sql(t, at, fmt.Sprintf("DELETE FROM edges WHERE b %% 5 = %d; INSERT INTO edges VALUES %s ON CONFLICT DO NOTHING; INSERT INTO events VALUES %s",
			rng.IntN(5), strings.Join(edges, ", "), strings.Join(events, ", ")))
	}
	compare := func() {
		t.Helper()
		for name, query := range queries {
			eventually(t, func() string {
				r := session(t, at, fmt.Sprintf(`WITH q AS (%[2]s) SELECT (SELECT count(*) > 0 FROM q) AS some,
					(SELECT count(*) FROM ((TABLE %[1]s EXCEPT ALL TABLE q) UNION ALL (TABLE q EXCEPT ALL TABLE %[1]s)) d) AS differ`, name, query))
				if r.code != 0 || fmt.Sprint(rows(t, r.out)) != "[map[differ:0 some:true]]" {
					return name + ": " + r.out + r.err
				}
				return ""
			})
		}
	}
	// Every node is killed once, so the partition of the recursions changes its primary at least once.
	for i, victim := range nodes {
		at = nodes[(i+1)%len(nodes)].GRPC
		change()
		victim.Kill()
		change()
		victim.Restart()
		waitInSync(t, victim, len(nodes))
	}
	for _, n := range nodes {
		n.Kill()
	}
	for _, n := range nodes {
		n.Launch()
	}
	for _, n := range nodes {
		n.AwaitReady()
	}
	change()
	// Later records in every partition move the watermark past all matches. Their keys differ, so they match nothing.
	sql(t, at, "INSERT INTO events SELECT k, NULL, to_timestamp(1e6) FROM generate_series(100, 199) k")
	compare()
}
