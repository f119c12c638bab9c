package main

// The benchmark of the defaults sends JSON web logs from a Kafka producer to a stream with one view, and measures the servers' CPU time
// until all background work has ended. It then replays the stream, backs it up, and copies it to a new node. Last, it measures the
// latency of a view at a low and a high rate.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/retry"
)

const (
	defaultRecords = 1_000_000
	logsTopic      = "logs"
	logsView       = "CREATE MATERIALIZED VIEW v AS SELECT host, status, count(*) AS n, sum(bytes) AS bytes FROM logs GROUP BY host, status"
	logsQuery      = "SELECT count(*) FROM logs WHERE status >= 500"
)

// defaultsCase is one way to use a stream.
type defaultsCase struct {
	name    string
	nodes   int
	options string // of the stream
	queried bool   // ad hoc queries read the stream, so that it is sealed
	plain   bool   // a topic without columns or views
}

var defaultsCases = []defaultsCase{
	{name: "never", nodes: 1, options: "WITH (seal_after = 'never')"},
	{name: "views", nodes: 1},
	{name: "queried", nodes: 1, queried: true},
	{name: "replicated", nodes: 3, queried: true},
	{name: "plain", nodes: 1, plain: true},
}

// defaultsLatencies are the loads whose latency is measured. A rate of 0 is half of what the binary under test accepts at most.
var defaultsLatencies = []struct {
	name string
	latencyLoad
}{{"steady", latencyLoad{replicas: 3, rate: 10_000, views: 1}}, {"half", latencyLoad{replicas: 1, views: 1}}}

// maxCostRatio is the most CPU time for storing, relative to the baseline, with which the benchmark passes. Medians of three runs differ by less.
const maxCostRatio = 1.25

// defaultsFigures are the results of a case, in the order of the table's rows.
type defaultsFigures struct{ store, replay, diskMB, backupMB, copyMB, cpu, p50, p99 runs }

// defaultsTable runs the cases that `only` names with this binary and the baseline in turn, and prints a table in Markdown. It fails if
// storing has become more expensive.
func (b *bench) defaultsTable(c comparison, x nexmark, only string) (failed error) {
	binaries, header := []string{b.binary}, []string{"a million records", "this binary"}
	if c.baseline != "" {
		binaries, header = append(binaries, c.baseline), append(header, "baseline", "ratio")
	}
	events := logEvents(cmp.Or(x.events, defaultRecords))
	printHeader(header...)
	compare := func(name string, run func(own *bench, out *defaultsFigures) error) error {
		if !wanted(only, name) {
			return nil
		}
		all := make([]defaultsFigures, len(binaries))
		for range c.runs {
			for i, binary := range binaries {
				if err := b.with(binary, func(own *bench) error { return run(own, &all[i]) }); err != nil {
					return fmt.Errorf("%s with %s: %w", name, binary, err)
				}
			}
		}
		if len(all) > 1 && len(all[0].store) > 0 && all[0].store.median() > maxCostRatio*all[1].store.median() {
			failed = errors.Join(failed, fmt.Errorf("%s: storing takes more than %v times the CPU time of the baseline", name, maxCostRatio))
		}
		return b.reportDefaults(name, all)
	}
	for _, use := range defaultsCases {
		if err := compare(use.name, func(own *bench, out *defaultsFigures) error { return own.defaultsRun(use, events, c.codec, out) }); err != nil {
			return err
		}
	}
	for _, l := range defaultsLatencies {
		if err := compare(l.name, func(own *bench, out *defaultsFigures) error { return own.latencyRun(&l.latencyLoad, out) }); err != nil {
			return err
		}
	}
	if x.flink {
		return errors.Join(failed, b.defaultsPeers(c, events))
	}
	return failed
}

// with calls run with a copy of b that starts another binary, in a directory of its own.
func (b *bench) with(binary string, run func(*bench) error) (err error) {
	own := *b
	if own.binary, err = filepath.Abs(binary); err != nil {
		return err
	}
	if own.dir, err = os.MkdirTemp(b.dir, "defaults-"); err != nil {
		return err
	}
	defer os.RemoveAll(own.dir)
	return run(&own)
}

