package viewstate

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// createSmall creates views whose input is then removed, a view whose input is still retained, and a table.
func createSmall(t *testing.T, n *process.Node) {
	n.SQL(`CREATE STREAM a (k TEXT) WITH (retention = '1 day'); CREATE STREAM b (n BIGINT) WITH (retention = '1 day');
		CREATE STREAM c (k TEXT) WITH (retention = '1 day'); CREATE TABLE t (k TEXT PRIMARY KEY);
		CREATE MATERIALIZED VIEW v AS SELECT k, count(*) AS n FROM a GROUP BY k;
		CREATE MATERIALIZED VIEW total AS SELECT sum(n) AS n FROM b;
		CREATE MATERIALIZED VIEW kept AS SELECT k, count(*) AS n FROM c GROUP BY k;
		CREATE MATERIALIZED VIEW above AS SELECT count(*) AS n FROM v`)
	for _, sql := range []string{"INSERT INTO a VALUES ('row-of-v')", "INSERT INTO b VALUES (40), (2)", "INSERT INTO c VALUES ('row-of-kept')",
		"INSERT INTO t VALUES ('row-of-t')", "TRUNCATE a", "TRUNCATE b"} {
		n.SQL(sql)
	}
	awaitRows(t, n)
}

var smallRows = map[string]string{"v": "[[row-of-v 1]]", "total": "[[42]]", "kept": "[[row-of-kept 1]]", "t": "[[row-of-t]]", "above": "[[1]]"}

// awaitRows waits until some relations of createSmall, or all, can be read. The first result must be right.
func awaitRows(t *testing.T, n *process.Node, names ...string) {
	t.Helper()
	for name, want := range smallRows {
		if len(names) > 0 && !slices.Contains(names, name) {
			continue
		}
		process.Eventually(t, func() error {
			rows, err := n.Try("SELECT * FROM " + name)
			if err == nil && fmt.Sprint(rows) != want {
				t.Fatalf("%s has %v, want %s", name, rows, want)
			}
			return err
		})
	}
}

// eachFile calls change with the paths of a stopped node's state files that match a pattern.
func eachFile(t *testing.T, n *process.Node, pattern string, change func(path string) error) {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(n.Dir, "state", pattern))
	if len(paths) == 0 {
		t.Fatalf("no file matches %s", pattern)
	}
	for _, path := range paths {
		if err := change(path); err != nil {
			t.Fatal(err)
		}
	}
}

// flip changes a bit of a text wherever the tables of a stopped node's state store have it.
func flip(t *testing.T, n *process.Node, text string) {
	t.Helper()
	found := false
	eachFile(t, n, "*.sst", func(path string) error {
		data, err := os.ReadFile(path)
		at := bytes.Index(data, []byte(text))
		if at < 0 {
			return err
		}
		found, data[at] = true, data[at]^1
		return os.WriteFile(path, data, 0o600)
	})
	if !found {
		t.Fatalf("no table has %q", text)
	}
}

// stopWithoutParity stops a node, and removes the files from which its state store would repair itself.
func stopWithoutParity(t *testing.T, n *process.Node) {
	n.Stop()
	eachFile(t, n, "*.dbtmp", os.Remove)
}

func TestDamageOnASingleNode(t *testing.T) {
	n := startCluster(t, 1, 1)[0]
	createSmall(t, n)
	n.Stop()
	flip(t, n, "row-of-v")
	n.Restart()
	awaitRows(t, n)

	stopWithoutParity(t, n)
	for _, text := range []string{"row-of-v", "row-of-kept", "row-of-t"} {
		flip(t, n, text)
	}
	for range 2 { // the damaged state must survive a restart
		n.Restart()
		await(t, n, "SELECT * FROM v", "millrace cluster salvage")
		await(t, n, "SELECT * FROM above", ".sst is damaged")
		awaitRows(t, n, "total", "kept", "t")
		n.Stop()
	}
	flip(t, n, "sow-of-v")
	n.Restart()
	awaitRows(t, n)
}

