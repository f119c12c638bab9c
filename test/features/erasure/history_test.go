package erasure

import (
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/process"
)

// runJSON decodes the result of a command.
func runJSON(t *testing.T, into any, args ...string) {
	stdout, _ := process.Run(t, 0, exec.CommandContext(t.Context(), process.Binary(t), append(args, "--json")...))
	must(t, json.Unmarshal([]byte(stdout), into))
}

func takeBackup(t *testing.T, n *process.Node, to string) string {
	var taken struct{ Backup string }
	runJSON(t, &taken, "backup", to, "--addr", n.GRPC)
	return taken.Backup
}

func startRestored(t *testing.T, from, id string, flags ...string) *process.Node {
	n := process.New(t)
	run(t, append([]string{"restore", from, "--backup", id, "--data", n.Dir}, flags...)...)
	n.Restart()
	return n
}

func TestErasureBelongsToOneHistory(t *testing.T) {
	t.Parallel()
	production, backups := process.Start(t, "--partitions", "1"), t.TempDir()
	expectErasures := func(id, want string, flags ...string) {
		t.Helper()
		var got struct {
			Erasures int
			Skipped  []any `json:"skipped_erasures"`
		}
		runJSON(t, &got, append([]string{"restore", backups, "--backup", id, "--data", t.TempDir()}, flags...)...)
		if text := fmt.Sprint(got.Erasures, " repeated, ", len(got.Skipped), " skipped"); text != want {
			t.Errorf("got %s, want %s", text, want)
		}
	}
	production.SQL("CREATE STREAM s (n INT); CREATE TABLE t (n INT PRIMARY KEY); INSERT INTO s VALUES (1), (2); INSERT INTO t TABLE s")
	first := takeBackup(t, production, backups)
	eraseIn := func(n *process.Node, statement string) string {
		defer n.Kill()
		n.SQL("%s", statement)
		return takeBackup(t, n, backups)
	}
	ofCopy := eraseIn(startRestored(t, backups, first), "ERASE FROM s WHERE true")
	expectErasures(first, "0 repeated, 1 skipped")
	eraseIn(startRestored(t, backups, first, "--live"), "ERASE FROM t WHERE true")
	expectErasures(first, "1 repeated, 1 skipped")
	expectErasures(first, "0 repeated, 2 skipped", "--erasures=none")
	if out := run(t, "restore", backups, "--backup", first, "--data", t.TempDir()); !strings.Contains(out, "restored with --live; if that was only a copy") {
		t.Errorf("no warning: %s", out)
	}
	expectErasures(first, "0 repeated, 2 skipped", "--erasures=original")

	production.SQL("INSERT INTO s VALUES (3)")
	startRestored(t, backups, takeBackup(t, production, backups)).Expect("SELECT count(*) FROM s, t", "[[6]]")
	expectErasures(first, "0 repeated, 2 skipped")
	expectErasures(first, "2 repeated, 0 skipped", "--erasures=all")
	eraseIn(production, "ERASE FROM t WHERE n = 1")
	expectErasures(first, "1 repeated, 2 skipped", "--erasures=original")
	expectErasures(ofCopy, "0 repeated, 2 skipped")
}

func TestRestoreRepeatsForeignKeyActions(t *testing.T) {
	t.Parallel()
	n, backups := process.Start(t, "--partitions", "2"), t.TempDir()
	n.SQL(`CREATE TABLE people (id TEXT PRIMARY KEY); CREATE TABLE addresses (id INT PRIMARY KEY, person TEXT REFERENCES people ON DELETE CASCADE);
		CREATE TABLE parcels (id INT PRIMARY KEY, address INT REFERENCES addresses ON DELETE SET NULL); CREATE TABLE notes (person TEXT PRIMARY KEY REFERENCES people);
		INSERT INTO people VALUES ('a'), ('b'); INSERT INTO addresses VALUES (1, 'a'), (2, 'b'); INSERT INTO parcels VALUES (1, 1), (2, 2); INSERT INTO notes VALUES ('a')`)
	first := takeBackup(t, n, backups)
	n.SQL("DELETE FROM notes; ERASE FROM people WHERE id = 'a'")
	if _, warnings := n.MustCommand("restore", backups, "--only", "people", "--as", "early"); !strings.Contains(warnings, "the data of 1 erasure(s) from people") {
		t.Errorf("no warning: %s", warnings)
	}
	takeBackup(t, n, backups)
	if _, warnings := n.MustCommand("restore", backups, "--backup", first, "--only", "people", "--as", "late"); warnings != "" {
		t.Errorf("a needless warning: %s", warnings)
	}
	out, warnings := n.MustCommand("restore", backups, "--backup", first, "--only", "addresses", "--as", "old")
	if !strings.Contains(out, "erased from people") || !strings.Contains(warnings, "of addresses: addresses_person_fkey") {
		t.Errorf("no warning: %s%s", out, warnings)
	}
	n.Kill()
	n = startRestored(t, backups, first)
	n.Expect("SELECT * FROM people, addresses", "[[b 2 b]]")
	n.Expect("SELECT id FROM parcels WHERE address IS NULL", "[[1]]")
	await(t, n, "SHOW PROBLEMS", "table_inconsistent.*notes", true)
}