// latencyRun adds one run on a new cluster to out. It sets the load's rate if that is 0, so that all later runs have the same.
func (b *bench) latencyRun(load *latencyLoad, out *defaultsFigures) error {
	c, err := b.cluster(load.replicas, partitionsFor(load.replicas))
	if err != nil {
		return err
	}
	defer c.stop()
	figures := map[string]float64{}
	b.collect = func(name string, value float64) { figures[name] = value }
	if err := b.awaitDisk(); err != nil {
		return err
	}
	if load.rate == 0 {
		most, err := b.appendFigures(c, load.replicas, 100, "json", client.NoCompression)
		if load.rate = int(most.records / 2); err != nil {
			return err
		}
		fmt.Fprintf(os.Stderr, "half of the maximum is %d records/s\n", load.rate)
	}
	err = b.latencyAt(c, *load)
	out.cpu, out.p50, out.p99 = append(out.cpu, figures["record_to_view_cpu"]), append(out.p50, figures["record_to_view_p50"]), append(out.p99, figures["record_to_view_p99"])
	return err
}

func (b *bench) reportDefaults(name string, all []defaultsFigures) (err error) {
	for _, figure := range []struct {
		name, unit string
		of         func(*defaultsFigures) runs
	}{
		{"storing", "CPU s", func(f *defaultsFigures) runs { return f.store }},
		{"replay", "CPU s", func(f *defaultsFigures) runs { return f.replay }},
		{"disk", "MB", func(f *defaultsFigures) runs { return f.diskMB }},
		{"backup", "MB", func(f *defaultsFigures) runs { return f.backupMB }},
		{"new replica", "MB", func(f *defaultsFigures) runs { return f.copyMB }},
		{"all nodes", "% of a core", func(f *defaultsFigures) runs { return f.cpu }},
		{"median latency", "ms", func(f *defaultsFigures) runs { return f.p50 }},
		{"p99", "ms", func(f *defaultsFigures) runs { return f.p99 }},
	} {
		own := figure.of(&all[0])
		if len(own) == 0 {
			continue
		}
		cells := []string{fmt.Sprintf("%s: %s, %s", name, figure.name, figure.unit), own.String()}
		if len(all) > 1 {
			base := figure.of(&all[1])
			cells = append(cells, base.String(), fmt.Sprintf("%.2f", own.median()/base.median()))
		}
		printRow(cells...)
		err = errors.Join(err, b.write(row{"defaults_" + name, own.median(), figure.unit, map[string]any{"figure": figure.name}}))
	}
	return err
}

// logEvents returns n records, which the producer spreads over the partitions.
func logEvents(n int) [][]byte {
	events, next := make([][]byte, n), webLogs(n)
	for i := range events {
		events[i] = next(nil, i)
	}
	return events
}

// defaultsRun adds one run on a new cluster to out.
func (b *bench) defaultsRun(use defaultsCase, events [][]byte, codec string, out *defaultsFigures) error {
	c, err := b.cluster(use.nodes, partitionsFor(use.nodes))
	if err != nil {
		return err
	}
	defer c.stop()
	if err := b.execAll(c, use.statements()); err != nil {
		return err
	}
	millions := float64(len(events)) / 1e6
	cpu, err := b.storeLogs(c, use, events, codec)
	if err != nil {
		return err
	}
	out.store = append(out.store, cpu/millions)
	if use.nodes > 1 || b.quick {
		return nil
	}
	begin := c.cpu()
	if err := b.consumeLogs(c.procs[0].kafka, logsTopic, len(events)); err != nil {
		return err
	}
	out.replay = append(out.replay, (c.cpu()-begin)/millions)
	if !use.queried {
		return nil
	}
	return b.copyLogs(c, millions, out)
}

func (use defaultsCase) statements() []string {
	if use.plain {
		return nil
	}
	var columns []string
	for _, column := range datasets[0].Columns {
		columns = append(columns, column[0]+" "+column[1])
	}
	all := []string{fmt.Sprintf("CREATE STREAM logs (%s) %s", strings.Join(columns, ", "), use.options), logsView}
	if use.queried { // the queries themselves are not measured
		all = append(all, logsQuery, "SELECT pg_sleep(1.1)", logsQuery)
	}
	return all
}

func (b *bench) produceLogs(bootstrap, topic string, events [][]byte, codec string) error {
	return b.produce(bootstrap, topic, codec, len(events), func(i int) *kgo.Record { return &kgo.Record{Value: events[i]} })
}