func TestSalvageGivesUpOneView(t *testing.T) {
	n := startCluster(t, 1, 1)[0]
	createSmall(t, n)
	stopWithoutParity(t, n)
	flip(t, n, "row-of-v")
	n.Restart()
	salvage(t, n, "v", "above")
	awaitRows(t, n, "total", "kept", "t")
}

func TestEveryNodeIsDamaged(t *testing.T) {
	nodes := startCluster(t, 3, 3)
	createSmall(t, nodes[0])
	for _, n := range nodes {
		placement(t, n)
		stopWithoutParity(t, n)
		eachFile(t, n, "*.sst", func(path string) error { return os.Truncate(path, 100) })
		n.Restart()
		awaitNoDamage(t, n)
		awaitRows(t, n)
	}
}

// TestEachReplicaHasAnotherBadBlock damages one partition of one view on all nodes at once. Its rows are in value files, which have no parity.
func TestEachReplicaHasAnotherBadBlock(t *testing.T) {
	nodes := startCluster(t, 3, 3)
	nodes[0].SQL("CREATE STREAM s (k TEXT); CREATE MATERIALIZED VIEW v AS SELECT k FROM s")
	const distinct = "SELECT count(DISTINCT k) FROM v"
	for i := range 6 {
		nodes[0].SQL("INSERT INTO s SELECT md5((g + %d)::text) FROM generate_series(1, 2000) g", 2000*i)
		await(t, nodes[0], distinct, fmt.Sprintf("[[%d]]", 2000*(i+1)))
	}
	nodes[0].SQL("TRUNCATE s")
	for _, n := range nodes {
		n.Kill()
	}
	for i, n := range nodes {
		eachFile(t, n, "*.values", func(path string) error {
			data, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			data[(len(data)-1)*i/2] ^= 1
			return os.WriteFile(path, data, 0o600)
		})
	}
	restartAll("64MiB", nodes...)
	await(t, nodes[0], distinct, "[[12000]]")
	awaitNoDamage(t, nodes[0])
}

// awaitNoDamage waits until a scrub finds no damage that is still open.
func awaitNoDamage(t *testing.T, n *process.Node) {
	t.Helper()
	process.Eventually(t, func() error {
		out, _, err := n.Command("cluster", "scrub")
		if err != nil {
			return fmt.Errorf("%s: %w", out, err)
		}
		return nil
	})
}

// salvage checks which objects a salvage lists. They must fail until they are rebuilt.
func salvage(t *testing.T, n *process.Node, want ...string) {
	t.Helper()
	out, _ := n.MustCommand("cluster", "salvage", "--unsafe", "--json")
	for name := range smallRows {
		if strings.Contains(out, fmt.Sprintf(`"object":%q`, name)) != slices.Contains(want, name) {
			t.Fatalf("salvage lists %s, want %v", out, want)
		}
	}
	awaitNoDamage(t, n)
	for _, name := range want {
		await(t, n, "SELECT * FROM "+name, "REBUILD")
	}
	n.SQL("INSERT INTO a VALUES ('x'), ('y')")
	n.SQL("ALTER MATERIALIZED VIEW v REBUILD")
	await(t, n, "SELECT * FROM v ORDER BY k", "[[x 1] [y 1]]")
	await(t, n, "SELECT * FROM above", "[[2]]")
}

func TestStoreThatDoesNotOpenIsKept(t *testing.T) {
	n := startCluster(t, 1, 1)[0]
	createSmall(t, n)
	stopWithoutParity(t, n)
	eachFile(t, n, "MANIFEST-*", func(path string) error { return os.Truncate(path, 10) })
	n.Restart()
	await(t, n, "SELECT * FROM v", "was damaged")
	awaitRows(t, n, "kept", "t")
	aside := filepath.Join(n.Dir, "state.damaged.1")
	if _, err := os.Stat(aside); err != nil {
		t.Fatal(err)
	}
	salvage(t, n, "v", "above", "total")
	if _, err := os.Stat(aside); err == nil {
		t.Errorf("%s still exists", aside)
	}
}
