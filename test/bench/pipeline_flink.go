package main

import (
	"bufio"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/record"
)

//go:embed flink_pom.xml
var flinkPOM []byte

// flinkCluster holds the settings of Flink for all jobs.
var flinkCluster = []string{
	"rest.address=127.0.0.1", "rest.bind-address=127.0.0.1", "rest.bind-port=0", "jobmanager.bind-host=127.0.0.1",
	"taskmanager.host=127.0.0.1", "taskmanager.bind-host=127.0.0.1", "heartbeat.timeout=10min", "pekko.ask.timeout=10min",
	"taskmanager.memory.network.min=256m", "taskmanager.memory.network.max=256m",
	"state.backend.type=rocksdb", "execution.checkpointing.incremental=true", "execution.checkpointing.mode=EXACTLY_ONCE",
	"restart-strategy.type=none", "pipeline.object-reuse=true", "metrics.reporter.offsets.factory.class=ReadOffsets",
	// The keys of the results are unique, so the sink needs no state of its own.
	"table.exec.sink.upsert-materialize=NONE", "table.exec.sink.require-on-conflict=false",
}

// flinkThroughput and flinkLatency are the settings of jobs. The first has the mini-batches with which Nexmark is usually run on Flink.
var (
	flinkThroughput = []string{"execution.checkpointing.interval=1min", "table.exec.mini-batch.enabled=true",
		"table.exec.mini-batch.allow-latency=2s", "table.exec.mini-batch.size=50000", "table.optimizer.distinct-agg.split.enabled=true"}
	flinkLatency = []string{"execution.checkpointing.interval=100ms", "execution.buffer-timeout.interval=1ms"}
)

// flinkBroker lets a single broker coordinate transactions.
const flinkBroker = "transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n" +
	"transaction.state.log.num.partitions=1\noffsets.topic.num.partitions=1\n"

// metadataRetry is how soon a Kafka client asks again for a topic that was just created.
const metadataRetry = 50 * time.Millisecond

// flinkPipeline is Kafka and Flink in the pipeline benchmark.
type flinkPipeline struct {
	dir     string
	kafka   *kafkaServers
	admin   *kadm.Client
	driver  *proc // peers/flink/FlinkPipeline.java
	stdin   io.Writer
	answers *bufio.Reader
	jobs    int
}

// startFlink starts a Kafka broker and a Flink cluster with the given bytes of managed memory, and the classes of some messages.
func (b *bench) startFlink(managed int64, messages []pipelineInput) (_ *flinkPipeline, err error) {
	tools, err := b.newKafkaTools()
	if err != nil {
		return nil, err
	}
	f := &flinkPipeline{dir: filepath.Join(b.dir, "flink")}
	classpath, err := b.compileFlinkDriver(filepath.Join(f.dir, "classes"), messages)
	if err != nil {
		return nil, err
	}
	if f.kafka, err = tools.start(1, "page cache", flinkBroker); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			f.stop()
		}
	}()
	if f.admin, err = kadm.NewOptClient(kgo.SeedBrokers(f.kafka.bootstrap), kgo.MetadataMinAge(metadataRetry)); err != nil {
		return nil, err
	}
	args := []string{"-XX:+UseParallelGC", "-Xms2g", "-Xmx4g", fixedCompilerThreads, "-Djava.io.tmpdir=" + f.dir}
	for _, name := range []string{"lang", "lang.reflect", "net", "io", "nio", "text", "time", "util", "util.concurrent", "util.concurrent.atomic"} {
		args = append(args, "--add-opens=java.base/java."+name+"=ALL-UNNAMED")
	}
	args = append(args, "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED", "-cp", classpath, "FlinkPipeline", fmt.Sprintf("taskmanager.memory.managed.size=%db", managed),
		fmt.Sprintf("parallelism.default=%d", min(runtime.NumCPU(), partitionsFor(1))), "execution.checkpointing.dir=file://"+filepath.Join(f.dir, "checkpoints"))
	cmd := exec.CommandContext(b.ctx, "java", append(args, flinkCluster...)...)
	if f.stdin, err = cmd.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, childStdout, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cmd.Stdout, f.answers = childStdout, bufio.NewReader(stdout)
	f.driver, err = b.launch(cmd)
	childStdout.Close() // so that reading ends when the driver exits
	if err != nil {
		return nil, err
	}
	_, err = f.answer(b.ctx)
	return f, err
}