// produce sends n records from a Kafka producer, and waits for their acknowledgments.
func (b *bench) produce(bootstrap, topic, codec string, n int, record func(i int) *kgo.Record) error {
	producer, err := kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.DefaultProduceTopic(topic), kgo.AllowAutoTopicCreation(),
		kgo.ProducerBatchCompression(producerCodecs[codec]), kgo.ProducerLinger(5*time.Millisecond), kgo.MaxBufferedRecords(100_000), kgo.MetadataMinAge(metadataRetry))
	if err != nil {
		return err
	}
	defer producer.Close()
	var failed kgo.FirstErrPromise
	for i := range n {
		producer.Produce(b.ctx, record(i), failed.Promise())
	}
	return cmp.Or(producer.Flush(b.ctx), failed.Err())
}

// storeLogs returns the CPU seconds from the first record until the nodes are at rest.
func (b *bench) storeLogs(c *nodes, use defaultsCase, events [][]byte, codec string) (float64, error) {
	begin := c.cpu()
	if err := b.produceLogs(c.procs[0].kafka, logsTopic, events, codec); err != nil {
		return 0, err
	}
	if !use.plain {
		if err := c.poll(b.ctx, "SHOW VIEWS", "v", "tick", time.Now().UnixMicro()); err != nil {
			return 0, err
		}
		if n, err := one(b.ctx, c, "SELECT sum(n)::bigint FROM v"); err != nil || n != int64(len(events)) {
			return 0, cmp.Or(err, fmt.Errorf("the view has counted %d of %d records", n, len(events)))
		}
	}
	err := c.awaitBackground(b.ctx)
	return c.cpu() - begin, err
}

// awaitBackground returns when the nodes have done the work that they defer, without asking them for any.
func (c *nodes) awaitBackground(ctx context.Context) error {
	return awaitRest(ctx, c.cpu, len(c.procs))
}

// awaitRest is awaitBackground for a number of servers whose total CPU seconds cpu returns.
func awaitRest(ctx context.Context, cpu func() float64, servers int) error {
	// Until sealing has begun, a node can look idle.
	for began := time.Now(); ; {
		before := cpu()
		if err := retry.Pause(ctx, 4*restInterval); err != nil || time.Since(began) > sealingBegins && cpu()-before <= 2*restCPU*float64(servers) {
			return err
		}
	}
}

// consumeLogs reads a topic from its start.
func (b *bench) consumeLogs(bootstrap, topic string, records int) error {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(b.ctx, pipelineTimeout)
	defer cancel()
	for records > 0 {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		records -= fetches.NumRecords()
	}
	return nil
}

// copyLogs measures the size of the stream on the disk of a single node, in a backup, and on its way to a second node.
func (b *bench) copyLogs(c *nodes, millions float64, out *defaultsFigures) error {
	first := c.procs[0]
	disk, _, err := storedBytes(first, logsTopic)
	if err != nil {
		return err
	}
	archive := filepath.Join(b.dir, "archive")
	if said, err := exec.CommandContext(b.ctx, b.binary, "backup", archive, "--addr", first.grpc).CombinedOutput(); err != nil {
		return fmt.Errorf("backup: %w: %s", err, said)
	}
	backup, err := directoryBytes(archive)
	if err != nil {
		return err
	}
	before, err := loopbackBytes()
	if err != nil {
		return err
	}
	second, err := b.spawn([]string{"serve", "--data", filepath.Join(b.dir, "second"), "--listen", "127.0.0.1:0", "--gossip", "127.0.0.1:0",
		"--http", "127.0.0.1:0", "--kafka", "127.0.0.1:0", "--pg", "127.0.0.1:0", "--join", first.gossip})
	if err != nil {
		return err
	}
	c.procs = append(c.procs, second)
	ctx, cancel := context.WithTimeout(b.ctx, startTimeout)
	defer cancel()
	if err := c.inSync(ctx, 2); err != nil {
		return err
	}
	after, err := loopbackBytes()
	out.diskMB, out.backupMB, out.copyMB = append(out.diskMB, disk/1e6/millions), append(out.backupMB, backup/1e6/millions), append(out.copyMB, (after-before)/1e6/millions)
	return err
}

func directoryBytes(dir string) (size float64, err error) {
	err = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if err == nil {
			size += float64(info.Size())
		}
		return err
	})
	return size, err
}

// loopbackBytes returns how many bytes all processes have sent over the loopback interface.
func loopbackBytes() (float64, error) {
	text, err := os.ReadFile("/sys/class/net/lo/statistics/tx_bytes")
	if err != nil {
		return 0, err
	}
	return strconv.ParseFloat(strings.TrimSpace(string(text)), 64)
}
