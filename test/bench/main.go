// Command bench measures the built binary (bin/millrace) from outside: real processes on loopback ports, data in a
// temporary folder. It prints a table and writes the same to bench.json, one object a line.
//
// These machines are noisy: compare ratios within one run, with nothing else running.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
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

func main() {
	quick := flag.Bool("quick", false, "within a minute: fewer figures, shorter runs")
	peers := flag.Bool("peers", false, "appends beside Kafka, then Nexmark beside Flink: three warmed-up runs of each in turn, and the ratios")
	dir := flag.String("peers-dir", "test/bench/peers", "where the peers' scripts are")
	failover := flag.Bool("failover", false, "only: how long appends stop when a node is lost; with -peers beside Kafka")
	state := flag.Bool("state", false, "only: how long a view of 1 GB lacks the newest tick when a node is lost")
	move := flag.Bool("move", false, "only: a node joins, and one is drained, with 5 GB of log and 1 GB of view state, under load")
	growth := flag.Bool("growth", false, "only: what a record costs with 1 to 1,000 views, with 1 to 12 nodes, and with state of 1 to 40 times the memory")
	memory := flag.Bool("memory", false, "only: the memory of a node whose state is ten times as large as --memory, and whether its answers are right")
	kafkaRounds := flag.Int("kafka-rounds", 5, "of Kafka, with -failover -peers; some 45 seconds each")
	kafka := flag.Bool("kafka", false, "only: Kafka's own performance tools against one node and three; with -peers Kafka beside, run by run")
	var nex nexmark
	queries := flag.Bool("nexmark", false, "only: Nexmark's queries on one node, from events that are made and from the log; with -peers beside Flink")
	nex.flags()
	var scale scaling
	scale.flags()
	pipeline := flag.Bool("pipeline", false, "only: Nexmark as JSON from a Kafka producer to a visible result; with -peers beside Kafka and Flink")
	files := flag.Bool("files", false, "only: millrace send of a JSON file, and a full scan of its records; with -peers beside DuckDB")
	history := flag.Bool("history", false, "only: the CPU time of queries over 2 and 20 million sealed records; with -peers beside ClickHouse and DuckDB; -only selects logs or samples")
	queues := flag.Bool("queues", false, "only: jobs per CPU second, and the memory of a backlog; with -peers beside Kafka and RabbitMQ; -only selects cpu or memory")
	cost := flag.Bool("cost", false, "only: CPU time, throughput and p99, paired with -baseline, and with and without a scrub; -only selects nodes=1, nodes=3 or scrub")
	defaults := flag.Bool("defaults", false, "only: the CPU time of a stream with default settings and all background work, paired with -baseline; with -peers beside ClickHouse and Kafka; -only selects never, views, queried, replicated, plain, steady or half")
	var compare comparison
	compare.flags()
	var served serving
	byKey := flag.Bool("serving", false, "only: reads, updates and transfers by key and COPY, beside PostgreSQL; -only selects read, read1, simple, view, update, copy or transfer")
	served.flags()
	rounds := flag.Int("rounds", 50, "of kill -9, with -failover; a fifth as many of the other faults")
	only := flag.String("only", "", "comma-separated: append, views, many (small views over one stream), latency, start, idle; with -growth: views, nodes, state; with -failover: kill, hang, quiet, handover, rolling, alarms; with -nexmark: q0 to q23, patterns; with -pipeline: latency, q0 to q23, or state alone; with -peers: append, q0 to q23")
	like := flag.String("like", "", "with -only append, also beside Kafka: comma-separated settings to measure alone: nodes=1, nodes=3, 100, 1024, json, random, none, s2; with -only latency: nodes=1, nodes=3, plain, views, rest, query, history, deletion, half")
	binary := flag.String("binary", "bin/millrace", "what to measure")
	serve := flag.String("serve", "", "more flags of the nodes, such as --memory=1GiB; -memory and -growth set their own")
	file := flag.String("out", "bench.json", "where the figures go")
	latencyTime := flag.Duration("latency-time", time.Minute, "with -only latency: the length of each run, except beside a query or a backfill")
	halfRate := flag.Int("half-rate", 0, "with -only latency: the records per second of the load half, so that two builds get the same; 0: half of the measured maximum")
	flag.Parse()
	scale.profiles = nex.profiles
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, func(b *bench) error {
		b.quick, b.peers, b.likes = *quick, *dir, strings.Split(*like, ",")
		b.latencyTime, b.halfRate = *latencyTime, *halfRate
		b.extra, nex.flink = strings.Fields(*serve), *peers
		switch {
		case *failover:
			if !*peers {
				*kafkaRounds = 0
			}
			return b.failovers(*rounds, *only, *kafkaRounds)
		case *cost:
			return b.costs(compare, *only)
		case *defaults:
			return b.defaultsTable(compare, nex, *only)
		case *queues:
			return b.queueTables(nex, *peers, *only)
		case *files:
			return b.filesTable(nex, compare)
		case *history:
			return b.historyTables(nex, compare, *only)
		case *pipeline:
			return b.pipelineTable(nex, compare, *only)
		case *kafka:
			return b.kafkaTable(*peers)
		case *byKey:
			return b.serving(served, *only)
		case *move:
			return b.moves()
		case *memory:
			return b.memoryBounds()
		case *growth:
			return b.growth(*only, scale)
		case *state:
			return b.stateLoss()
		case *queries:
			return b.nexmark(nex, *only)
		case *peers:
			var err error
			if wanted(*only, "append") {
				err = b.besideKafka()
			}
			if *only == "append" {
				return err
			}
			return errors.Join(err, b.nexmark(nex, *only))
		}
		return b.figures(*only, scale)
	}, *binary, *file)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, do func(*bench) error, binary, file string) error {
	binary, err := filepath.Abs(binary)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "millrace-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	out, err := os.Create(file)
	if err != nil {
		return err
	}
	defer out.Close()
	return do(&bench{ctx: ctx, binary: binary, dir: dir, out: out})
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
