//go:build bench

package tpc

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

var (
	peers         = flag.Bool("peers", false, "TestSystemTPCHViews measures Flink too; needs a JDK and Maven")
	flinkOverride = flag.String("flink", "", "comma-separated NAME=VALUE that override Flink's settings")
	flinkUpserts  = flag.Bool("upserts", false, "Flink's deletions have only the key, as Millrace's do, and not the whole row")
)

// flinkSettings has the state backend and the mini-batches of the pipeline benchmark. The driver triggers the checkpoints. Joins keep the
// order of FROM, which is the default: without statistics, table.optimizer.join-reorder-enabled finds no better plans.
const flinkSettings = `
	rest.address=127.0.0.1 rest.bind-address=127.0.0.1 rest.bind-port=0 jobmanager.bind-host=127.0.0.1
	taskmanager.host=127.0.0.1 taskmanager.bind-host=127.0.0.1 heartbeat.timeout=10min pekko.ask.timeout=10min
	taskmanager.memory.network.min=256m taskmanager.memory.network.max=256m taskmanager.memory.managed.size=4g
	parallelism.default=1 restart-strategy.type=none pipeline.object-reuse=true
	state.backend.type=rocksdb execution.checkpointing.incremental=true execution.checkpointing.interval=1d execution.checkpointing.timeout=1d
	table.exec.mini-batch.enabled=true table.exec.mini-batch.allow-latency=2s table.exec.mini-batch.size=50000
	table.optimizer.multi-join.enabled=true`

// crossProduct begins the FROM of queries 8 and 9. Flink gets these tables in an order that it can join.
var crossProduct = regexp.MustCompile(`part,\s+supplier,\s+lineitem`)

// flinkRun is the output of FlinkViews.java for one query.
type flinkRun struct {
	Plan   string
	Phases []struct {
		Seconds float64
		Rows    [][]*string
	}
}

// besideFlink maintains the views' queries on Flink, and compares the rates. Flink loads the tables and applies the changes twice, the
// first time to warm up. Its results must equal Millrace's after the deletions and after the insertions.
func (s *suite) besideFlink(t *testing.T, changes refresh, views []measuredView) {
	cmd := exec.CommandContext(t.Context(), "../../bench/peers/flinkviews/run.sh")
	cmd.Stdin, cmd.Stderr = bytes.NewReader(s.flinkRequest(t, changes, views)), os.Stderr
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed the process; an earlier failure shows as a missing run

	runs, logRatios, logRatiosBySQL := json.NewDecoder(stdout), 0.0, 0.0
	for i, v := range views {
		var run flinkRun
		if err := runs.Decode(&run); err != nil {
			t.Fatalf("reading Flink's run of query %d: %v", v.Number, err)
		}
		if i == 0 { // the JVM has printed its startup messages by now
			fmt.Printf("\n| changes in a CPU second | Millrace | Flink | ratio | by SQL | inputs of each MultiJoin in Flink's plan | its other joins |\n|---|---|---|---|---|---|---|\n")
		}
		_, plan, _ := strings.Cut(run.Plan, "== Optimized Execution Plan ==")
		t.Logf("Flink's plan of query %d:%s", v.Number, plan)
		deleted, inserted := run.Phases[3], run.Phases[4]
		v.checkFlink(t, deleted.Rows, v.afterDeletes)
		v.checkFlink(t, inserted.Rows, v.afterInserts)
		rate := changes.count / (deleted.Seconds + inserted.Seconds)
		fmt.Printf("| %d | %.0f | %.0f | %.1f | %.1f | %s | %d |\n", v.Number, v.rate, rate, v.rate/rate, v.rateBySQL/rate,
			multiJoinInputs(plan), strings.Count(plan, "Join(joinType="))
		logRatios, logRatiosBySQL = logRatios+math.Log(v.rate/rate), logRatiosBySQL+math.Log(v.rateBySQL/rate)
	}
	fmt.Printf("| geometric mean | | | %.1f | %.1f | | |\n", math.Exp(logRatios/float64(len(views))), math.Exp(logRatiosBySQL/float64(len(views))))
}

// multiJoinInputs lists the number of inputs of each multi-way join. Flink merges only joins that share a key.
func multiJoinInputs(plan string) string {
	var inputs []string
	for _, match := range regexp.MustCompile(`MultiJoin\(.*joinTypes=\[(.*?)\]`).FindAllStringSubmatch(plan, -1) {
		inputs = append(inputs, strconv.Itoa(strings.Count(match[1], ",")+2))
	}
	return strings.Join(inputs, ", ")
}

// checkFlink compares a result of Flink with one of Millrace. Flink rounds the quotient of two decimals to six places.
func (q query) checkFlink(t *testing.T, flink [][]*string, millrace [][][]byte) {
	t.Helper()
	for _, row := range millrace {
		for c, value := range row {
			if x, err := strconv.ParseFloat(string(value), 64); err == nil && q.Floats[c] {
				row[c] = strconv.AppendFloat(nil, x, 'f', 6, 64)
			}
		}
	}
	q.Rows = flink
	q.checkSorted(t, millrace)
}

// flinkRequest writes the files of the phases, and returns the input of FlinkViews.java.
func (s *suite) flinkRequest(t *testing.T, changes refresh, views []measuredView) []byte {
	dir := t.TempDir()
	settings := map[string]string{"io.tmp.dirs": dir, "execution.checkpointing.dir": "file://" + dir}
	for _, setting := range strings.Fields(flinkSettings + " " + strings.ReplaceAll(*flinkOverride, ",", " ")) {
		name, value, _ := strings.Cut(setting, "=")
		settings[name] = value
	}
	files := map[string][]byte{}
	add := func(file, prefix, csv string) {
		for line := range strings.Lines(csv) {
			files[file] = append(append(files[file], prefix...), line...)
		}
	}
	load, deletes, inserts := filepath.Join(dir, "load"), filepath.Join(dir, "deletes"), filepath.Join(dir, "inserts")
	var tables []map[string]any
	for _, table := range s.Tables {
		data, err := os.ReadFile(table.Path)
		if err != nil {
			t.Fatal(err)
		}
		add(load, table.Name+"+", string(data))
		columns := table.Columns[:len(table.Columns)-1] // the last is the primary key
		tables = append(tables, map[string]any{"name": table.Name, "columns": columns, "key": strings.Split(primaryKeys[table.Name], ", ")})
	}
	for _, b := range changes.batches {
		add(deletes, b.table+"-", b.csv)
		add(inserts, b.table+"+", b.csv)
	}
	for file, data := range files {
		if err := os.WriteFile(file, data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	var queries []string
	for _, v := range views {
		queries = append(queries, crossProduct.ReplaceAllString(strings.TrimRight(v.Text, "; \n"), "part, lineitem, supplier"))
	}
	request, err := json.Marshal(map[string]any{
		"settings": settings, "tables": tables, "queries": queries, "phases": []string{load, deletes, inserts, deletes, inserts},
		"upserts": *flinkUpserts,
	})
	if err != nil {
		t.Fatal(err)
	}
	return request
}
