// Command bench runs the benchmarks of the manual: go run ./test/bench NAME [FLAGS], or make bench-NAME. Without a name, it lists them.
//
// It measures bin/millrace from outside, with real processes on loopback ports and data in a temporary directory. It prints a table, and writes
// the same results to bench.json, one object a line. Compare ratios within one run, on a machine that runs nothing else.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// bench is one run.
type bench struct {
	ctx    context.Context
	binary string
	dir    string // temporary
	out    *os.File
	quick  bool
	peers  string   // folder of the peers' scripts
	extra  []string // flags of the nodes that are started
	likes  []string // see like

	latencyTime time.Duration // of each run that measures latency
	halfRate    int           // records/s of the load "half"; 0: half of the measured maximum

	collect func(name string, value float64) // unless it is nil, it receives the figures that report would print
}

// options are the flags of the benchmarks that run in this process.
type options struct {
	binary, out, peersDir         string
	only, like, serve             string
	quick, peers                  bool
	rounds, kafkaRounds, halfRate int
	latencyTime                   time.Duration

	nexmark    nexmark
	scaling    scaling
	comparison comparison
	serving    serving
}

func (o *options) declare(flags *flag.FlagSet) {
	flags.StringVar(&o.binary, "binary", defaultBinary, "the binary to measure")
	flags.StringVar(&o.out, "out", "bench.json", "the file for the results")
	flags.StringVar(&o.only, "only", "", "the parts of the benchmark to run, comma-separated")
	flags.StringVar(&o.like, "like", "", "the settings to measure, comma-separated. With -only append: nodes=1, nodes=3, 100, 1024, json, random, none, s2. With -only latency: nodes=1, nodes=3, plain, views, rest, query, history, deletion, half")
	flags.StringVar(&o.serve, "serve", "", "more flags of the nodes, such as --memory=1GiB; memory and growth set their own")
	flags.BoolVar(&o.quick, "quick", false, "fewer and shorter runs")
	flags.BoolVar(&o.peers, "peers", false, "measure other systems too")
	flags.StringVar(&o.peersDir, "peers-dir", "test/bench/peers", "the directory of the other systems' scripts")
	flags.IntVar(&o.rounds, "rounds", 50, "with failover: rounds of kill -9; the other faults get a fifth as many")
	flags.IntVar(&o.kafkaRounds, "kafka-rounds", 5, "with failover -peers: Kafka's rounds, of about 45 seconds each")
	flags.DurationVar(&o.latencyTime, "latency-time", time.Minute, "with -only latency: the length of each run, except beside a query or a backfill")
	flags.IntVar(&o.halfRate, "half-rate", 0, "with -only latency: the records per second of the load half, so that two builds get the same; 0: half of the measured maximum")
	o.nexmark.declare(flags)
	o.scaling.declare(flags)
	o.comparison.declare(flags)
	o.serving.declare(flags)
}

const defaultBinary = "bin/millrace"

func main() {
	if len(os.Args) < 2 || os.Args[1] == "list" {
		list()
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var err error
	switch m, ok := lookUp(os.Args[1]); {
	case !ok:
		err = fmt.Errorf("there is no benchmark %q; make bench-list lists them", os.Args[1])
	case m.run == nil:
		err = runTest(ctx, m, os.Args[2:])
	default:
		err = measure(ctx, m, os.Args[2:])
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func list() {
	fmt.Print("Usage: make bench-NAME FLAGS=\"...\". Where a benchmark runs beside other systems, -peers=false omits them.\n\n")
	for _, m := range benchmarks {
		fmt.Printf("%-12s %s\n", m.name, m.summary)
	}
}

func lookUp(name string) (benchmark, bool) {
	i := slices.IndexFunc(benchmarks, func(m benchmark) bool { return m.name == name })
	if i < 0 {
		return benchmark{}, false
	}
	return benchmarks[i], true
}

// runTest runs a benchmark that is part of a package's tests.
func runTest(ctx context.Context, m benchmark, args []string) error {
	binary, err := filepath.Abs(defaultBinary)
	if err != nil {
		return err
	}
	// With -C and no package argument, go test prints results as they appear.
	test := []string{"test", "-C", m.dir, "-vet=off", "-tags", "bench,pebblegozstd", "-timeout", "0", "-run", "^$"}
	cmd := exec.CommandContext(ctx, "go", append(test, m.arguments(args)...)...)
	cmd.Env = append(os.Environ(), "MILLRACE_SYSTEMS=all", "MILLRACE_BINARY="+binary)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	// An interrupt reaches the whole process group. Killing go test would prevent its cleanup.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	return cmd.Run()
}

// measure runs a benchmark in this process.
func measure(ctx context.Context, m benchmark, args []string) error {
	var o options
	flags := flag.NewFlagSet(m.name, flag.ExitOnError)
	o.declare(flags)
	_ = flags.Parse(m.arguments(args)) // it exits after an error
	if flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	o.scaling.profiles, o.nexmark.flink = o.nexmark.profiles, o.peers

	binary, err := filepath.Abs(o.binary)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "millrace-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	out, err := os.Create(o.out)
	if err != nil {
		return err
	}
	defer out.Close()
	return m.run(&bench{ctx: ctx, binary: binary, dir: dir, out: out, quick: o.quick, peers: o.peersDir, extra: strings.Fields(o.serve),
		likes: strings.Split(o.like, ","), latencyTime: o.latencyTime, halfRate: o.halfRate}, &o)
}

// length is that of a measured append run.
func (b *bench) length() time.Duration {
	if b.quick {
		return 2 * time.Second
	}
	return 6 * time.Second
}

// figures measures what make bench shows, or the parts of it that only names.
func (b *bench) figures(only string, scale scaling) error {
	parts := []struct {
		name string
		run  func() error
	}{
		{"start", b.start}, {"append", b.appends}, {"views", b.views}, {"many", b.manyViews}, {"latency", b.latency}, {"idle", func() error { return b.idle(scale) }},
	}
	for _, p := range parts {
		if !wanted(only, p.name) {
			continue
		}
		if err := p.run(); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
	}
	return nil
}

// wanted tells whether a part is among those that a comma-separated list names; an empty one names all.
func wanted(only, part string) bool {
	return only == "" || strings.Contains(","+only+",", ","+part+",")
}

// row is one figure.
type row struct {
	Name     string         `json:"name"`
	Value    float64        `json:"value"`
	Unit     string         `json:"unit"`
	Settings map[string]any `json:"settings,omitempty"`
}

// report prints a figure and writes it to bench.json.
func (b *bench) report(name string, value float64, unit string, settings map[string]any) error {
	if b.collect != nil {
		b.collect(name, value)
		return nil
	}
	if err := b.write(row{name, value, unit, settings}); err != nil {
		return err
	}
	var at []string
	for _, k := range []string{"query", "record_bytes", "payload", "partitions", "replicas", "compression", "keys", "views", "rate", "linger_ms", "beside", "flush", "state_mb", "log_mb", "acked_s", "gone_s"} {
		if v, ok := settings[k]; ok {
			at = append(at, fmt.Sprintf("%s=%v", k, v))
		}
	}
	fmt.Printf("%-34s %14s %-10s %s\n", name, number(value), unit, strings.Join(at, " "))
	return nil
}

// write writes a figure to bench.json.
func (b *bench) write(r row) error {
	line, err := json.Marshal(r)
	if err != nil {
		return err
	}
	_, err = b.out.Write(append(line, '\n'))
	return err
}

func number(v float64) string {
	switch {
	case v >= 1000:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.3f", v)
}
