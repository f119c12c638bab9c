import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.UUID;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.GroupListing;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Tries Kafka's own client: a request a line in, an answer a line out (../README.md). */
public class Try {
    record Rec(long offset, Long timestamp, String key, String value, Map<String, String> headers) {}

    record Request(String topic, String group, String protocol, String codec, String transaction, List<Rec> records, int count, Long time,
                   boolean committed, int partitions, Map<String, String> configs) {}

    static final ObjectMapper JSON = new ObjectMapper().configure(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES, false);
    static String brokers;

    public static void main(String[] args) throws Exception {
        brokers = args[0];
        var in = new java.io.BufferedReader(new java.io.InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = in.readLine()) != null; ) {
            Request r = JSON.readValue(line, Request.class);
            String verb = JSON.readTree(line).get("do").asText();
            if (verb.equals("join")) {
                join(r, in);
                return;
            }
            try {
                say(answer(verb, r));
            } catch (ExecutionException e) {
                say(Map.of("error", e.getCause().toString()));
            } catch (KafkaException e) {
                say(Map.of("error", e.toString()));
            }
        }
    }

    static synchronized void say(Object answer) throws IOException {
        System.out.println(JSON.writeValueAsString(answer));
        System.out.flush();
    }

    static Object answer(String verb, Request r) throws Exception {
        switch (verb) {
            case "send":
                return send(r);
            case "read":
                return read(r);
            case "create", "grow", "partitions", "configure", "configs", "groups", "delete":
                try (Admin admin = Admin.create(config())) {
                    return administer(admin, verb, r);
                }
            default:
                return Map.of("cannot", verb);
        }
    }

    static Properties config(String... pairs) {
        Properties config = new Properties();
        config.put("bootstrap.servers", brokers);
        for (int i = 0; i < pairs.length; i += 2) {
            config.put(pairs[i], pairs[i + 1]);
        }
        return config;
    }

    static Object send(Request r) throws Exception {
        Properties config = config("compression.type", r.codec == null ? "none" : r.codec, "linger.ms", "20");
        if (r.transaction != null) {
            config.put("transactional.id", r.topic);
        }
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            if (r.transaction != null) {
                producer.initTransactions();
                producer.beginTransaction();
            }
            List<Future<?>> sent = new ArrayList<>();
            for (Rec k : r.records) {
                var record = new ProducerRecord<>(r.topic, null, k.timestamp, k.key, k.value);
                if (k.headers != null) {
                    k.headers.forEach((name, value) -> record.headers().add(name, value.getBytes(StandardCharsets.UTF_8)));
                }
                sent.add(producer.send(record));
            }
            for (Future<?> f : sent) {
                f.get();
            }
            if ("commit".equals(r.transaction)) {
                producer.commitTransaction();
            } else if (r.transaction != null) {
                producer.abortTransaction();
            }
        }
        return Map.of();
    }

    static Object read(Request r) {
        var partition = new TopicPartition(r.topic, 0);
        Properties config = config("isolation.level", r.committed ? "read_committed" : "read_uncommitted");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            Long from = 0L;
            if (r.time != null) {
                var found = consumer.offsetsForTimes(Map.of(partition, r.time)).get(partition);
                from = found == null ? null : found.offset();
            }
            if (from != null) {
                consumer.seek(partition, from);
            }
            List<Rec> records = new ArrayList<>();
            while (records.size() < r.count) {
                records.addAll(received(consumer.poll(Duration.ofSeconds(1))));
            }
            var answer = new HashMap<String, Object>();
            answer.put("records", records);
            answer.put("from", from);
            return answer;
        }
    }

    static List<Rec> received(ConsumerRecords<String, String> batch) {
        List<Rec> records = new ArrayList<>();
        for (ConsumerRecord<String, String> m : batch) {
            Map<String, String> headers = new HashMap<>();
            m.headers().forEach(h -> headers.put(h.key(), new String(h.value(), StandardCharsets.UTF_8)));
            records.add(new Rec(m.offset(), m.timestamp(), m.key(), m.value(), headers));
        }
        return records;
    }

    /** Emits records whose offsets are committed, until standard input ends. */
    static void join(Request r, java.io.Reader in) throws Exception {
        var left = new AtomicBoolean();
        var watch = new Thread(() -> {
            try {
                while (in.read() >= 0) { }
            } catch (IOException e) {
                // as good as its end
            }
            left.set(true);
        });
        watch.setDaemon(true);
        watch.start();
        Properties config = config("group.id", r.group, "auto.offset.reset", "earliest", "enable.auto.commit", "false",
            "client.id", UUID.randomUUID().toString());
        if ("consumer".equals(r.protocol)) {
            config.put("group.protocol", "consumer"); // the broker has the times
        } else {
            config.put("session.timeout.ms", "6000");
            config.put("heartbeat.interval.ms", "500");
        }
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(r.topic));
            while (!left.get()) {
                var batch = consumer.poll(Duration.ofMillis(200));
                if (batch.isEmpty()) {
                    continue;
                }
                try {
                    consumer.commitSync();
                } catch (KafkaException e) {
                    continue; // they come again, here or at another member
                }
                say(Map.of("records", received(batch)));
            }
        }
    }

    static Object administer(Admin admin, String verb, Request r) throws Exception {
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, r.topic == null ? "" : r.topic);
        switch (verb) {
            case "create":
                var topic = new NewTopic(r.topic, Optional.of(r.partitions), Optional.empty());
                admin.createTopics(List.of(topic.configs(r.configs))).all().get();
                return Map.of();
            case "grow":
                admin.createPartitions(Map.of(r.topic, NewPartitions.increaseTo(r.partitions))).all().get();
                return Map.of();
            case "partitions":
                return Map.of("partitions", admin.describeTopics(List.of(r.topic)).allTopicNames().get().get(r.topic).partitions().size());
            case "configure":
                List<AlterConfigOp> changes = new ArrayList<>();
                r.configs.forEach((name, value) -> changes.add(new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET)));
                admin.incrementalAlterConfigs(Map.of(resource, changes)).all().get();
                return Map.of();
            case "configs":
                Map<String, String> configs = new HashMap<>();
                admin.describeConfigs(List.of(resource)).all().get().get(resource).entries().forEach(e -> configs.put(e.name(), e.value()));
                return Map.of("configs", configs);
            case "groups":
                return Map.of("groups", admin.listGroups().all().get().stream().map(GroupListing::groupId).toList());
            default:
                admin.deleteTopics(List.of(r.topic)).all().get();
                return Map.of();
        }
    }
}
