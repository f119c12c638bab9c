package brokers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/ports"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestSystemKafka shares one broker among its parts, because a broker is slow to start.
func TestSystemKafka(t *testing.T) {
	systems.RequireAll(t)
	port, release, err := ports.Reserve()
	must(t, err)
	t.Cleanup(release)
	faults := proxy.Start(t, fmt.Sprint("127.0.0.1:", port))
	server := systems.Start(t, "kafka", "PROXY="+faults.Addr, fmt.Sprint("PROXIED_PORT=", port))
	broker := server.Get("KAFKA_BOOTSTRAP")
	t.Run("oauth", func(t *testing.T) { testOAuth(t, kafka{t, broker}, server.Get("KAFKA_OAUTH")) })
	t.Run("limits", func(t *testing.T) { testKafkaLimits(t, kafka{t, broker}) })
	t.Run("oracle", func(t *testing.T) { runOracle(t, faults, server.Restart, kafka{t, broker}.endpoint(faults.Addr)) })
	t.Run("truncation", func(t *testing.T) { testKafkaTruncation(t, kafka{t, broker}, server) })
	t.Run("debezium", func(t *testing.T) { testRealDebezium(t, broker) })
}

// kafka reaches a broker with a new client for each call, so that no client remembers a topic that was recreated.
type kafka struct {
	t      *testing.T
	broker string
}

func (k kafka) client(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(k.broker), kgo.MetadataMinAge(50*time.Millisecond), kgo.UnknownTopicRetries(100))...)
	must(k.t, err)
	return client
}

func (k kafka) admin(fn func(ctx context.Context, admin *kadm.Client) error) {
	k.t.Helper()
	admin := kadm.NewClient(k.client())
	defer admin.Close()
	process.Eventually(k.t, func() error { return fn(k.t.Context(), admin) })
}

func (k kafka) create(topic string, partitions int32, configs map[string]*string) {
	k.admin(func(ctx context.Context, admin *kadm.Client) error {
		if _, err := admin.CreateTopic(ctx, partitions, -1, configs, topic); !errors.Is(err, kerr.TopicAlreadyExists) { // a sink may have been faster
			return err
		}
		return nil
	})
	k.ends(topic) // the broker learns of the topic after the controller has answered
}

func (k kafka) remove(topic string) {
	k.admin(func(ctx context.Context, admin *kadm.Client) error {
		_, err := admin.DeleteTopic(ctx, topic)
		return err
	})
}

func (k kafka) ends(topic string) (ends kadm.ListedOffsets) {
	k.admin(func(ctx context.Context, admin *kadm.Client) (err error) {
		ends, err = admin.ListEndOffsets(ctx, topic)
		return errors.Join(err, ends.Error())
	})
	return ends
}

func (k kafka) produce(topic string, messages ...message) error {
	client := k.client()
	defer client.Close()
	var records []*kgo.Record
	for _, m := range messages {
		r := &kgo.Record{Topic: topic, Key: append([]byte{}, m.key...)}
		if m.body != "" {
			r.Value = []byte(m.body)
		}
		records = append(records, r)
	}
	return client.ProduceSync(k.t.Context(), records...).FirstErr()
}

func (k kafka) publish(topic string, messages ...message) {
	k.t.Helper()
	must(k.t, k.produce(topic, messages...))
}

func (k kafka) watch(topic string) func() []message {
	var consumer *kgo.Client
	var all []message
	return func() []message {
		if consumer == nil {
			consumer = k.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
			k.t.Cleanup(consumer.Close)
		}
		for {
			wait, cancel := context.WithTimeout(k.t.Context(), 50*time.Millisecond) // the caller asks again if a record is missing
			records := consumer.PollFetches(wait).Records()
			cancel()
			if len(records) == 0 {
				return all
			}
			for _, r := range records {
				all = append(all, message{string(r.Key), string(r.Value)})
			}
		}
	}
}

