import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.math.BigDecimal;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.LocalDate;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import java.util.stream.IntStream;

import org.apache.flink.api.common.JobID;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.runtime.jobgraph.JobGraph;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.legacy.SinkFunction;
import org.apache.flink.streaming.api.functions.source.legacy.SourceFunction;
import org.apache.flink.table.api.DataTypes;
import org.apache.flink.table.api.Schema;
import org.apache.flink.table.api.Table;
import org.apache.flink.table.api.bridge.java.StreamTableEnvironment;
import org.apache.flink.table.connector.ChangelogMode;
import org.apache.flink.table.runtime.typeutils.ExternalTypeInfo;
import org.apache.flink.table.types.DataType;
import org.apache.flink.types.Row;
import org.apache.flink.types.RowKind;

/**
 * Flink's side of TestSystemTPCHViews: maintains one query at a time over tables that change. It reads a {@link Request} as JSON from
 * standard input, and prints a {@link Run} for each query.
 */
public final class FlinkViews {
    /**
     * Each phase is a file whose lines are a table's name, "+" or "-", and a row as CSV. With upserts, a deletion passes only the row's key to Flink.
     */
    record Request(Map<String, String> settings, List<Input> tables, List<String> queries, List<String> phases, boolean upserts) {}

    /** A column is a name and a type, separated by a space. */
    record Input(String name, List<String> columns, List<String> key) {}

    record Run(String plan, List<Phase> phases) {}

    /** The CPU time of a phase, and the query's result after it. */
    record Phase(double seconds, List<List<String>> rows) {}

    // The source and the sink run in this JVM, so they communicate with the driver through static fields.
    private static final BlockingQueue<String> files = new LinkedBlockingQueue<>();
    private static final Semaphore emitted = new Semaphore(0);
    private static final Map<List<String>, Integer> result = new ConcurrentHashMap<>();

