package main

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// serving holds the options of the benchmark of reads and writes by key, beside PostgreSQL.
type serving struct {
	length   time.Duration
	runs     int
	copyRows int
	before   string
	tools    string
}

func (s *serving) declare(flags *flag.FlagSet) {
	flags.DurationVar(&s.length, "serving-time", 6*time.Second, "with serving: the length of each run, in whole seconds")
	flags.IntVar(&s.runs, "serving-runs", 3, "with serving: the runs of each server, which alternate")
	flags.IntVar(&s.copyRows, "copy-rows", 1_000_000, "with serving: the rows of each load")
	flags.StringVar(&s.before, "before", "", "with serving: an earlier Millrace binary to measure as well")
	flags.StringVar(&s.tools, "postgres", "/usr/lib/postgresql/15/bin", "with serving: the directory of PostgreSQL's programs")
}

const (
	servedRows     = 100_000
	servedAccounts = 10_000
	itemColumns    = "(id BIGINT PRIMARY KEY, n BIGINT, note TEXT)"

	randomItem     = "\\set id random(1, 100000)\n"
	readScript     = randomItem + "SELECT n, note FROM items WHERE id = :id;\n"
	viewScript     = randomItem + "SELECT total FROM totals WHERE id = :id;\n"
	updateScript   = randomItem + "UPDATE items SET n = n + 1 WHERE id = :id;\n"
	transferScript = `\set a random(1, 10000)
\set b random(1, 10000)
BEGIN;
UPDATE accounts SET balance = balance - 1 WHERE id = :a;
UPDATE accounts SET balance = balance + 1 WHERE id = :b;
COMMIT;
`
)

// servingCase is one row of the table.
type servingCase struct {
	name, title string
	replicated  bool   // three nodes, beside PostgreSQL with a synchronous standby
	script      string // for pgbench; empty for COPY
	protocol    string
	clients     int
	check       string // a query that must return true afterwards; may be empty
}

var servingCases = []servingCase{
	{name: "read", title: "Read by key, prepared, 16 clients", script: readScript, protocol: "prepared", clients: 16},
	{name: "read1", title: "Read by key, prepared, 1 client", script: readScript, protocol: "prepared", clients: 1},
	{name: "simple", title: "Read by key, not prepared, 16 clients", script: readScript, protocol: "simple", clients: 16},
	{name: "view", title: "Read of a view by key, prepared, 16 clients", script: viewScript, protocol: "prepared", clients: 16},
	{name: "read3", title: "Read by key, through one of three nodes", replicated: true, script: readScript, protocol: "prepared", clients: 16},
	{name: "view3", title: "Read of a view by key, through one of three nodes", replicated: true, script: viewScript, protocol: "prepared", clients: 16},
	{name: "update", title: "Update by key, prepared, 16 clients", script: updateScript, protocol: "prepared", clients: 16},
	{name: "copy", title: "`COPY` into a table with a primary key, rows"},
	{name: "transfer", title: "Transfers, replicated, 8 clients", replicated: true, script: transferScript, protocol: "simple", clients: 8,
		check: "SELECT sum(balance) = sum(id) FROM accounts"},
	{name: "transfer64", title: "Transfers, replicated, 64 clients", replicated: true, script: transferScript, protocol: "simple", clients: 64,
		check: "SELECT sum(balance) = sum(id) FROM accounts"},
}

// sqlServer is a running server that is measured.
type sqlServer struct {
	name    string
	address string         // host:port
	kafka   string         // host:port; empty for PostgreSQL
	cpu     func() float64 // seconds, of all its processes
	stop    func()
}

// servingResult has the runs of one case on one server.
type servingResult struct{ rate, cpu runs }

// serving prints the cases that only names as Markdown tables.
func (b *bench) serving(s serving, only string) error {
	var names []string
	for _, c := range servingCases {
		names = append(names, c.name)
	}
	for _, c := range tableCases {
		names = append(names, c.name)
	}
	for name := range strings.SplitSeq(only, ",") {
		if only != "" && !slices.Contains(names, name) {
			return fmt.Errorf("unknown case %q; -only accepts %s", name, strings.Join(names, ", "))
		}
	}
	if s.length < time.Second || s.runs < 1 || s.copyRows < 1 {
		return fmt.Errorf("-serving-time must be at least 1s, and -serving-runs and -copy-rows at least 1")
	}
	if err := b.servingRates(s, only); err != nil {
		return err
	}
	return b.tableCosts(s, only)
}