func (k kafka) endpoint(address string) *endpoint {
	return &endpoint{
		name: "kafka", connection: fmt.Sprintf("type = 'kafka', url = '%s'", address), source: option("topic = '%s'"), sink: option("topic = '%s'"),
		exactSource: true, exactSink: true, refills: true, comparable: true, publish: k.publish, watch: k.watch, remove: k.remove,
		create: func(topic string) {
			if strings.HasSuffix(topic, "_rows") {
				k.create(topic, 3, map[string]*string{"cleanup.policy": kadm.StringPtr("compact")})
			} else {
				k.create(topic, 3, nil)
			}
		},
		trim: func(topic string) {
			ends := k.ends(topic)
			k.admin(func(ctx context.Context, admin *kadm.Client) error {
				deleted, err := admin.DeleteRecords(ctx, ends.Offsets())
				return errors.Join(err, deleted.Error())
			})
		},
	}
}

// testKafkaLimits checks a topic's size limit, skipped gaps, and the loss of the progress topic.
func testKafkaLimits(t *testing.T, k kafka) {
	node := process.Start(t)
	k.create("small", 1, map[string]*string{"max.message.bytes": kadm.StringPtr("5000")})
	node.SQL(`CREATE CONNECTION k WITH (type = 'kafka', url = '%s'); CREATE STREAM s (n BIGINT, v TEXT);
		CREATE SINK small FROM s WITH (connection = k, topic = 'small', progress = 'small_progress', commit = '50ms')`, k.broker)
	node.SQL("INSERT INTO s SELECT g, (SELECT string_agg(md5(i::text), '') FROM generate_series(1, 400) i) FROM generate_series(0, 0) g")
	node.SQL("INSERT INTO s SELECT g, md5(g::text) FROM generate_series(1, 500) g")
	node.SQL("CREATE STREAM back (n BIGINT) WITH (connection = k, topic = 'small', on_gap = 'skip')")
	node.Await("SELECT count(*), min(n) FROM back", "[[500 1]]")
	node.Await("SELECT count(*) FROM dead_letters('small')", "[[1]]")

	node.SQL("ALTER STREAM back PAUSE")
	awaitStatus(t, node, "back", "paused", "")
	k.publish("small", message{"k", `{"n":-1}`})
	k.endpoint("").trim("small")
	node.SQL("ALTER STREAM back RESUME")
	awaitStatus(t, node, "back", "running", "were deleted before they were read")
}

// testKafkaTruncation makes the broker lose the end of a partition, as a power failure does, and lets the partition grow past the source's offset.
func testKafkaTruncation(t *testing.T, k kafka, server *systems.Server) {
	node := process.Start(t)
	k.create("truncated", 1, nil)
	numbers := func(count int) []message { return slices.Repeat([]message{{"k", `{"n":1}`}}, count) }
	k.publish("truncated", numbers(2)...)
	segment := filepath.Join(server.Dir(), "data", "truncated-0", "00000000000000000000.log")
	before, err := os.Stat(segment)
	must(t, err)
	k.publish("truncated", numbers(3)...)
	node.SQL("CREATE STREAM s (n BIGINT) WITH (connector = 'kafka', url = '%s', topic = 'truncated')", k.broker)
	node.Await("SELECT count(*) FROM s", "[[5]]")
	node.Stop()
	must(t, server.Kill())
	must(t, os.Truncate(segment, before.Size()))
	must(t, server.Restart())
	k.publish("truncated", numbers(8)...)
	node.Restart()
	node.SQL("%s", remedy.FindString(awaitStatus(t, node, "s", "failed", "lost data after its offset 4 was read")))
	node.Await("SELECT count(*) FROM s", "[[15]]")
}

// TestCompressedBacklog reads a topic of the node itself in which one fetch expands to more than a source may commit at once.
func TestCompressedBacklog(t *testing.T) {
	node := process.Start(t)
	k := kafka{t, node.Kafka}
	k.create("compressed", 1, nil)
	k.publish("compressed", slices.Repeat([]message{{"k", `{"n":1}` + strings.Repeat(" ", 300_000)}}, 110)...)
	node.SQL("CREATE STREAM s (n BIGINT) WITH (connector = 'kafka', url = '%s', topic = 'compressed')", node.Kafka)
	node.Await("SELECT count(*) FROM s", "[[110]]")
}
