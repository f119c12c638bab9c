import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.ZoneOffset;
import java.util.ArrayList;
import java.util.List;

import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.JobStatus;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.table.api.Table;
import org.apache.flink.table.api.TableEnvironment;
import org.apache.flink.table.api.TableException;
import org.apache.flink.table.catalog.Column;

/**
 * Flink's side of the pipeline benchmark (../../pipeline.go): a session cluster in this JVM that runs one SQL job at a
 * time. It reads commands from standard input, one per line with tabs between the arguments, and answers each with a
 * line that starts with "ok" or "error".
 *
 * <pre>
 * start FILE KEY SINK [NAME=VALUE]...  runs the statements of FILE. The last is a query, whose result goes to a Kafka
 *                                      topic with the options SINK. KEY lists the result's key columns, if it has any.
 *                                      The remaining arguments are settings of the job. Answers the topic's format.
 * offsets                              answers how far the sources have read; see ReadOffsets
 * checkpoint                           answers "true" after a checkpoint, or "false" if the job cannot take one yet
 * await                                waits until the job has finished
 * cancel                               stops the job
 * </pre>
 *
 * The arguments of the program are settings of the cluster, as NAME=VALUE.
 */
public final class FlinkPipeline {
    private final MiniCluster cluster;
    private final Configuration settings;
    private JobID job;

    private FlinkPipeline(Configuration settings) throws Exception {
        this.settings = settings;
        cluster = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(settings).setNumTaskManagers(1)
                .setNumSlotsPerTaskManager(Integer.parseInt(settings.getString("parallelism.default", "1"))).build());
        cluster.start();
    }

    public static void main(String[] args) throws Exception {
        FlinkPipeline flink = new FlinkPipeline(with(new Configuration(), args, 0));
        System.out.println("ok");
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null; ) {
            try {
                System.out.println("ok " + flink.execute(line.split("\t", -1)));
            } catch (Exception e) {
                StringBuilder causes = new StringBuilder("error");
                for (Throwable cause = e; cause != null; cause = cause.getCause()) {
                    causes.append(' ').append(cause.toString().replace('\n', ' '));
                }
                System.out.println(causes);
            }
        }
        System.exit(0); // Flink leaves thread pools behind
    }

    private static Configuration with(Configuration settings, String[] args, int from) {
        for (int i = from; i < args.length; i++) {
            String[] pair = args[i].split("=", 2);
            settings.setString(pair[0], pair[1]);
        }
        return settings;
    }

    private String execute(String[] command) throws Exception {
        switch (command[0]) {
            case "start":
                return start(Path.of(command[1]), command[2], command[3], with(settings.clone(), command, 4));
            case "offsets":
                if (cluster.getJobStatus(job).get() == JobStatus.FAILED) {
                    await();
                }
                return ReadOffsets.of(job);
            case "checkpoint":
                // The request fails until all tasks are running; the caller repeats it.
                return cluster.triggerCheckpoint(job).handle((path, e) -> Boolean.toString(e == null)).get();
            case "await":
                await();
                return "";
            case "cancel":
                if (!cluster.getJobStatus(job).get().isTerminalState()) {
                    cluster.cancelJob(job).get();
                }
                cluster.requestJobResult(job).get();
                return "";
            default:
                throw new IllegalArgumentException("unknown command " + command[0]);
        }
    }

    private void await() throws Exception {
        cluster.requestJobResult(job).get().toJobExecutionResult(getClass().getClassLoader());
    }

    private String start(Path file, String key, String sink, Configuration conf) throws Exception {
        URI rest = cluster.getRestAddress().get();
        conf.setString("execution.target", "remote");
        conf.setString("rest.address", rest.getHost());
        conf.setString("rest.port", Integer.toString(rest.getPort()));
        TableEnvironment tables = TableEnvironment.create(conf);
        tables.getConfig().setLocalTimeZone(ZoneOffset.UTC);

        List<String> statements = new ArrayList<>(List.of(Files.readString(file).split(";\\s*\\n")));
        String select = statements.remove(statements.size() - 1);
        statements.forEach(tables::executeSql);
        Table result = tables.sqlQuery(select);
        List<String> columns = new ArrayList<>();
        for (Column c : result.getResolvedSchema().getColumns()) {
            columns.add("`" + c.getName() + "` " + c.getDataType().getLogicalType().copy(true).asSerializableString());
        }
        if (!key.isEmpty()) {
            columns.add("PRIMARY KEY (" + key + ") NOT ENFORCED");
            insert(tables, result, columns, "'connector' = 'upsert-kafka', 'key.format' = 'json', 'value.format' = 'json', " + sink);
            return "upsert";
        }
        try {
            insert(tables, result, columns, "'connector' = 'kafka', 'format' = 'json', " + sink);
            return "append";
        } catch (TableException e) {
            if (!e.getMessage().contains("doesn't support consuming")) {
                throw e;
            }
            // The result has updates but no key, so the topic needs retractions.
            insert(tables, result, columns, "'connector' = 'kafka', 'format' = 'debezium-json', " + sink);
            return "retract";
        }
    }

    private void insert(TableEnvironment tables, Table result, List<String> columns, String options) {
        tables.dropTemporaryTable("sink");
        tables.executeSql("CREATE TEMPORARY TABLE sink (" + String.join(", ", columns) + ") WITH (" + options + ")");
        job = result.executeInsert("sink").getJobClient().orElseThrow().getJobID();
    }
}