func (b *bench) servingRates(s serving, only string) error {
	if !slices.ContainsFunc(servingCases, func(c servingCase) bool { return wanted(only, c.name) }) {
		return nil
	}
	if s.before == "" {
		fmt.Println("| Operations/s | Millrace | PostgreSQL | Ratio | Server CPU, µs per operation |\n|---|---|---|---|---|")
	} else {
		fmt.Println("| Operations/s | Millrace | PostgreSQL | Millrace before | Ratio | Ratio before | Server CPU, µs per operation |\n|---|---|---|---|---|---|---|")
	}
	for _, c := range servingCases {
		if !wanted(only, c.name) {
			continue
		}
		if err := b.servingCase(s, c); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

// servingCase measures one case on new servers, so that no case pays for the background work of an earlier one.
func (b *bench) servingCase(s serving, c servingCase) error {
	starts := []func() (*sqlServer, error){
		func() (*sqlServer, error) { return b.startMillrace("Millrace", b.binary, c.replicated) },
		func() (*sqlServer, error) { return b.startPostgres(s.tools, c.replicated) },
	}
	if s.before != "" {
		starts = append(starts, func() (*sqlServer, error) { return b.startMillrace("Millrace before", s.before, c.replicated) })
	}
	var servers []*sqlServer
	for _, start := range starts {
		server, err := start()
		if err != nil {
			return err
		}
		defer server.stop()
		servers = append(servers, server)
		if err := b.loadServed(s, server, c); err != nil {
			return err
		}
	}
	results := make([]servingResult, len(servers))
	warm := s
	warm.length, warm.copyRows = max(time.Second, s.length/3), max(1, s.copyRows/10)
	for run := -1; run < s.runs; run++ {
		for i, server := range servers {
			size, result := s, &results[i]
			if run < 0 {
				size, result = warm, &servingResult{}
			}
			if err := b.servingRun(size, server, c, result); err != nil {
				return fmt.Errorf("%s: %w", server.name, err)
			}
		}
	}
	return b.reportServing(c, servers, results)
}

func (b *bench) startMillrace(name, binary string, replicated bool) (*sqlServer, error) {
	with, n := *b, 1
	with.binary, with.extra = binary, append(slices.Clone(b.extra), "--pg", "127.0.0.1:0")
	if replicated {
		n = 3
	}
	c, err := with.cluster(n, 8)
	if err != nil {
		return nil, err
	}
	return &sqlServer{name: name, address: c.procs[0].pg, kafka: c.procs[0].kafka, cpu: c.cpu, stop: c.stop}, nil
}

// loadServed creates the tables that a case uses.
func (b *bench) loadServed(s serving, server *sqlServer, c servingCase) error {
	var script bytes.Buffer
	switch c.script {
	case "":
		return nil
	case transferScript:
		script.WriteString("CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance BIGINT);\nCOPY accounts FROM STDIN CSV;\n")
		for id := 1; id <= servedAccounts; id++ {
			fmt.Fprintf(&script, "%d,%d\n", id, id)
		}
	default:
		script.WriteString("CREATE TABLE items " + itemColumns + ";\nCOPY items FROM STDIN CSV;\n")
		writeItems(&script, servedRows)
	}
	script.WriteString("\\.\n")
	if c.script == viewScript {
		script.WriteString("CREATE MATERIALIZED VIEW totals AS SELECT id, max(n) AS total FROM items GROUP BY id;\nSELECT count(*) FROM totals;\n")
	}
	if server.name == postgresName {
		if c.script == viewScript {
			script.WriteString("CREATE UNIQUE INDEX ON totals (id);\n")
		}
		script.WriteString("VACUUM ANALYZE;\n")
	}
	_, err := b.psql(s, server, &script, "-f", "-")
	return err
}

func writeItems(w io.Writer, n int) {
	for id := 1; id <= n; id++ {
		fmt.Fprintf(w, "%d,%d,item number %d\n", id, id, id)
	}
}

var (
	pgbenchCount = regexp.MustCompile(`actually processed: (\d+)`)
	pgbenchRate  = regexp.MustCompile(`tps = ([\d.]+)`)
)

// servingRun adds one run to a result.
func (b *bench) servingRun(s serving, server *sqlServer, c servingCase, result *servingResult) error {
	if c.script == "" {
		return b.copyRun(s, server, result)
	}
	cpu := server.cpu()
	out, err := b.postgresClient(s, server, strings.NewReader(c.script), "pgbench", "-n", "-f", "-", "-M", c.protocol, "--max-tries=1000",
		"-c", strconv.Itoa(c.clients), "-j", strconv.Itoa(min(c.clients, 2)), "-T", strconv.Itoa(int(s.length.Seconds())))
	if err != nil {
		return err
	}
	cpu = server.cpu() - cpu
	count, rate := submatch(pgbenchCount, out), submatch(pgbenchRate, out)
	if count == 0 || rate == 0 {
		return fmt.Errorf("pgbench reported no transactions:\n%s", out)
	}
	result.rate, result.cpu = append(result.rate, rate), append(result.cpu, cpu*1e6/count)
	if c.check == "" {
		return nil
	}
	return b.expectTrue(s, server, c.check)
}

// submatch returns the number that a pattern captures, or 0.
func submatch(pattern *regexp.Regexp, text string) float64 {
	m := pattern.FindStringSubmatch(text)
	if m == nil {
		return 0
	}
	v, _ := strconv.ParseFloat(m[1], 64)
	return v
}

// copyRun loads a new table. The time lasts until a query returns the last row.
func (b *bench) copyRun(s serving, server *sqlServer, result *servingResult) error {
	data, err := os.CreateTemp(b.dir, "items-")
	if err != nil {
		return err
	}
	defer os.Remove(data.Name())
	defer data.Close()
	w := bufio.NewWriter(data)
	writeItems(w, s.copyRows)
	if err := w.Flush(); err != nil {
		return err
	}
	if _, err := data.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if _, err := b.psql(s, server, nil, "-c", "CREATE TABLE loaded "+itemColumns); err != nil {
		return err
	}
	cpu, began := server.cpu(), time.Now()
	if _, err := b.psql(s, server, data, "-c", "COPY loaded FROM STDIN CSV", "-c", fmt.Sprint("SELECT n FROM loaded WHERE id = ", s.copyRows)); err != nil {
		return err
	}
	rows := float64(s.copyRows)
	result.rate, result.cpu = append(result.rate, rows/time.Since(began).Seconds()), append(result.cpu, (server.cpu()-cpu)*1e6/rows)
	if err := b.expectTrue(s, server, fmt.Sprintf("SELECT count(*) = %d FROM loaded", s.copyRows)); err != nil {
		return err
	}
	_, err = b.psql(s, server, nil, "-c", "DROP TABLE loaded")
	return err
}

func (b *bench) expectTrue(s serving, server *sqlServer, query string) error {
	out, err := b.psql(s, server, nil, "-c", query)
	if err == nil && strings.TrimSpace(out) != "t" {
		return fmt.Errorf("%s returned %q", query, out)
	}
	return err
}

func (b *bench) psql(s serving, server *sqlServer, stdin io.Reader, args ...string) (string, error) {
	return b.postgresClient(s, server, stdin, "psql", append([]string{"-XAtq", "-v", "ON_ERROR_STOP=1"}, args...)...)
}

// postgresClient runs one of PostgreSQL's client programs against a server, and returns its output.
func (b *bench) postgresClient(s serving, server *sqlServer, stdin io.Reader, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(b.ctx, filepath.Join(s.tools, program), append(args, postgresURL(server.address))...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = stdin, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", program, err, &stderr)
	}
	return string(out), nil
}

// reportServing prints a row of the table. PostgreSQL is the second server.
func (b *bench) reportServing(c servingCase, servers []*sqlServer, results []servingResult) error {
	var rates, ratios, cpu []string
	for i, r := range results {
		rates, cpu = append(rates, r.rate.String()), append(cpu, number(r.cpu.median()))
		if i != 1 {
			ratios = append(ratios, fmt.Sprintf("%.2f", r.rate.median()/results[1].rate.median()))
		}
		err := b.write(row{"serving " + c.name, r.rate.median(), "ops/s", map[string]any{"server": servers[i].name, "runs": r.rate, "cpu_us": r.cpu}})
		if err != nil {
			return err
		}
	}
	fmt.Printf("| %s |\n", strings.Join(slices.Concat([]string{c.title}, rates, ratios, []string{strings.Join(cpu, " / ")}), " | "))
	return nil
}
