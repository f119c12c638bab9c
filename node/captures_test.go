package node

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/record"
)

func capture(t *testing.T, n *inProcess, name, columns string) {
	t.Helper()
	n.rows(t, fmt.Sprintf("CREATE TABLE %s (id BIGINT PRIMARY KEY, %s) WITH (connector = 'upstream', table = '%[1]s')", name, columns))
}

func awaitRows(t *testing.T, n *inProcess, query, want string) {
	t.Helper()
	eventually(t, func() string { return differs(n.rows(t, query), want) })
}

// awaitSource waits until a table's row of SHOW SOURCES contains all parts.
func awaitSource(t *testing.T, n *inProcess, name string, parts ...string) {
	t.Helper()
	eventually(t, func() string {
		rows := n.rows(t, "SHOW SOURCES")
		if slices.ContainsFunc(rows, func(row string) bool {
			return strings.HasPrefix(row, name+" ") && !slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(row, p) })
		}) {
			return ""
		}
		return fmt.Sprintf("%s does not show %q: %q", name, parts, rows)
	})
}

// Transfers between two captured tables always sum to zero and VERIFY finds no difference, while connections fail, keys change and a node stops.
func TestCaptureIsAtomicAndExact(t *testing.T) {
	u := newUpstream()
	all := connect.Connectors{u.connector()}
	nodes := []*inProcess{startHere(t, func(cfg *Config) { cfg.Connectors = all })}
	for range 2 {
		nodes = append(nodes, startHere(t, func(cfg *Config) { cfg.Connectors, cfg.Join = all, []string{nodes[0].at.Gossip} }))
	}
	awaitRedundancy(t, nodes)
	const accounts = 20
	for id := 1; id <= accounts; id++ {
		row := upstreamRow{"n": 0, "doc": fmt.Sprint("doc \"", id)}
		u.commit(upstreamChange{table: "a", id: id, row: row}, upstreamChange{table: "b", id: id, row: row})
	}
	n := nodes[0]
	for _, name := range []string{"a", "b"} {
		capture(t, n, name, "n BIGINT, doc TEXT NOT NULL")
		awaitRows(t, n, "SELECT count(*) FROM "+name, fmt.Sprintf("[%d]", accounts))
	}
	// Each query is a new session, so one that reads both tables may get an earlier tick than the last one over b alone.
	awaitRows(t, n, "SELECT (SELECT count(*) FROM a) + (SELECT count(*) FROM b)", fmt.Sprintf("[%d]", 2*accounts))
	rng, nextID := rand.New(rand.NewPCG(1, 2)), accounts
	transfer := func(table string, amount int) upstreamChange {
		rows, _ := u.snapshot(table)
		id := slices.Sorted(maps.Keys(rows))[rng.IntN(accounts)]
		c := upstreamChange{table: table, id: id, row: upstreamRow{"n": rows[id]["n"].(int) + amount}, unchanged: []string{"doc"}}
		if rng.IntN(5) == 0 {
			nextID++
			c.oldID, c.id = id, nextID
		}
		return c
	}
	for step := range 12 {
		var load sync.WaitGroup
		load.Go(func() {
			for i := range 60 {
				u.commit(transfer("a", i), upstreamChange{table: "a", id: 1, row: upstreamRow{"n": 1 << 40, "doc": ""}, undone: true}, transfer("b", -i))
			}
		})
		if step == 6 {
			// Stop the node that reads, unless the capture is moving between nodes at this moment.
			i := max(0, slices.IndexFunc(nodes, func(n *inProcess) bool { return len(n.sources(t)) > 0 }))
			if n = nodes[(i+1)%len(nodes)]; nodes[i].stop() != nil {
				t.Error("the node did not stop cleanly")
			}
		}
		if why := differs(n.rows(t, "SELECT (SELECT sum(n) FROM a) + (SELECT sum(n) FROM b)"), "[0]"); why != "" {
			t.Errorf("step %d: %s", step, why)
		}
		if why := differs(n.rows(t, "VERIFY TABLE a"), fmt.Sprintf("[%d 0 0 0 NULL NULL NULL]", accounts)); why != "" {
			t.Errorf("step %d: %s", step, why)
		}
		load.Wait()
	}
	rows, _ := u.snapshot("b")
	var want []string
	for _, id := range slices.Sorted(maps.Keys(rows)) {
		want = append(want, fmt.Sprint(id, " ", rows[id]["n"], " ", rows[id]["doc"]))
	}
	awaitRows(t, n, "SELECT * FROM b ORDER BY id", fmt.Sprint(want))
	if u.captures() != 1 {
		t.Errorf("the tables have %d captures", u.captures())
	}
}

