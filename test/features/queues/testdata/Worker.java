import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Answers each record as its value says, and prints the deliveries. Arguments: broker, topic and group, number of deliveries. */
public class Worker {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "group.id", args[1], "share.acknowledgement.mode", "explicit");
        var seen = new TreeSet<String>();
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[1]));
            for (int left = Integer.parseInt(args[2]); left > 0; ) {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    // A renewed record is returned again, with the same delivery count.
                    boolean first = seen.add(record.value() + "/" + record.deliveryCount().orElseThrow());
                    consumer.acknowledge(record, first ? AcknowledgeType.valueOf(record.value()) : AcknowledgeType.ACCEPT);
                    left--;
                }
                consumer.commitSync().values().forEach(error -> error.ifPresent(e -> { throw e; }));
            }
        }
        System.out.println(String.join(" ", seen));
    }
}
