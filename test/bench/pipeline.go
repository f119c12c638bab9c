package main

// The pipeline benchmark measures the whole path from a Kafka producer to a visible result. One producer sends the same events, as JSON or protobuf, to
// Millrace, where a materialized view computes the query, and to Kafka, where Flink computes it with exactly-once checkpoints and RocksDB
// and commits the result to another topic. Each system has one node. The results of the first run are compared.
//
// Both systems are treated alike:
//
//   - The events are generated in advance, and the CPU time of the producer is not counted.
//   - The servers stay up for all queries, and begin with a run that is not measured.
//   - Each run starts its query and waits for the result of some warm-up events first, so planning and deployment are not measured.
//   - The systems take turns.
//
// Where they differ, the choice favors Kafka and Flink:
//
//   - Millrace acknowledges a batch after fsync. Kafka acknowledges it from the page cache.
//   - The CPU time of the JVMs' just-in-time compilers is not counted.
//   - Each kind of event has its own topic, so Flink does not read the kinds that a query does not use.
//   - Flink's sources know their last offsets. The job commits as soon as it reaches them, without waiting for the checkpoint interval.
//   - Flink's CPU time ends with the job. Millrace's includes any work that it defers, also of the warm-up, and seven
//     seconds of waiting for it. The table also shows Millrace's rate without that work.
//   - Flink has separate settings for throughput and for latency; see flinkThroughput and flinkLatency. Millrace runs with its defaults.
//   - Flink appends its result to a topic. Millrace stores an indexed view that can be queried.
//
// Peak memory is the sum of the servers' peak resident sizes. That of a JVM depends mostly on its heap settings.

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// comparison holds the flags of the benchmarks that run several systems in turn.
type comparison struct {
	runs      int
	baseline  string // an earlier binary of Millrace; may be empty
	codec     string
	format    string
	sealAfter string // the option of the streams of the binary under test; may be empty
}

func (c *comparison) declare(flags *flag.FlagSet) {
	flags.IntVar(&c.runs, "runs", besideRuns, "runs of each system, with pipeline, defaults, files and cost")
	flags.StringVar(&c.baseline, "baseline", "", "an earlier binary of Millrace to compare with, with pipeline, defaults, files and cost")
	flags.StringVar(&c.sealAfter, "seal-after", "", "the option seal_after of Millrace's streams, with pipeline, such as never")
	flags.StringVar(&c.format, "format", "json", "of the events, with pipeline: json, or protobuf for Nexmark's queries")
	flags.StringVar(&c.codec, "compression", "none", "of the producer, with pipeline: none, snappy, lz4 or zstd")
}

// pipelineSystem is a set of servers that accepts events through Kafka's protocol and maintains the result of one query at a time.
type pipelineSystem interface {
	// servers returns the system's name, its processes and its Kafka address.
	servers() *pipelineServers
	// start creates the topics and starts the query.
	start(ctx context.Context, w *workload) (pipelineJob, error)
}

// pipelineServers are the processes of a system.
type pipelineServers struct {
	name      string
	bootstrap string
	procs     []*proc
}

// pipelineJob is a running query.
type pipelineJob interface {
	// topic returns the name of the topic for an input of the workload, or for resultTopic.
	topic(name string) string
	// await returns when the result of the workload's first n events is visible.
	await(ctx context.Context, n int) error
	// finish makes the servers do the work that they deferred.
	finish(ctx context.Context) error
	// digest summarizes the result.
	digest(ctx context.Context) (digest, error)
	// drop stops the query and deletes its data.
	drop(ctx context.Context) error
}

// resultTopic is the name of the view, and of the topic with the result.
const resultTopic = "v"

// pipelineTimeout bounds one run.
const pipelineTimeout = 10 * time.Minute

// pipelineRuns are the measurements of one system with one workload.
type pipelineRuns struct {
	perSecond, perCPUSecond, rss runs // rss in MB
	untilVisible                 runs // perCPUSecond without deferred work
}

// pipeline is one invocation of the benchmark.
type pipeline struct {
	*bench
	comparison
	x       nexmark
	systems []pipelineSystem // the first is the binary under test

	managedMemory int64           // of Flink, in bytes
	messages      []pipelineInput // the inputs for which Flink needs protobuf classes
}