func TestCapture(t *testing.T) {
	u := newUpstream()
	n := startHere(t, func(cfg *Config) { cfg.Connectors, cfg.Memory = connect.Connectors{u.connector()}, 256<<20 })
	put := func(table string, id int, v any) upstreamChange {
		return upstreamChange{table: table, id: id, row: upstreamRow{"v": v}}
	}
	hasProblem := func(table string, want bool) {
		t.Helper()
		eventually(t, func() string {
			for _, s := range n.sources(t) {
				if s.DeadLetters > 0 && strings.Contains(s.Error, table) {
					return differs([]string{"true"}, fmt.Sprint([]bool{want}))
				}
			}
			return differs([]string{"false"}, fmt.Sprint([]bool{want}))
		})
	}

	t.Run("RESYNC repairs what VERIFY finds", func(t *testing.T) {
		u.commit(put("r", 1, 1), put("r", 2, 2), put("r", 3, 3))
		capture(t, n, "r", "v INTEGER")
		awaitRows(t, n, "VERIFY TABLE r", "[3 0 0 0 NULL NULL NULL]")
		u.tamper(put("r", 4, 4))
		u.tamper(put("r", 2, 20))
		u.tamper(upstreamChange{table: "r", id: 3})
		awaitRows(t, n, "VERIFY TABLE r", "[3 1 1 1 4 3 2]")
		n.rows(t, "ALTER TABLE r RESYNC")
		if why := differs(n.rows(t, "SELECT * FROM r ORDER BY id"), "[1 1 2 20 4 4]"); why != "" {
			t.Error(why)
		}
		eventually(t, func() string {
			jobs := fmt.Sprint(n.rows(t, "SHOW JOBS"))
			if strings.Contains(jobs, "resync table r succeeded") {
				return ""
			}
			return "SHOW JOBS returns " + jobs
		})
	})
	t.Run("a dead letter counts until its row is repaired", func(t *testing.T) {
		capture(t, n, "dead", "v INTEGER, w TEXT")
		u.commit(put("dead", 1, 1), put("dead", 2, 2))
		awaitRows(t, n, "SELECT count(*) FROM dead", "[2]")
		u.commit(put("dead", 1, 3_000_000_000))
		// The stored value is stale, so it must not be used for an update that omits the column.
		u.commit(upstreamChange{table: "dead", id: 1, row: upstreamRow{"w": "x"}, unchanged: []string{"v"}})
		awaitRows(t, n, "SELECT error LIKE '%out of range%', error LIKE '%is a dead letter' FROM dead_letters('dead') ORDER BY 1", "[false true true false]")
		hasProblem("dead", true)
		awaitRows(t, n, "VERIFY TABLE dead", "[2 0 0 1 NULL NULL 1]")
		u.commit(put("dead", 1, 7))
		hasProblem("dead", false)
	})
	t.Run("columns are added and widened", func(t *testing.T) {
		capture(t, n, "wide", "v NUMERIC(4, 2), i INTEGER")
		u.commit(put("wide", 1, 1.5))
		awaitRows(t, n, "SELECT count(*) FROM wide", "[1]")
		n.rows(t, "CREATE MATERIALIZED VIEW above AS SELECT id, v, i FROM wide")
		scale4, _ := record.ParseDeclared("numeric(12,4)")
		u.commit(upstreamChange{table: "wide", columns: record.Schema{
			{Name: "v", Type: record.Numeric, Declared: scale4}, {Name: "i", Type: record.BigInt}, {Name: "New \"one", Type: record.Text},
		}}, upstreamChange{table: "wide", id: 2, row: upstreamRow{"v": 0.0049, "i": 3_000_000_000, "New \"one": "x"}})
		awaitRows(t, n, "SELECT * FROM wide ORDER BY id", "[1 1.5000 NULL NULL 2 0.0049 3000000000 x]")
		awaitRows(t, n, "SELECT v, i FROM above WHERE id = 2", "[0.0049 3000000000]")
		awaitRows(t, n, "VERIFY TABLE wide", "[2 0 0 0 NULL NULL NULL]")

		u.commit(upstreamChange{table: "wide", columns: record.Schema{{Name: "i", Type: record.Text}}}, upstreamChange{table: "wide", id: 3, row: upstreamRow{"i": "three"}})
		const remedy = "ALTER TABLE wide DROP COLUMN i, ADD COLUMN i text"
		awaitSource(t, n, "wide", " failed ", remedy)
		n.rows(t, "DROP MATERIALIZED VIEW above")
		n.rows(t, remedy)
		n.rows(t, "ALTER TABLE wide RESYNC")
		awaitRows(t, n, "SELECT i FROM wide WHERE id = 3", "[three]")
	})
	t.Run("a paused or stopped table does not stop the others", func(t *testing.T) {
		for _, name := range []string{"paused", "stopped", "other"} {
			capture(t, n, name, "v INTEGER")
			awaitRows(t, n, "VERIFY TABLE "+name, "[0 0 0 0 NULL NULL NULL]")
		}
		n.rows(t, "ALTER TABLE paused PAUSE")
		u.commit(put("stopped", 1, 1), upstreamChange{table: "stopped", stop: "the table was replaced"}, put("other", 1, 1), put("paused", 1, 1))
		awaitRows(t, n, "SELECT count(*) FROM other", "[1]")
		n.rows(t, "ALTER TABLE stopped RESUME")
		n.rows(t, "ALTER TABLE paused RESUME")
		awaitRows(t, n, "SELECT (SELECT count(*) FROM paused), (SELECT count(*) FROM stopped)", "[1 0]")
		awaitSource(t, n, "stopped", " failed ", "the table was replaced", "ALTER TABLE stopped RESYNC")
		n.rows(t, "ALTER TABLE stopped RESYNC")
		awaitRows(t, n, "SELECT count(*) FROM stopped", "[1]")
	})
	t.Run("a transaction larger than the limit is applied in parts", func(t *testing.T) {
		testsize.Long(t)
		capture(t, n, "large", "v TEXT")
		u.commit(put("large", 9999, "old"))
		awaitRows(t, n, "SELECT count(*) FROM large", "[1]")
		changes := []upstreamChange{put("large", 9998, "truncated"), {table: "large", truncate: true}}
		for id := range 800 {
			changes = append(changes, put("large", id+1, strings.Repeat("x", 100_000)))
		}
		u.commit(changes...)
		awaitRows(t, n, "SELECT count(*), max(id) FROM large", "[800 800]")
		awaitSource(t, n, "large", "applied over several ticks")
	})
	t.Run("dropping the last table removes the capture", func(t *testing.T) {
		n.rows(t, "DROP TABLE r, dead")
		if u.captures() != 1 {
			t.Error("the capture was removed although it has tables")
		}
		n.rows(t, "DROP SCHEMA public CASCADE")
		if u.captures() != 0 {
			t.Error("the capture remains")
		}
		awaitRows(t, n, "SELECT count(*) FROM _source_positions", "[0]")
	})
}