    public static void main(String[] args) {
        try {
            ObjectMapper json = new ObjectMapper();
            Request request = json.readValue(System.in, Request.class);
            Configuration settings = Configuration.fromMap(request.settings);
            MiniCluster cluster = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(settings)
                    .setNumSlotsPerTaskManager(Integer.parseInt(request.settings.get("parallelism.default"))).build());
            cluster.start();
            for (String query : request.queries) {
                System.out.println(json.writeValueAsString(run(cluster, settings, request, query)));
            }
        } catch (Throwable e) {
            e.printStackTrace();
            System.exit(1);
        }
        System.exit(0); // Flink leaves thread pools behind
    }

    private static Run run(MiniCluster cluster, Configuration settings, Request request, String query) throws Exception {
        StreamExecutionEnvironment env = new StreamExecutionEnvironment(settings);
        StreamTableEnvironment tables = StreamTableEnvironment.create(env);
        tables.getConfig().addConfiguration(settings);
        DataStream<String> lines = env.addSource(new Lines());
        for (Input input : request.tables) {
            if (Pattern.compile("\\b" + input.name + "\\b").matcher(query).find()) {
                Schema schema = Schema.newBuilder().primaryKey(input.key).build();
                ChangelogMode mode = request.upserts ? ChangelogMode.upsert() : ChangelogMode.all();
                tables.createTemporaryView(input.name, tables.fromChangelogStream(changes(lines, input, request.upserts), schema, mode));
            }
        }
        // Flink cannot maintain an order without LIMIT. It ignores such an order in a subquery, as Millrace does in a view.
        Table view = tables.sqlQuery("SELECT * FROM (" + query + ")");
        Run run = new Run(view.explain(), new ArrayList<>());
        tables.toChangelogStream(view).addSink(new Result()).setParallelism(1);

        result.clear();
        JobGraph graph = env.getStreamGraph().getJobGraph();
        JobID job = cluster.submitJob(graph).get().getJobID();
        for (String file : request.phases) {
            double begin = cpuSeconds();
            apply(cluster, job, file);
            double seconds = cpuSeconds() - begin;
            List<List<String>> rows = new ArrayList<>();
            result.forEach((row, count) -> rows.addAll(Collections.nCopies(count, row))); // fails if a count is negative
            run.phases.add(new Phase(seconds, rows));
        }
        cluster.cancelJob(job).get();
        cluster.requestJobResult(job).get();
        return run;
    }

    /** Returns when the sink has received all effects of a file: an aligned checkpoint follows the records, and flushes the mini-batches. */
    private static void apply(MiniCluster cluster, JobID job, String file) throws Exception {
        files.add(file);
        while (!emitted.tryAcquire(1, TimeUnit.SECONDS)) {
            throwIfFailed(cluster, job);
        }
        // The request is refused until all tasks are running.
        for (int attempt = 1; ; attempt++) {
            try {
                cluster.triggerCheckpoint(job).get();
                return;
            } catch (Exception e) {
                throwIfFailed(cluster, job);
                if (attempt == 60) {
                    throw e;
                }
                Thread.sleep(1000);
            }
        }
    }

    private static void throwIfFailed(MiniCluster cluster, JobID job) throws Exception {
        if (cluster.getJobStatus(job).get().isTerminalState()) {
            cluster.requestJobResult(job).get().toJobExecutionResult(FlinkViews.class.getClassLoader());
        }
    }

    /** Selects and parses the lines of one table. The operator is chained to the source, which preserves their order. */
    private static DataStream<Row> changes(DataStream<String> lines, Input input, boolean upserts) {
        List<DataTypes.Field> fields = new ArrayList<>();
        String[] types = new String[input.columns.size()];
        String[] deletedTypes = new String[types.length];
        for (String column : input.columns) {
            String[] parts = column.split(" ");
            boolean always = !upserts || input.key.contains(parts[0]);
            types[fields.size()] = parts[1];
            deletedTypes[fields.size()] = always ? parts[1] : null;
            DataType type = switch (parts[1]) {
                case "BIGINT" -> DataTypes.BIGINT();
                case "INTEGER" -> DataTypes.INT();
                case "DECIMAL(15,2)" -> DataTypes.DECIMAL(15, 2);
                case "DATE" -> DataTypes.DATE();
                case "VARCHAR" -> DataTypes.STRING();
                default -> throw new IllegalArgumentException("unsupported type in " + column);
            };
            fields.add(DataTypes.FIELD(parts[0], always ? type.notNull() : type));
        }
        String inserted = input.name + "+", deleted = input.name + "-";
        return lines.<Row>flatMap((line, out) -> {
            if (line.startsWith(inserted)) {
                out.collect(parse(RowKind.INSERT, line, inserted.length(), types));
            } else if (line.startsWith(deleted)) {
                out.collect(parse(RowKind.DELETE, line, deleted.length(), deletedTypes));
            }
        }, ExternalTypeInfo.of(DataTypes.ROW(fields))).setParallelism(1);
    }

    /** Parses CSV in which no value contains a quote. A column without a type stays NULL. */
    private static Row parse(RowKind kind, String line, int at, String[] types) {
        Row row = new Row(kind, types.length);
        for (int i = 0; i < types.length; i++) {
            int quote = line.charAt(at) == '"' ? 1 : 0;
            int end = line.indexOf(quote == 1 ? '"' : ',', at + quote);
            String text = line.substring(at + quote, end < 0 ? line.length() : end);
            at = end + quote + 1;
            row.setField(i, types[i] == null ? null : switch (types[i]) {
                case "BIGINT" -> Long.valueOf(text);
                case "INTEGER" -> Integer.valueOf(text);
                case "DATE" -> LocalDate.of(Integer.parseInt(text, 0, 4, 10), Integer.parseInt(text, 5, 7, 10), Integer.parseInt(text, 8, 10, 10));
                case "VARCHAR" -> text;
                default -> new BigDecimal(text);
            });
        }
        return row;
    }

    /** Returns the CPU time of this process without that of the just-in-time compilers. */
    private static double cpuSeconds() throws IOException {
        double seconds = cpuSeconds(Files.readString(Path.of("/proc/self/stat")));
        for (File thread : new File("/proc/self/task").listFiles()) {
            try {
                String stat = Files.readString(thread.toPath().resolve("stat"));
                seconds -= stat.contains(" CompilerThre") ? cpuSeconds(stat) : 0;
            } catch (IOException e) {
                // The thread has exited, so it was not a compiler.
            }
        }
        return seconds;
    }

    private static double cpuSeconds(String stat) {
        String[] fields = stat.substring(stat.lastIndexOf(')') + 2).split(" ");
        return (Long.parseLong(fields[11]) + Long.parseLong(fields[12])) / 100.0;
    }

    private static final class Lines implements SourceFunction<String> {
        @Override
        public void run(SourceContext<String> context) throws Exception {
            while (true) {
                try (BufferedReader in = Files.newBufferedReader(Path.of(files.take()))) {
                    for (String line; (line = in.readLine()) != null; ) {
                        synchronized (context.getCheckpointLock()) {
                            context.collect(line);
                        }
                    }
                }
                emitted.release();
            }
        }

        @Override
        public void cancel() {} // Flink also interrupts the thread
    }

    private static final class Result implements SinkFunction<Row> {
        @Override
        public void invoke(Row row, Context context) {
            List<String> values = IntStream.range(0, row.getArity()).mapToObj(row::getField).map(v -> v == null ? null : v.toString()).toList();
            int weight = row.getKind() == RowKind.INSERT || row.getKind() == RowKind.UPDATE_AFTER ? 1 : -1;
            result.merge(values, weight, (a, b) -> a + b == 0 ? null : a + b);
        }
    }
}
