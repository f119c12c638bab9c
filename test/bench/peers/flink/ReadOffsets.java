import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ConcurrentHashMap;

import org.apache.flink.api.common.JobID;
import org.apache.flink.metrics.Gauge;
import org.apache.flink.metrics.Metric;
import org.apache.flink.metrics.MetricConfig;
import org.apache.flink.metrics.MetricGroup;
import org.apache.flink.metrics.reporter.MetricReporter;
import org.apache.flink.metrics.reporter.MetricReporterFactory;

/**
 * A metric reporter that tracks how far the Kafka sources in this JVM have read. Their committed offsets are no
 * substitute, because an idle source delays its commit by ten seconds.
 */
public final class ReadOffsets implements MetricReporter, MetricReporterFactory {
    private static final Map<Metric, Map<String, String>> GAUGES = new ConcurrentHashMap<>();

    /** Returns TOPIC/PARTITION=OFFSET for each partition of each source of a job, with the next offset to read. */
    static String of(JobID job) {
        StringBuilder all = new StringBuilder();
        GAUGES.forEach((gauge, scope) -> {
            if (job.toString().equals(scope.get("<job_id>"))) {
                long next = (Long) ((Gauge<?>) gauge).getValue() + 1;
                all.append(scope.get("<topic>") + "/" + scope.get("<partition>") + "=" + next + " ");
            }
        });
        return all.toString();
    }

    @Override
    public void notifyOfAddedMetric(Metric metric, String name, MetricGroup group) {
        if (name.equals("currentOffset")) {
            GAUGES.put(metric, group.getAllVariables());
        }
    }

    @Override
    public void notifyOfRemovedMetric(Metric metric, String name, MetricGroup group) {
        GAUGES.remove(metric);
    }

    @Override
    public MetricReporter createMetricReporter(Properties properties) {
        return this;
    }

    @Override
    public void open(MetricConfig config) {}

    @Override
    public void close() {}
}
