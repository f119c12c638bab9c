package main

// The history benchmark loads generated web logs and sensor samples with millrace send, waits until they are sealed, and measures the
// CPU time of queries. ClickHouse (as the library chdb) and DuckDB load the same files into their own storage, with default settings and
// no index except ClickHouse's sorting key. Every system runs a query once before it is measured, and all results are compared.

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/record"
)

const (
	chdbVersion = "4.6.0"
	// historySeconds is the least CPU time for which a query is repeated. The clock of another process has a resolution of 10 ms.
	historySeconds = 1.0
	// sealingRest is the time without work after which a node has sealed everything. It exceeds the wait for a quiet log.
	sealingRest = 9 * time.Second
)

// historyRun is what one system measured on one dataset. The peers' script prints it as JSON.
type historyRun struct {
	System  string
	Bytes   float64 // stored
	Queries []historyResult

	columnBytes, sealingCPU float64 // of Millrace
}

type historyResult struct {
	CPU  float64 // seconds
	Rows [][]string
}

// historyTables runs the benchmark and prints its tables in Markdown.
func (b *bench) historyTables(x nexmark, c comparison, only string) error {
	sizes := []int{2_000_000, 20_000_000}
	if x.events > 0 {
		sizes = []int{x.events}
	}
	for _, n := range sizes {
		for i := range datasets {
			if d := &datasets[i]; wanted(only, d.Name) {
				if err := b.historyTable(d, n, x.flink, c.baseline); err != nil {
					return fmt.Errorf("%d %s: %w", n, d.Name, err)
				}
			}
		}
	}
	return nil
}

func (b *bench) historyTable(d *dataset, n int, peers bool, baseline string) error {
	file := filepath.Join(b.dir, d.Name+".jsonl")
	defer os.Remove(file)
	size, err := d.write(file, n)
	if err != nil {
		return err
	}
	own, err := b.ownHistory("Millrace", b.binary, d, file)
	if err != nil {
		return err
	}
	all := []historyRun{own}
	if peers {
		runs, err := b.peerHistory(d, file)
		if err != nil {
			return err
		}
		all = append(all, runs...)
	}
	if baseline != "" {
		run, err := b.ownHistory("baseline", baseline, d, file)
		if err != nil {
			return err
		}
		all = append(all, run)
	}
	for _, other := range all[1:] {
		for q, result := range other.Queries {
			if !slices.EqualFunc(result.Rows, own.Queries[q].Rows, slices.Equal) {
				return fmt.Errorf("%s: Millrace returns %q, and %s returns %q", d.Queries[q].Name, own.Queries[q].Rows, other.System, result.Rows)
			}
		}
	}
	return b.reportHistory(d, n, size, all)
}

func (b *bench) ownHistory(name, binary string, d *dataset, file string) (run historyRun, err error) {
	with := *b
	with.binary, with.dir, run.System = binary, filepath.Join(b.dir, "run"), name
	if err := os.Mkdir(with.dir, 0o755); err != nil {
		return run, err
	}
	defer os.RemoveAll(with.dir)
	c, err := with.cluster(1, partitionsFor(1))
	if err != nil {
		return run, err
	}
	defer c.stop()
	var columns []string
	for _, column := range d.Columns {
		columns = append(columns, column[0]+" "+column[1])
	}
	if _, err := c.client.Exec(b.ctx, fmt.Sprintf("CREATE STREAM %s (%s) WITH (seal_after = 0)", d.Name, strings.Join(columns, ", "))); err != nil {
		return run, err
	}
	if said, err := exec.CommandContext(b.ctx, binary, "send", d.Name, file, "--addr", c.procs[0].grpc).CombinedOutput(); err != nil {
		return run, fmt.Errorf("send: %w: %s", err, said)
	}
	if run.sealingCPU, err = b.awaitSealed(c); err != nil {
		return run, err
	}
	if run.Bytes, run.columnBytes, err = storedBytes(c.procs[0], d.Name); err != nil {
		return run, err
	}
	for _, q := range d.Queries {
		result, err := b.measureQuery(c, q.Text)
		if err != nil {
			return run, fmt.Errorf("%s: %w", q.Name, err)
		}
		run.Queries = append(run.Queries, result)
	}
	return run, nil
}

// awaitSealed waits until the node has been at rest for a while, and returns the CPU seconds that it used until then. They include the
// summaries and the count of dead letters.
func (b *bench) awaitSealed(c *nodes) (cpu float64, err error) {
	begin := c.cpu()
	for rested := time.Now(); time.Since(rested) < sealingRest; {
		before := c.cpu()
		if err := retry.Pause(b.ctx, time.Second); err != nil {
			return 0, err
		}
		if c.cpu()-before > 0.05 {
			rested = time.Now()
		}
	}
	return c.cpu() - begin, nil
}