// compileFlinkDriver compiles the driver into dir and returns its class path.
func (b *bench) compileFlinkDriver(dir string, messages []pipelineInput) (string, error) {
	classpath, err := b.mavenClasspath("bench-flink", flinkPOM)
	if err != nil {
		return "", err
	}
	services := filepath.Join(dir, "META-INF", "services")
	if err := os.MkdirAll(services, 0o755); err != nil {
		return "", err
	}
	for service, class := range map[string]string{"table.factories.Factory": "SideInputFactory", "metrics.reporter.MetricReporterFactory": "ReadOffsets"} {
		if err := os.WriteFile(filepath.Join(services, "org.apache.flink."+service), []byte(class+"\n"), 0o644); err != nil {
			return "", err
		}
	}
	args := []string{"-nowarn", "-proc:none", "-d", dir, "-cp", classpath}
	for _, class := range []string{"FlinkPipeline", "ReadOffsets", "SideInputFactory", "CountChar"} {
		args = append(args, filepath.Join(b.peers, "flink", class+".java"))
	}
	if len(messages) > 0 {
		generated, err := b.generateMessages(dir, messages)
		if err != nil {
			return "", err
		}
		args = append(args, generated...)
	}
	if out, err := exec.CommandContext(b.ctx, "javac", args...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("javac: %w: %s", err, out)
	}
	return dir + ":" + classpath, nil
}

func (f *flinkPipeline) stop() {
	if f.admin != nil {
		f.admin.Close()
	}
	if f.driver != nil {
		(&nodes{procs: []*proc{f.driver}}).stop()
	}
	f.kafka.stop()
}

// command sends a command to the driver and returns its answer.
func (f *flinkPipeline) command(ctx context.Context, args ...string) (string, error) {
	if _, err := io.WriteString(f.stdin, strings.Join(args, "\t")+"\n"); err != nil {
		return "", err
	}
	return f.answer(ctx)
}

func (f *flinkPipeline) answer(ctx context.Context) (string, error) {
	// The driver cannot be interrupted, and a late answer would be taken for that of the next command.
	defer context.AfterFunc(ctx, func() { f.driver.Cmd.Process.Kill() })()
	for {
		line, err := f.answers.ReadString('\n')
		if err != nil {
			said, _ := os.ReadFile(f.driver.log)
			return "", fmt.Errorf("the Flink driver has ended: %w\n%s", errors.Join(err, ctx.Err()), said)
		}
		switch status, text, _ := strings.Cut(strings.TrimSpace(line), " "); status {
		case "ok":
			return text, nil
		case "error":
			return "", errors.New(text)
		}
		fmt.Fprint(os.Stderr, line) // a log message
	}
}

func (f *flinkPipeline) servers() *pipelineServers {
	return &pipelineServers{name: "Kafka + Flink", bootstrap: f.kafka.bootstrap, procs: append([]*proc{f.driver}, f.kafka.procs...)}
}

// flinkJob is a job with its topics.
type flinkJob struct {
	*flinkPipeline
	w      *workload
	id     string // of the consumer group and the transactions, and the prefix of the topics
	format string // of the result; see topicDigest
	ended  bool
}

func (f *flinkPipeline) start(ctx context.Context, w *workload) (pipelineJob, error) {
	f.jobs++
	j := &flinkJob{flinkPipeline: f, w: w, id: fmt.Sprintf("job%d", f.jobs)}
	created, err := f.admin.CreateTopics(ctx, int32(partitionsFor(1)), 1, nil, j.topics()...)
	if err = errors.Join(err, created.Error()); err != nil {
		return nil, err
	}
	file := filepath.Join(f.dir, "job.sql")
	if err := os.WriteFile(file, []byte(j.sources()+w.flinkQuery), 0o644); err != nil {
		return nil, err
	}
	settings, linger := flinkThroughput, 50
	if w.endless {
		settings, linger = flinkLatency, 0
	}
	sink := fmt.Sprintf("'topic' = '%s', 'properties.bootstrap.servers' = '%s', 'sink.delivery-guarantee' = 'exactly-once', "+
		"'sink.transactional-id-prefix' = '%s', 'sink.transaction-naming-strategy' = 'POOLING', 'properties.transaction.timeout.ms' = '600000', "+
		"'properties.batch.size' = '524288', 'properties.linger.ms' = '%d'", j.topic(resultTopic), f.kafka.bootstrap, j.id, linger)
	j.format, err = f.command(ctx, append([]string{"start", file, w.key, sink}, settings...)...)
	return j, err
}

var flinkTypes = map[record.Type]string{record.BigInt: "BIGINT", record.Text: "STRING", record.TimestampTZ: "TIMESTAMP(3)"}