// pipelineTable runs the benchmark and prints its tables in Markdown. Progress goes to standard error.
func (b *bench) pipelineTable(x nexmark, c comparison, only string) error {
	p := &pipeline{bench: b, comparison: c, x: x, managedMemory: 2 << 30}
	if c.format != "json" && (c.format != "protobuf" || only == "state" || only == "latency") {
		return fmt.Errorf("-format %s: use json, or protobuf for Nexmark's queries", c.format)
	}
	if only == "state" {
		return p.stateTable()
	}
	var queries []string
	if only != "latency" {
		var err error
		if queries, err = x.queries(only); err != nil {
			return err
		}
	}
	events, err := newNexmarkEvents(x, c.format == "protobuf")
	if err != nil {
		return err
	}
	if events.protobuf {
		p.messages = events.inputs
	}
	stop, err := p.startSystems()
	defer stop()
	if err != nil {
		return err
	}
	if err := p.warmUp(events); err != nil {
		return fmt.Errorf("warm-up: %w", err)
	}
	// Latency comes first, because deleting the data of the other runs keeps the disk busy.
	if wanted(only, "latency") && !events.protobuf {
		if err := p.latencyTable(events); err != nil {
			return fmt.Errorf("latency: %w", err)
		}
	}
	var workloads []*workload
	for _, q := range queries {
		if q == patternsQuery || q == "q6" && x.flink { // Flink cannot run q6; see peers/flink/run.sh
			continue
		}
		w, err := events.workload(q, b.peers)
		if err != nil {
			return err
		}
		workloads = append(workloads, w)
	}
	return p.throughputTable(workloads)
}

// startSystems starts the servers. The caller calls stop even after an error.
func (p *pipeline) startSystems() (stop func(), err error) {
	var stops []func()
	stop = func() {
		for _, f := range stops {
			f()
		}
	}
	for _, own := range []struct{ name, binary, sealAfter string }{{"Millrace", p.binary, p.sealAfter}, {"baseline", p.baseline, ""}} {
		if own.binary == "" {
			continue
		}
		with := *p.bench
		with.binary = own.binary
		c, err := with.cluster(1, partitionsFor(1))
		if err != nil {
			return stop, err
		}
		stops, p.systems = append(stops, c.stop), append(p.systems, &ownPipeline{name: own.name, nodes: c, sealAfter: own.sealAfter})
	}
	if p.x.flink {
		f, err := p.startFlink(p.managedMemory, p.messages)
		if err != nil {
			return stop, err
		}
		stops, p.systems = append(stops, f.stop), append(p.systems, f)
	}
	return stop, nil
}

// warmUp runs a query that uses the broker, the formats and the sink on every system.
func (p *pipeline) warmUp(events *nexmarkEvents) error {
	w, err := events.workload("q0", p.peers)
	if err != nil {
		return err
	}
	w.name = "warm-up"
	for _, s := range p.systems {
		if _, err := p.measure(s, w, new(pipelineRuns), false); err != nil {
			return err
		}
	}
	return nil
}

// throughputTable measures the workloads. One that fails is reported and left out.
func (p *pipeline) throughputTable(workloads []*workload) error {
	if len(workloads) == 0 {
		return nil
	}
	header := []string{"query", "events"}
	for i, s := range p.systems {
		name := s.servers().name
		header = append(header, name+": events per CPU second", "events/s", "peak MB")
		if i > 0 {
			header = append(header, "ratio per CPU second", "without deferred work", "result")
		} else {
			header = append(header, "per CPU second without deferred work")
		}
	}
	printHeader(header...)
	var failed error
	ratios, untilVisible := make([]runs, len(p.systems)), make([]runs, len(p.systems))
	for _, w := range workloads {
		all, checks, err := p.compare(w)
		if err != nil {
			if failed = errors.Join(failed, fmt.Errorf("%s: %w", w.name, err)); p.ctx.Err() != nil {
				return failed
			}
			continue
		}
		cells := []string{w.name, fmt.Sprint(len(w.events) - w.warm)}
		for i, r := range all {
			cells = append(cells, r.perCPUSecond.String(), r.perSecond.String(), number(r.rss.median()))
			if i > 0 {
				ratio, visible := all[0].perCPUSecond.median()/r.perCPUSecond.median(), all[0].untilVisible.median()/r.untilVisible.median()
				ratios[i], cells = append(ratios[i], ratio), append(cells, fmt.Sprintf("%.2f", ratio), fmt.Sprintf("%.2f", visible), checks[i])
				untilVisible[i] = append(untilVisible[i], visible)
			} else {
				cells = append(cells, number(r.untilVisible.median()))
			}
			at := map[string]any{"query": w.name, "system": p.systems[i].servers().name, "events": len(w.events) - w.warm, "compression": p.codec, "format": p.format,
				"per_cpu_s": r.perCPUSecond, "per_s": r.perSecond, "rss_mb": r.rss, "per_cpu_s_until_visible": r.untilVisible}
			failed = errors.Join(failed, p.write(row{"pipeline_events_per_cpu_s", r.perCPUSecond.median(), "events/s", at}))
		}
		printRow(cells...)
	}
	fmt.Println()
	for i, r := range ratios {
		if len(r) > 0 {
			name := p.systems[i].servers().name
			fmt.Printf("Geometric mean of the %d ratios to %s: %.2f; without deferred work: %.2f\n", len(r), name, r.geometricMean(), untilVisible[i].geometricMean())
			failed = errors.Join(failed, p.write(row{"pipeline_ratio", r.geometricMean(), "ratio", map[string]any{"system": name, "queries": len(r)}}))
		}
	}
	return failed
}