// storedBytes returns the size of a stream's batches and column files together, and that of its column files.
func storedBytes(p *proc, stream string) (all, columns float64, err error) {
	resp, err := http.Get("http://" + p.http + "/debug/keys")
	if err != nil {
		return 0, 0, err
	}
	defer resp.Body.Close()
	var counts map[string]struct{ Bytes float64 }
	err = json.NewDecoder(resp.Body).Decode(&counts)
	columns = counts["log/column files/"+stream].Bytes
	return counts["log/batches/"+stream].Bytes + columns, columns, err
}

func (b *bench) measureQuery(c *nodes, query string) (result historyResult, err error) {
	if result.Rows, err = b.textRows(c, query); err != nil {
		return result, err
	}
	begin := c.cpu()
	for repeats := 1.0; ; repeats++ {
		if _, err := b.textRows(c, query); err != nil {
			return result, err
		}
		if used := c.cpu() - begin; used >= historySeconds {
			result.CPU = used / repeats
			return result, nil
		}
	}
}

func (b *bench) textRows(c *nodes, query string) (out [][]string, err error) {
	rows, err := c.client.Query(b.ctx, query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var row []string
		for _, v := range rows.Values() {
			row = append(row, string(record.AppendTextValue(nil, v)))
		}
		out = append(out, row)
	}
	return out, rows.Err()
}

// peerHistory measures ClickHouse and DuckDB.
func (b *bench) peerHistory(d *dataset, file string) (runs []historyRun, err error) {
	for _, system := range []string{"ClickHouse", "DuckDB"} { // each in a process of its own, because its background threads count
		dir := filepath.Join(b.dir, system)
		said, err := b.historyScript(d, "measure.py", system, file, dir)
		run := historyRun{System: system}
		if err = errors.Join(cmp.Or(err, json.Unmarshal(said, &run)), os.RemoveAll(dir)); err != nil {
			return nil, fmt.Errorf("%s: %w", system, err)
		}
		runs = append(runs, run)
	}
	return runs, nil
}

// historyScript returns the output of a script for a dataset. It installs the Python packages of ClickHouse and DuckDB the first time.
func (b *bench) historyScript(d *dataset, script string, args ...string) ([]byte, error) {
	packages := peerCache("history-" + chdbVersion + "-" + duckdbVersion)
	if _, err := os.Stat(packages); err != nil {
		pip := exec.CommandContext(b.ctx, "python3", "-m", "pip", "install", "-q", "--target", packages, "chdb=="+chdbVersion, "duckdb=="+duckdbVersion)
		if said, err := pip.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("pip: %w: %s", err, said)
		}
	}
	described, err := json.Marshal(d)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(b.ctx, "python3", append([]string{"-B", filepath.Join(b.peers, "history", script)}, args...)...)
	cmd.Env, cmd.Stdin, cmd.Stderr = append(os.Environ(), "PYTHONPATH="+packages), bytes.NewReader(described), os.Stderr
	return cmd.Output()
}

// reportHistory prints CPU times in milliseconds, and Millrace's relative to the second system's.
func (b *bench) reportHistory(d *dataset, n, jsonBytes int, all []historyRun) (err error) {
	header, own, other := []string{fmt.Sprintf("%d %s: CPU ms", n, d.Name)}, all[0], all[min(1, len(all)-1)]
	for _, run := range all {
		header = append(header, run.System)
	}
	printHeader(append(header, "relative to "+other.System)...)
	line := func(name, metric, unit string, value func(historyRun) float64) {
		cells := []string{name}
		for _, run := range all {
			cells = append(cells, number(value(run)))
			err = errors.Join(err, b.write(row{metric, value(run), unit, map[string]any{"system": run.System, "dataset": d.Name, "records": n, "query": name}}))
		}
		printRow(append(cells, fmt.Sprintf("%.2f", value(own)/value(other)))...)
	}
	for q, query := range d.Queries {
		line(query.Name, "history_query", "ms", func(run historyRun) float64 { return 1000 * run.Queries[q].CPU })
		if q+1 < len(d.Queries) && d.Queries[q+1].group == query.group {
			continue
		}
		line("**geometric mean of the "+query.group+"**", "history_mean", "ms", func(run historyRun) float64 {
			var times runs
			for k, result := range run.Queries {
				if d.Queries[k].group == query.group {
					times = append(times, 1000*result.CPU)
				}
			}
			return times.geometricMean()
		})
	}
	line(fmt.Sprintf("bytes per record (JSON: %d)", jsonBytes/n), "history_size", "bytes", func(run historyRun) float64 { return run.Bytes / float64(n) })
	fmt.Printf("\nOf Millrace's bytes per record, %.1f are in column files. After the load, sealing took %.2f CPU seconds per million records.\n\n",
		own.columnBytes/float64(n), own.sealingCPU/float64(n)*1e6)
	return err
}