// sources returns the statements that declare the input topics.
func (j *flinkJob) sources() string {
	var sql strings.Builder
	for i, ends := range j.w.offsets(len(j.w.events)) {
		in := j.w.inputs[i]
		var columns, offsets []string
		for _, c := range in.columns {
			columns = append(columns, fmt.Sprintf("`%s` %s", c.Name, flinkTypes[c.Type]))
		}
		watermark := ""
		if in.columns.Index("dateTime") >= 0 {
			watermark = ", WATERMARK FOR `dateTime` AS `dateTime` - INTERVAL '4' SECOND"
		}
		for p, end := range ends {
			offsets = append(offsets, fmt.Sprintf("partition:%d,offset:%d", p, end))
		}
		bound := fmt.Sprintf(", 'scan.bounded.mode' = 'specific-offsets', 'scan.bounded.specific-offsets' = '%s'", strings.Join(offsets, ";"))
		if j.w.endless {
			bound = ""
		}
		options := fmt.Sprintf("'connector' = 'kafka', 'topic' = '%s', 'properties.bootstrap.servers' = '%s', 'properties.group.id' = '%s', "+
			"'properties.max.poll.records' = '5000', 'scan.startup.mode' = 'earliest-offset', 'scan.topic-partition-discovery.interval' = '0'%s",
			j.topic(in.name), j.kafka.bootstrap, j.id, bound)
		if j.w.protobuf {
			sql.WriteString(flinkProtobufSource(in, watermark, options))
		} else {
			fmt.Fprintf(&sql, "CREATE TEMPORARY TABLE %s (%s%s) WITH ('format' = 'json', %s);\n", in.name, strings.Join(columns, ", "), watermark, options)
		}
	}
	return sql.String()
}

func (j *flinkJob) topic(name string) string { return j.id + "-" + name }

func (j *flinkJob) topics() []string {
	topics := []string{j.topic(resultTopic)}
	for _, in := range j.w.inputs {
		topics = append(topics, j.topic(in.name))
	}
	return topics
}

func (j *flinkJob) await(ctx context.Context, n int) error {
	if n == len(j.w.events) && !j.w.endless {
		j.ended = true
		_, err := j.command(ctx, "await")
		return err
	}
	for ends := j.w.offsets(n); ; {
		offsets, err := j.command(ctx, "offsets")
		if err != nil {
			return err
		}
		if j.reached(strings.Fields(offsets), ends) {
			// Flink commits its results when a checkpoint is complete.
			if done, err := j.command(ctx, "checkpoint"); err != nil || done == "true" {
				return err
			}
		}
		if err := retry.Pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// reached reports whether all sources have read up to the given offsets. read is the driver's answer to "offsets".
func (j *flinkJob) reached(read []string, ends [][]int64) bool {
	var want []string
	for i, in := range j.w.inputs {
		for p, end := range ends[i] {
			if j.w.reads(in.name) {
				want = append(want, fmt.Sprintf("%s/%d=%d", j.topic(in.name), p, end))
			}
		}
	}
	slices.Sort(want)
	slices.Sort(read)
	return slices.Equal(want, slices.Compact(read))
}

// finish waits for compactions and for the just-in-time compilers, unless the job has ended.
func (j *flinkJob) finish(ctx context.Context) error {
	for !j.ended {
		before := processCPU(j.driver.Cmd.Process.Pid)
		if err := retry.Pause(ctx, restInterval); err != nil || processCPU(j.driver.Cmd.Process.Pid)-before <= restInterval.Seconds()/2 {
			return err
		}
	}
	return nil
}

func (j *flinkJob) digest(ctx context.Context) (digest, error) {
	topic := j.topic(resultTopic)
	ends, err := j.admin.ListEndOffsets(ctx, topic)
	if err = errors.Join(err, ends.Error()); err != nil {
		return digest{}, err
	}
	// The last record of a partition is the marker that commits its transaction.
	consumer, err := newResultConsumer(j.kafka.bootstrap, topic, kgo.KeepControlRecords())
	if err != nil {
		return digest{}, err
	}
	defer consumer.Close()
	left := map[int32]int64{}
	ends.Each(func(end kadm.ListedOffset) {
		if end.Offset > 0 {
			left[end.Partition] = end.Offset
		}
	})
	sum := topicDigest{format: j.format}
	for len(left) > 0 {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return digest{}, err
		}
		for r := range fetches.RecordsAll() {
			if !r.Attrs.IsControl() {
				if err := sum.add(r.Key, r.Value); err != nil {
					return digest{}, err
				}
			} else if r.Offset+1 >= left[r.Partition] {
				delete(left, r.Partition)
			}
		}
	}
	return sum.result()
}

func (j *flinkJob) drop(ctx context.Context) error {
	if _, err := j.command(ctx, "cancel"); err != nil {
		return err
	}
	deleted, err := j.admin.DeleteTopics(ctx, j.topics()...)
	return errors.Join(err, deleted.Error())
}

// fixedCompilerThreads keeps a JVM's compiler threads alive, so that compilerCPU finds them.
const fixedCompilerThreads = "-XX:-UseDynamicNumberOfCompilerThreads"

// compilerCPU returns the CPU seconds of a JVM's just-in-time compiler threads, or 0 for another process.
func compilerCPU(pid int) (seconds float64) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	for _, thread := range threads {
		if name, _ := os.ReadFile(filepath.Join(thread, "comm")); strings.Contains(string(name), " CompilerThre") {
			seconds += statCPU(filepath.Join(thread, "stat"))
		}
	}
	return seconds
}