// compare runs a workload on all systems in turn. It fails if their results differ; checks says how each was compared with the first.
func (p *pipeline) compare(w *workload) (all []pipelineRuns, checks []string, err error) {
	all, checks = make([]pipelineRuns, len(p.systems)), make([]string, len(p.systems))
	var want digest
	for run := range p.runs {
		for i, s := range p.systems {
			check := run == 0 && len(p.systems) > 1 && !w.clocked
			got, err := p.measure(s, w, &all[i], check)
			switch {
			case err != nil:
				return nil, nil, fmt.Errorf("%s: %w", s.servers().name, err)
			case w.clocked:
				checks[i] = "depends on the clock"
			case check && i == 0:
				want = got
			case check:
				if err := want.equal(got, w.arbitrary); err != nil {
					return nil, nil, fmt.Errorf("the result of %s differs: %w", s.servers().name, err)
				}
				checks[i] = fmt.Sprintf("same %d rows", got.rows)
			}
		}
	}
	return all, checks, nil
}

// measure adds one run to out. If check is set, it also returns the digest of the result.
func (p *pipeline) measure(s pipelineSystem, w *workload, out *pipelineRuns, check bool) (d digest, err error) {
	ctx, cancel := context.WithTimeout(p.ctx, pipelineTimeout)
	defer cancel()
	servers, started := s.servers(), time.Now()
	job, err := s.start(ctx, w)
	if err != nil {
		return d, err
	}
	defer func() { err = errors.Join(err, job.drop(p.ctx)) }()
	producer, err := newEventProducer(servers.bootstrap, p.codec, job, w, kgo.ProducerLinger(5*time.Millisecond))
	if err != nil {
		return d, err
	}
	defer producer.Close()
	send := func(from, to int) error {
		if err := producer.send(ctx, w.events[from:to]); err != nil {
			return err
		}
		return job.await(ctx, to)
	}
	if err := send(0, w.warm); err != nil {
		return d, err
	}
	if _, own := s.(*ownPipeline); !own {
		if err := job.finish(ctx); err != nil {
			return d, err
		}
	}
	if own, ok := s.(*ownPipeline); ok && s == p.systems[0] && w.name != "warm-up" {
		profiled := p.x.profile(ctx, own.nodes, w.name)
		defer func() { err = errors.Join(err, profiled()) }()
	}

	(&nodes{procs: servers.procs}).forgetPeak()
	cpu, begin := servers.cpu(), time.Now()
	if err := send(w.warm, len(w.events)); err != nil {
		return d, err
	}
	wall, visible := time.Since(begin).Seconds(), max(servers.cpu()-cpu, 1.0/clockTicks)
	if err := job.finish(ctx); err != nil {
		return d, err
	}
	cpu = max(servers.cpu()-cpu, visible)
	n := float64(len(w.events) - w.warm)
	out.untilVisible = append(out.untilVisible, n/visible)
	out.perSecond, out.perCPUSecond, out.rss = append(out.perSecond, n/wall), append(out.perCPUSecond, n/cpu), append(out.rss, servers.peakMB())
	if check {
		d, err = job.digest(ctx)
	}
	fmt.Fprintf(os.Stderr, "%s on %s: %.2f s, %.2f CPU seconds; %.1f s with setup\n", w.name, servers.name, wall, cpu, time.Since(started).Seconds())
	return d, err
}

// cpu returns the CPU seconds that the servers have used, without the compiler threads of JVMs.
func (s *pipelineServers) cpu() (seconds float64) {
	for _, p := range s.procs {
		seconds += processCPU(p.Cmd.Process.Pid) - compilerCPU(p.Cmd.Process.Pid)
	}
	return seconds
}

func (s *pipelineServers) peakMB() (mb float64) {
	for _, p := range s.procs {
		mb += (&nodes{procs: []*proc{p}}).peakRSS() / 1e6
	}
	return mb
}

func (r runs) geometricMean() float64 {
	sum := 0.0
	for _, v := range r {
		sum += math.Log(v)
	}
	return math.Exp(sum / float64(len(r)))
}

// printHeader begins a table in Markdown.
func printHeader(names ...string) {
	printRow(names...)
	fmt.Println("|" + strings.Repeat("---|", len(names)))
}

func printRow(cells ...string) { fmt.Println("| " + strings.Join(cells, " | ") + " |") }
