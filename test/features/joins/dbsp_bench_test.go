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
	"github.com/millrace/millrace/test/kit/sender"
)

var peers = flag.Bool("peers", false, "run TestBenchStarBesideDBSP, which needs Rust")

// starPhase is a series of transactions that both systems apply.
type starPhase struct {
	title   string
	facts   int      // in all rounds
	changes string   // in the format of the DBSP program
	result  []string // Millrace's, after the phase

	// CPU seconds of all rounds
	seconds float64 // of Millrace, which receives records
	bySQL   float64 // of Millrace, with DELETE and COPY
	dbsp    float64
}

// starRounds is how often the facts are deleted and inserted. One round takes only about a CPU second.
const starRounds = 5

// TestBenchStarBesideDBSP compares the backfill of the star, the deletion of a third of its facts, and their insertion. Both systems must
// have the same result after each phase.
func TestBenchStarBesideDBSP(t *testing.T) {
	if !*peers {
		t.Skip("needs -peers")
	}
	phases, dir := measureStar(t), t.TempDir()
	sequence := append(phases[:1:1], slices.Repeat(phases[1:], starRounds)...)
	var files []string
	for i, p := range sequence {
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
	for i, p := range sequence {
		seconds, err := strconv.ParseFloat(strings.Fields(string(out))[i], 64)
		if p.dbsp += seconds; err != nil {
			t.Fatal(err)
		}
		result, err := os.ReadFile(files[i] + ".result")
		if err != nil {
			t.Fatal(err)
		}
		if got := slices.Collect(strings.Lines(string(result))); !slices.Equal(got, p.result) {
			t.Fatalf("%s: the results differ; DBSP has %d rows, and Millrace has %d", p.title, len(got), len(p.result))
		}
	}
	fmt.Println("| the star, in facts per CPU second | Millrace | by SQL | DBSP | ratio | by SQL |\n|---|---|---|---|---|---|")
	for _, p := range phases {
		facts := float64(p.facts)
		fmt.Printf("| %s | %.0f | %.0f | %.0f | %.2f | %.2f |\n", p.title, facts/p.seconds, facts/p.bySQL, facts/p.dbsp, p.dbsp/p.seconds, p.dbsp/p.bySQL)
	}
}

// starRows reads a key range, as do the reads of the facts. A full scan would build a column copy, whose upkeep is no cost of the view.
const starRows = "SELECT 1, * FROM star WHERE id > 0 ORDER BY id"

// measureStar runs the phases on Millrace.
func measureStar(t *testing.T) []*starPhase {
	const facts, changed, backfillBatch, changeBatch = 300_000, 100_000, 10_000, 1_000
	n := process.Start(t)
	defer n.Kill()
	createStar(n, "TABLE", facts)
	conn, err := pgconn.Connect(t.Context(), n.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	measure := func(p *starPhase, work func()) float64 {
		n.AwaitIdle(settled)
		// The query waits for the view, and cpuOf for the background work.
		seconds := cpuOf([]*process.Node{n}, func() { work(); n.SQL("SELECT count(*) FROM star") })[0]
		if result := csvLines(n, starRows); p.result == nil {
			p.result = result
		} else if !slices.Equal(result, p.result) {
			t.Fatalf("%s: the view has other rows than in the first round", p.title)
		}
		return seconds
	}

	var dimensions string
	for _, name := range []string{"customers", "products", "stores", "days"} {
		rows := csvLines(n, "SELECT * FROM "+name)
		dimensions += transactions(name+",1,", rows, len(rows))
	}
	rows := csvLines(n, "SELECT * FROM facts WHERE id > 0 ORDER BY id")
	backfill := &starPhase{title: "backfill", facts: facts, changes: dimensions + transactions("facts,1,", rows, backfillBatch)}
	deletions := &starPhase{title: "deletions", facts: changed * starRounds, changes: transactions("facts,-1,", rows[:changed], changeBatch)}
	insertions := &starPhase{title: "insertions", facts: changed * starRounds, changes: transactions("facts,1,", rows[:changed], changeBatch)}
	backfill.seconds = measure(backfill, func() { n.SQL("CREATE MATERIALIZED VIEW star AS " + starQuery) })
	backfill.bySQL = backfill.seconds

	send := sender.New(t, n, "facts")
	asRecords := func(columns string) func() {
		records := csvLines(n, fmt.Sprintf("SELECT to_json(r) FROM (SELECT %s FROM facts WHERE id <= %d ORDER BY id) r", columns, changed))
		return func() {
			for batch := range slices.Chunk(records, changeBatch) {
				send(batch)
			}
		}
	}
	sendDeletions, sendInsertions := asRecords("id, true AS _deleted"), asRecords("*")
	for range starRounds {
		deletions.seconds += measure(deletions, sendDeletions)
		insertions.seconds += measure(insertions, sendInsertions)
		deletions.bySQL += measure(deletions, func() {
			for first := 1; first <= changed; first += changeBatch {
				if err := conn.Exec(t.Context(), fmt.Sprintf("DELETE FROM facts WHERE id BETWEEN %d AND %d", first, first+changeBatch-1)).Close(); err != nil {
					t.Fatal(err)
				}
			}
		})
		insertions.bySQL += measure(insertions, func() {
			for batch := range slices.Chunk(rows[:changed], changeBatch) {
				if _, err := conn.CopyFrom(t.Context(), strings.NewReader(strings.Join(batch, "")), "COPY facts FROM STDIN (FORMAT csv)"); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
	return []*starPhase{backfill, deletions, insertions}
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
