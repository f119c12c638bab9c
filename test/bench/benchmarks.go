package main

import (
	"errors"
	"strings"
)

// benchmark is what one target bench-NAME of the Makefile runs.
type benchmark struct {
	name    string
	summary string // what it measures, how long it takes, what it needs, and its most useful flags
	presets string // flags that precede those of the command line, which override them

	// Either run measures in this process, or the benchmark is a test in dir, because it shares its workload with the tests there.
	run func(*bench, *options) error
	dir string
}

var benchmarks = []benchmark{
	{name: "basics", summary: "startup, appends, views, latency and idle nodes; fifteen minutes; -only start, append, views, many, latency or idle",
		run: basics},
	{name: "quick", summary: "fewer and shorter runs of basics; one minute",
		presets: "-quick", run: basics},
	{name: "defaults", summary: "storing, replay, copies and latency with default settings and all background work, beside -baseline, ClickHouse and Kafka; half an hour; -only never, views, queried, replicated, plain, steady or half",
		presets: "-peers -latency-time 15s", run: func(b *bench, o *options) error { return b.defaultsTable(o.comparison, o.nexmark, o.only) }},
	{name: "pipeline", summary: "Nexmark from a Kafka producer to a visible result, beside Kafka and Flink; an hour; needs a JDK and Maven; -only latency, q0 to q23, or state alone; -format json or protobuf; -runs, -events",
		presets: "-peers", run: func(b *bench, o *options) error { return b.pipelineTable(o.nexmark, o.comparison, o.only) }},
	{name: "nexmark", summary: "Nexmark's queries on one node, from generated events and from the log; -peers adds Flink; -only q0 to q23, or patterns; -events",
		run: func(b *bench, o *options) error { return b.nexmark(o.nexmark, o.only) }},
	{name: "peers", summary: "appends beside Kafka, and Nexmark beside Flink; hours; needs a JDK, Maven and python3; -only append, or q0 to q23",
		presets: "-peers", run: besidePeers},
	{name: "kafka", summary: "Kafka's own performance tools against one node and three; twenty minutes; needs a JDK and Maven; -peers adds Kafka",
		run: func(b *bench, o *options) error { return b.kafkaTable(o.peers) }},
	{name: "serving", summary: "reads, updates and transfers by key, and loads and scans of a table, beside PostgreSQL 15; twenty minutes; -only read, read1, simple, view, read3, view3, update, copy, transfer, transfer64, load, upserts or analytics; -before",
		run: func(b *bench, o *options) error { return b.serving(o.serving, o.only) }},
	{name: "history", summary: "queries over 2 and 20 million sealed records, beside ClickHouse and DuckDB; needs python3 with pip and 10 GB of disk; -only logs or samples; -events, -baseline",
		presets: "-peers", run: func(b *bench, o *options) error { return b.historyTables(o.nexmark, o.comparison, o.only) }},
	{name: "files", summary: "millrace send of 10 million JSON records, and a scan of them beside DuckDB; needs python3 with pip and 2 GB of disk; -baseline",
		presets: "-peers", run: func(b *bench, o *options) error { return b.filesTable(o.nexmark, o.comparison) }},
	{name: "queues", summary: "jobs per CPU second beside Kafka and RabbitMQ, and the memory of a backlog; seven minutes; needs a JDK, Maven and micromamba; -only cpu or memory",
		presets: "-peers", run: func(b *bench, o *options) error { return b.queueTables(o.nexmark, o.peers, o.only) }},
	{name: "failover", summary: "how long appends pause when a node is killed, hangs or restarts; ten minutes; -peers adds Kafka; -only kill, hang, quiet, handover, rolling or alarms; -rounds",
		run: failover},
	{name: "state", summary: "how long a view of 1 GB lacks the newest tick when a node is lost; three minutes",
		run: func(b *bench, _ *options) error { return b.stateLoss() }},
	{name: "move", summary: "a fourth node joins 5 GB of log and 1 GB of view state under load, and then one is drained; ten minutes; needs 25 GB of disk",
		run: func(b *bench, _ *options) error { return b.moves() }},
	{name: "growth", summary: "the cost of a record with 1 to 1,000 views, 1 to 12 nodes, and state of 1 to 40 times the memory; half an hour; needs 30 GB of disk; -only views, nodes or state",
		run: func(b *bench, o *options) error { return b.growth(o.only, o.scaling) }},
	{name: "memory", summary: "the resident memory and the answers of a node with 256 MiB and 2.8 GB of state; five minutes; needs 10 GB of disk",
		run: func(b *bench, _ *options) error { return b.memoryBounds() }},
	{name: "cost", summary: "CPU time, throughput and p99, in pairs of runs with -baseline, and with and without a scrub; ten minutes; -only nodes=1, nodes=3 or scrub",
		presets: "-runs 10", run: func(b *bench, o *options) error { return b.costs(o.comparison, o.only) }},

	{name: "tpch", summary: "TPC-H beside DuckDB, with the default memory and with 256 MiB; -scale, -memory",
		dir: "test/oracles/tpc", presets: "-run ^TestSystemTPCHBesideDuckDB$ -scale 1"},
	{name: "firstscan", summary: "the first run of each TPC-H query after the load, beside DuckDB; three minutes; -scale",
		dir: "test/oracles/tpc", presets: "-run ^TestSystemTPCHAfterLoad$ -scale 0.2"},
	{name: "joins", summary: "the state and the CPU time of a star, of a lookup, and of skewed keys on three and six nodes; three minutes; -peers adds the star on DBSP, and needs Rust",
		dir: "test/features/joins", presets: "-run ^TestBench"},
	{name: "formats", summary: "CPU time for each record from the socket to a view: JSON and protobuf, by Kafka and by plain gRPC; four minutes",
		dir: "test/features/topics", presets: "-bench Formats -benchtime 3000000x -count 5"},
	{name: "tpchviews", summary: "TPC-H as views, under deletions and insertions; -scale, -queries, -orders, -rounds; -peers adds Flink, and needs a JDK and Maven; -upserts, -flink",
		dir: "test/oracles/tpc", presets: "-run ^TestSystemTPCHViews$ -scale 1"},
	{name: "metrics", summary: "ingestion, size, dashboard queries and memory beside Prometheus; 45 minutes; needs 8 GB of memory; -series, -scrapes, -peer=false",
		dir: "test/oracles/prometheus", presets: "-run ^TestSystemBench"},
	{name: "isolation", summary: "a well-behaved tenant beside each of 23 careless workloads; twelve minutes; -nodes, -only, -queue, -restart, -cgroup",
		dir: "test/features/isolation", presets: "-run ^TestBesideCarelessWorkloads$"},
	{name: "undisturbed", summary: "the speed from a producer to a view's result, in pairs of runs with -baseline; -pairs",
		dir: "test/features/isolation", presets: "-bench Undisturbed -benchtime 1x"},
	{name: "operators", summary: "ASOF JOIN, MATCH_RECOGNIZE and recursive views; -bench AsOf, Match or Recursion; -size",
		dir: "test/features/operators", presets: "-bench AsOf|Match|Recursion -size 100000"},
	{name: "geofence", summary: "moving points that are joined with polygons",
		dir: "test/oracles/spatial", presets: "-bench Geofence -benchtime 3x"},
	{name: "pruning", summary: "queries for the same rows, before and after a stream grows tenfold; -records",
		dir: "test/features/pruning", presets: "-bench Pruning -benchtime 5x -records 500000"},
	{name: "trace", summary: "TRACE of one group among 20 million sealed records, beside the ad hoc queries for it; three minutes; -records",
		dir: "test/features/trace", presets: "-bench Trace -benchtime 1x -records 20000000"},
	{name: "tiering", summary: "2 GB through three nodes with a slow archive; -tiering.mib",
		dir: "test/features/tiering", presets: "-bench Tiered -benchtime 1x -tiering.mib 2000"},
	{name: "subscribers", summary: "the latency and memory of server-sent events; -subscribers, -rate, -seconds, -policy",
		dir: "test/features/push", presets: "-bench Subscribers -benchtime 1x -subscribers 10000 -rate 10000 -seconds 60"},
	{name: "strict", summary: "reads with and without consistency = 'strict', in pairs of runs on one node and three; three minutes; -period, -pairs",
		dir: "test/features/strict", presets: "-bench Cost -benchtime 1x -period 800ms -pairs 5"},
	{name: "dashboards", summary: "the CPU time of twenty open dashboards; -period",
		dir: "test/features/dashboards", presets: "-bench Cost/different -benchtime 1x -period 12s"},
	{name: "postgres", summary: "the snapshot and lag of a PostgreSQL source, and the rate of a sink; needs PostgreSQL",
		dir: "connect/postgres", presets: "-bench Snapshot|Lag|Sink -benchtime 1x -count 3"},
	{name: "partitions", summary: "six loaded nodes grow from 8 to 64 partitions",
		dir: "test/features/grow", presets: "-bench Growth -benchtime 1x"},
	{name: "replace", summary: "a new select list for a large view, the p99 of another view meanwhile, and RECOMPUTE of one key; five minutes; -groups",
		dir: "test/features/replace", presets: "-bench LargeView -benchtime 1x -groups 10000000"},
	{name: "changes", summary: "the CPU time of an idle node and of a change, with 100 and 1,000 views",
		dir: "test/bench/objects", presets: "-bench Changes -benchtime 1x"},
	{name: "objects", summary: "a catalog with many streams, tables and views; -objects",
		dir: "test/bench/objects", presets: "-bench Catalog -benchtime 1x -objects 10000"},
	{name: "encryption", summary: "appends and scans with and without encryption",
		dir: "test/features/encryption", presets: "-bench Cost -benchtime 1x"},
	{name: "standby", summary: "the loss and duration of a failover to a standby; -load",
		dir: "test/features/standby", presets: "-bench Failover -benchtime 1x -load 29s"},
}

// arguments returns the benchmark's presets, followed by the given flags.
func (m benchmark) arguments(flags []string) []string {
	return append(strings.Fields(m.presets), flags...)
}

func basics(b *bench, o *options) error { return b.figures(o.only, o.scaling) }

func besidePeers(b *bench, o *options) (err error) {
	if wanted(o.only, "append") {
		err = b.besideKafka()
	}
	if o.only == "append" {
		return err
	}
	return errors.Join(err, b.nexmark(o.nexmark, o.only))
}

func failover(b *bench, o *options) error {
	if !o.peers {
		return b.failovers(o.rounds, o.only, 0)
	}
	return b.failovers(o.rounds, o.only, o.kafkaRounds)
}
