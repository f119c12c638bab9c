//go:build bench

package joins

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

var peers = flag.Bool("peers", false, "run TestBenchStarBesideDBSP, which needs Rust")

// starPhase is a series of transactions that both systems apply.
type starPhase struct {
	title   string
	facts   int
	changes string   // in the format of the DBSP program
	seconds float64  // of Millrace's CPU time
	alone   float64  // the same without the table's part
	result  []string // Millrace's, after the phase
}

// TestBenchStarBesideDBSP compares the backfill of the star, the deletion of a third of its facts, and their insertion. Both systems must
// have the same result after each phase.
func TestBenchStarBesideDBSP(t *testing.T) {
	if !*peers {
		t.Skip("needs -peers")
	}
	phases, dir := measureStar(t), t.TempDir()
	var files []string
	for i, p := range phases {
		files = append(files, filepath.Join(dir, strconv.Itoa(i)))
		if err := os.WriteFile(files[i], []byte(p.changes), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "../../bench/peers/dbsp/run.sh", files...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println("| the star, in facts per CPU second | Millrace | DBSP | ratio | of the view alone |\n|---|---|---|---|---|")
	for i, p := range phases {
		seconds, err := strconv.ParseFloat(strings.Fields(string(out))[i], 64)
		if err != nil {
			t.Fatal(err)
		}
		result, err := os.ReadFile(files[i] + ".result")
		if err != nil {
			t.Fatal(err)
		}
		if got := slices.Collect(strings.Lines(string(result))); !slices.Equal(got, p.result) {
			t.Fatalf("%s: the results differ; DBSP has %d rows, and Millrace has %d", p.title, len(got), len(p.result))
		}
		fmt.Printf("| %s | %.0f | %.0f | %.2f | %.2f |\n", p.title, float64(p.facts)/p.seconds, float64(p.facts)/seconds, seconds/p.seconds, seconds/p.alone)
	}
}

// measureStar runs the phases on Millrace.
func measureStar(t *testing.T) (phases []starPhase) {
	const facts, changed, backfillBatch, changeBatch = 300_000, 100_000, 10_000, 1_000
	n := process.Start(t)
	defer n.Kill()
	createStar(n, "TABLE", facts)
	conn, err := pgconn.Connect(t.Context(), n.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	cpuTime := func(work func()) float64 {
		n.AwaitIdle(settled)
		// The query waits for the view, and cpuOf for the background work.
		return cpuOf([]*process.Node{n}, func() { work(); n.SQL("SELECT * FROM star LIMIT 1") })[0]
	}
	var works []func()
	measure := func(title string, facts int, changes string, work func()) {
		seconds := cpuTime(work)
		phases, works = append(phases, starPhase{title, facts, changes, seconds, seconds, csvLines(n, "SELECT 1, * FROM star ORDER BY id")}), append(works, work)
	}

	var dimensions string
	for _, name := range []string{"customers", "products", "stores", "days"} {
		rows := csvLines(n, "SELECT * FROM "+name)
		dimensions += transactions(name+",1,", rows, len(rows))
	}
	rows := csvLines(n, "SELECT * FROM facts ORDER BY id")
	measure("backfill", facts, dimensions+transactions("facts,1,", rows, backfillBatch), func() {
		n.SQL("CREATE MATERIALIZED VIEW star AS " + starQuery)
	})
	measure("deletions", changed, transactions("facts,-1,", rows[:changed], changeBatch), func() {
		for first := 1; first <= changed; first += changeBatch {
			if err := conn.Exec(t.Context(), fmt.Sprintf("DELETE FROM facts WHERE id BETWEEN %d AND %d", first, first+changeBatch-1)).Close(); err != nil {
				t.Fatal(err)
			}
		}
	})
	measure("insertions", changed, transactions("facts,1,", rows[:changed], changeBatch), func() {
		for batch := range slices.Chunk(rows[:changed], changeBatch) {
			if _, err := conn.CopyFrom(t.Context(), strings.NewReader(strings.Join(batch, "")), "COPY facts FROM STDIN (FORMAT csv)"); err != nil {
				t.Fatal(err)
			}
		}
	})
	for i := 1; i < len(phases); i++ { // the backfill changes no table
		n.SQL("ALTER MATERIALIZED VIEW star PAUSE")
		works[i]()
		phases[i].alone = cpuTime(func() { n.SQL("ALTER MATERIALIZED VIEW star RESUME") })
		if !slices.Equal(csvLines(n, "SELECT 1, * FROM star ORDER BY id"), phases[i].result) {
			t.Fatalf("%s: the view has other rows after a pause", phases[i].title)
		}
	}
	return phases
}

// csvLines returns the result of a query whose values need no quotes.
func csvLines(n *process.Node, query string) (lines []string) {
	for _, row := range n.SQL(query) {
		lines = append(lines, strings.Join(row, ",")+"\n")
	}
	return lines
}

// transactions prefixes each line, and adds an empty line after each batch.
func transactions(prefix string, lines []string, size int) string {
	var text strings.Builder
	for batch := range slices.Chunk(lines, size) {
		text.WriteString(prefix + strings.Join(batch, prefix) + "\n")
	}
	return text.String()
}