// A forced recovery assigns offsets again. Erasing the new records must not hide the lost ones, which only the backup has.
func TestErasureAfterForcedRecovery(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	nodes, backups := map[string]*process.Node{"a": process.Start(t, "--partitions", "1", "--replicas", "1", "--name", "a")}, t.TempDir()
	for _, name := range []string{"b", "c"} {
		nodes[name] = process.Start(t, "--name", name, "--join", nodes["a"].Gossip)
	}
	nodes["a"].SQL("CREATE STREAM s (who TEXT); INSERT INTO s VALUES ('lost')")
	first, holder := takeBackup(t, nodes["a"], backups), ""
	process.Eventually(t, func() error {
		d, err := nodes["a"].Describe()
		if err != nil || len(d.Moves) > 0 || len(d.Partitions[0].Replicas) != 1 || slices.ContainsFunc(d.Nodes, func(n *millracev1.Node) bool { return !n.Voter }) {
			return fmt.Errorf("the cluster is still changing: %v, %v", d, err)
		}
		holder = d.Partitions[0].Primary
		return nil
	})
	nodes[holder].Kill()
	delete(nodes, holder)
	name := slices.Sorted(maps.Keys(nodes))[0]
	process.Eventually(t, func() error {
		_, _, err := nodes[name].Command("cluster", "recover", "--partition", "0", "--node", name, "--unsafe")
		return err
	})
	await(t, nodes[name], "SHOW PROBLEMS", "forced_recovery.*deleted or erased rows", true)
	nodes[name].SQL("INSERT INTO s VALUES ('secret'); ERASE FROM s WHERE who = 'secret'")
	nodes[name].SQL("ERASE FROM dead_letters('s') WHERE true")
	takeBackup(t, nodes[name], backups)
	startRestored(t, backups, first).Expect("TABLE s", "[[lost]]")
}

func TestReportFollowsWhatRemains(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1)[0]
	n.SQL(`CREATE STREAM s (who TEXT, n INT); CREATE FUNCTION fee(n INT) RETURNS INT RETURN n * 2; CREATE VIEW priced AS SELECT who, fee(n) AS fee FROM s;
		CREATE MATERIALIZED VIEW bills AS TABLE priced; CREATE MATERIALIZED VIEW direct AS SELECT who, fee(n) FROM s; INSERT INTO s VALUES ('ada', 1), ('gone', 1);
		CREATE OR REPLACE FUNCTION fee(n INT) RETURNS INT RETURN n * 100; ERASE FROM s WHERE who = 'gone'`)
	expectPlaces(t, awaitReport(t, n), "view bills", "t.*fee", "view direct", "f")
	n.Expect("SELECT * FROM bills JOIN direct USING (who)", "[[ada 2 2]]")
	await(t, n, "SHOW PROBLEMS", "erasure_incomplete.*remain in view bills", true)
	n.SQL("ALTER MATERIALIZED VIEW bills REBUILD")
	await(t, n, "SHOW PROBLEMS", "erasure_incomplete", false)

	n.SQL(`CREATE TABLE orders (id INT PRIMARY KEY, email TEXT, paid BOOL); CREATE MATERIALIZED VIEW unpaid AS SELECT id, email FROM orders WHERE NOT paid;
		CREATE QUEUE reminders ON unpaid; CREATE MATERIALIZED VIEW trail AS WITH c AS CHANGELOG FROM unpaid SELECT email FROM c;
		CREATE MATERIALIZED VIEW failures AS TABLE reminders_dead; CREATE TABLE items (id INT PRIMARY KEY REFERENCES orders ON DELETE CASCADE);
		CREATE MATERIALIZED VIEW item_trail AS WITH c AS CHANGELOG FROM items SELECT id FROM c; INSERT INTO orders VALUES (1, 'a@example.com', false)`)
	await(t, n, "TABLE trail", "example", true)
	n.SQL("UPDATE orders SET paid = true")
	await(t, n, "SELECT count(*) FROM trail", "2", true)
	if out, warnings := n.MustCommand("sql", "-c", "ERASE FROM orders WHERE id = 1"); !strings.Contains(out+warnings, `recorded changes of "unpaid" too`) {
		t.Errorf("no warning: %s%s", out, warnings)
	}
	expectPlaces(t, awaitReport(t, n), "view unpaid", "f", "view trail", "t", "queue reminders", "t", "stream reminders_dead", "t", "view failures", "t", "view item_trail", "t")
}
