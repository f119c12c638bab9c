package damage_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func storeRow(i int) string { return fmt.Sprintf("Qz%03dxK7w", i) }

// insertStoreRows inserts one row for each statement, so that each has its own record in the write-ahead log.
func insertStoreRows(n *process.Node, into string, from, to int) {
	for i := from; i < to; i++ {
		n.SQL("INSERT INTO %s VALUES (%d, '%s')", into, i, storeRow(i))
	}
}

// awaitStoreRows waits until an object has exactly the rows below end, except for some.
func awaitStoreRows(t *testing.T, n *process.Node, object string, end int, except ...int) {
	t.Helper()
	var want [][]string
	for i := range end {
		if !slices.Contains(except, i) {
			want = append(want, []string{storeRow(i)})
		}
	}
	process.Eventually(t, func() error {
		if got, err := n.Try("SELECT note FROM " + object + " ORDER BY id"); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			return fmt.Errorf("%s has %v: %v", object, got, err)
		}
		return nil
	})
}

// changeStoreFiles damages every file of the log store that contains a text. change receives the file from that text on.
func changeStoreFiles(t *testing.T, n *process.Node, text string, change func([]byte)) {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(n.Dir, "log", "*"))
	changed := false
	for _, name := range names {
		b, err := os.ReadFile(name)
		if at := bytes.Index(b, []byte(text)); at >= 0 {
			change(b[at:])
			changed, err = true, os.WriteFile(name, b, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if !changed {
		t.Fatalf("no file contains %q", text)
	}
}

func invertedText(text string) string {
	b := []byte(text)
	for i := range b {
		b[i] ^= 0xff
	}
	return string(b)
}

// destroyStoreText overwrites a text in the log store's files, and in their sidecars, which store it inverted.
func destroyStoreText(t *testing.T, n *process.Node, text string) {
	t.Helper()
	for _, form := range []string{text, invertedText(text)} {
		changeStoreFiles(t, n, form, func(b []byte) { clear(b[:len(text)]) })
	}
}

// salvageStore checks that the node refuses to start, salvages it, starts it, and returns the lost offsets and the command's output.
func salvageStore(t *testing.T, n *process.Node) (lost map[string][]int, out string) {
	t.Helper()
	if _, _, err := n.Command("cluster", "salvage", "--data", n.Dir); err == nil {
		t.Fatal("the dry run finds no loss")
	}
	if n.Launch(); n.Starts() || !strings.Contains(n.Log(), "millrace cluster salvage --data "+n.Dir) {
		t.Fatal("the node does not refuse to start with the remedy")
	}
	out, _ = n.MustCommand("cluster", "salvage", "--data", n.Dir, "--unsafe", "--json")
	n.Restart()
	return storeLosses(t, out), out
}

// storeLosses parses the output of a salvage, and checks that the original was kept.
func storeLosses(t *testing.T, out string) (lost map[string][]int) {
	t.Helper()
	var result struct {
		Original string
		Lost     []struct {
			Object string
			First  int `json:"first_offset"`
			Last   int `json:"last_offset"`
		}
	}
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(result.Original, "MILLRACE")); err != nil {
		t.Errorf("the original was not kept: %v", err)
	}
	lost = map[string][]int{}
	for _, l := range result.Lost {
		for i := l.First; i <= l.Last; i++ {
			lost[l.Object] = append(lost[l.Object], i)
		}
	}
	return lost
}

func TestDamagedLogStoreIsRepaired(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	n.SQL("CREATE STREAM s (id int, note text) WITH (seal_after = 'never')")
	n.Restart()
	flip := func(b []byte) { b[3] ^= 1 }
	for round, c := range []struct {
		stop   func()
		row    int
		change func([]byte)
	}{
		{n.Kill, 5, flip}, {n.Kill, 19, flip}, {n.Stop, 5, flip}, {n.Kill, 12, func(b []byte) { clear(b) }},
	} {
		insertStoreRows(n, "s", 20*round, 20*round+20)
		c.stop()
		changeStoreFiles(t, n, storeRow(20*round+c.row), c.change)
		n.Restart()
		awaitStoreRows(t, n, "s", 20*round+20)
		process.Eventually(t, func() error {
			if problems := fmt.Sprint(n.Show("SHOW PROBLEMS")); !strings.Contains(problems, "data_repaired") && !strings.Contains(problems, "disk_failing") {
				return fmt.Errorf("round %d: the problems are %s", round, problems)
			}
			return nil
		})
	}
}

func TestOfflineSalvageKeepsRecordsAfterAHole(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	n.SQL("CREATE STREAM s (id int, note text) WITH (seal_after = 'never')")
	insertStoreRows(n, "s", 0, 20)
	n.Kill()
	destroyStoreText(t, n, storeRow(5))
	if lost, _ := salvageStore(t, n); !slices.Equal(lost["s"], []int{5}) {
		t.Errorf("the lost offsets are %v", lost)
	}
	insertStoreRows(n, "s", 20, 22)
	awaitStoreRows(t, n, "s", 22, 5)
	n.Stop()
	if out, _ := n.MustCommand("cluster", "salvage", "--data", n.Dir, "--unsafe"); strings.Contains(out, "original") {
		t.Errorf("an intact store was replaced: %s", out)
	}
}

func TestOfflineSalvageReusesNoObjectID(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	for _, name := range []string{"early", "salaries", "notes"} {
		n.SQL("CREATE STREAM %s (id int, note text)", name)
		insertStoreRows(n, name, 0, 3)
	}
	n.Kill()
	destroyStoreText(t, n, "salaries")
	if _, out := salvageStore(t, n); !strings.Contains(out, "creation of notes") || strings.Count(out, "definition of this object is lost") != 2 {
		t.Error("the lost objects are not listed")
	}
	awaitStoreRows(t, n, "early", 3)
	for _, name := range []string{"notes", "salaries"} {
		n.SQL("CREATE STREAM %s (id int, note text)", name)
		insertStoreRows(n, name, 0, 1)
		awaitStoreRows(t, n, name, 1)
	}
}

func TestViewsSkipNothingAfterOfflineSalvage(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	n.SQL("CREATE STREAM s (id int, note text) WITH (seal_after = 'never')")
	n.SQL("CREATE MATERIALIZED VIEW v AS SELECT id, note FROM s")
	insertStoreRows(n, "s", 0, 10)
	awaitStoreRows(t, n, "v", 10)
	n.SQL("CREATE STREAM other (id int)") // proves that the rows before it were durable
	// The log store is that of a crash at this moment, and the state store has the view's newest position.
	log, crashed := filepath.Join(n.Dir, "log"), filepath.Join(t.TempDir(), "log")
	process.Eventually(t, func() error { return errors.Join(os.RemoveAll(crashed), os.CopyFS(crashed, os.DirFS(log))) })
	n.Stop()
	if err := errors.Join(os.RemoveAll(log), os.Rename(crashed, log)); err != nil {
		t.Fatal(err)
	}
	destroyStoreText(t, n, storeRow(8))
	destroyStoreText(t, n, storeRow(9))
	if lost, _ := salvageStore(t, n); !slices.Equal(lost["s"], []int{8, 9}) {
		t.Errorf("the lost offsets are %v", lost)
	}
	insertStoreRows(n, "s", 10, 13)
	awaitStoreRows(t, n, "s", 13, 8, 9)
	awaitStoreRows(t, n, "v", 13)
}

func TestOfflineSalvageOfATable(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	n.SQL("CREATE STREAM s (id int, note text) WITH (seal_after = 'never')")
	insertStoreRows(n, "s", 0, 150)
	n.Stop()
	destroyStoreText(t, n, storeRow(75))
	out, _ := n.MustCommand("cluster", "salvage", "--data", n.Dir, "--unsafe", "--json")
	lost := storeLosses(t, out)["s"]
	if !slices.Contains(lost, 75) || len(lost) > 100 {
		t.Errorf("the losses are %s", out)
	}
	n.Restart()
	awaitStoreRows(t, n, "s", 150, lost...)
}

func startVoters(t *testing.T) []*process.Node {
	nodes := []*process.Node{process.Start(t, "--partitions", "1")}
	for _, name := range []string{"n2", "n3"} {
		nodes = append(nodes, process.Start(t, "--name", name, "--join", nodes[0].Gossip))
	}
	nodes[0].AwaitInSync(3)
	process.Eventually(t, func() error {
		cluster, err := nodes[0].Describe()
		for _, m := range cluster.GetNodes() {
			if !m.Voter {
				return fmt.Errorf("%s does not vote", m.Name)
			}
		}
		return err
	})
	return nodes
}

func TestMemberWithADestroyedBlockReturnsWithoutAnOperator(t *testing.T) {
	t.Parallel()
	nodes := startVoters(t)
	victim := nodes[0]
	victim.SQL("CREATE STREAM s (id int, note text) WITH (seal_after = 'never')")
	insertStoreRows(victim, "s", 0, 150)
	victim.AwaitInSync(3)
	victim.Stop()
	destroyStoreText(t, victim, storeRow(75))
	victim.Restart()
	process.Eventually(t, func() error {
		out, messages, err := nodes[1].Command("cluster", "scrub")
		if err != nil || !strings.Contains(victim.Log(), "votes again") {
			return fmt.Errorf("%s%s%v", out, messages, err)
		}
		return nil
	})
	victim.AwaitInSync(3)
	for _, name := range []string{"n2", "n3"} {
		victim.MustCommand("cluster", "drain", name)
	}
	awaitStoreRows(t, victim, "s", 150)
}

// TestSalvageOfTheLastCopy loses the other nodes of a member whose write-ahead log has a hole.
func TestSalvageOfTheLastCopy(t *testing.T) {
	t.Parallel()
	nodes := startVoters(t)
	last := nodes[0]
	last.SQL("CREATE STREAM s (id int, note text) WITH (seal_after = 'never')")
	insertStoreRows(last, "s", 0, 20)
	last.AwaitInSync(3)
	for _, n := range nodes {
		n.Kill()
	}
	destroyStoreText(t, last, storeRow(5))
	out, _ := last.MustCommand("cluster", "salvage", "--data", last.Dir, "--last-copy", "--unsafe", "--json")
	if lost := storeLosses(t, out); !slices.Equal(lost["s"], []int{5}) {
		t.Errorf("the lost offsets are %v", lost)
	}
	process.Output(t, last.Program, "cluster", "recover-majority", "--data", last.Dir, "--unsafe")
	last.Restart()
	for _, name := range []string{"n2", "n3"} {
		process.Eventually(t, func() error {
			_, messages, err := last.Command("cluster", "remove", name)
			if err != nil {
				return errors.New(messages)
			}
			return nil
		})
	}
	awaitStoreRows(t, last, "s", 20, 5)
}

func TestMemberWithAHoleReturnsWithoutAnOperator(t *testing.T) {
	t.Parallel()
	nodes := startVoters(t)
	victim := nodes[0]
	victim.SQL("CREATE STREAM salaries (id int, note text) WITH (seal_after = 'never')")
	insertStoreRows(victim, "salaries", 0, 20)
	victim.AwaitInSync(3)
	for _, n := range nodes {
		n.Kill()
	}
	destroyStoreText(t, victim, storeRow(5))
	destroyStoreText(t, victim, "salaries")
	victim.Launch()
	nodes[1].Launch()
	process.Eventually(t, func() error {
		if out, messages, _ := victim.Command("cluster", "status"); !strings.Contains(out+messages, "does not vote") {
			return fmt.Errorf("the status is %s%s", out, messages)
		}
		return nil
	})
	nodes[2].Restart()
	victim.AwaitReady()
	process.Eventually(t, func() error {
		if !strings.Contains(victim.Log(), "votes again") {
			return errors.New("the node still abstains")
		}
		return nil
	})
	insertStoreRows(victim, "salaries", 20, 21)
	victim.AwaitInSync(3)
	for _, n := range nodes[1:] { // the quorum now needs the repaired node
		n.Kill()
		awaitStoreRows(t, victim, "salaries", 21)
		n.Restart()
		victim.AwaitInSync(3)
	}
}
