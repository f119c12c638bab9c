package core

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

// kafkaGap is the longest time that a producer or consumer may stand still when a node dies: some 0.5 s, and 10 s if only missing reports told that it is dead.
const kafkaGap = 9 * time.Second

// kafkaClient connects to some nodes as clients of Kafka do, with the retries that Java's have.
func kafkaClient(t *testing.T, nodes []*process.Node, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	var seeds []string
	for _, s := range nodes {
		seeds = append(seeds, s.Kafka)
	}
	c, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.AllowAutoTopicCreation(), kgo.MetadataMinAge(50 * time.Millisecond), kgo.RetryTimeout(stepTimeout),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
	}, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// TestKafka has clients of Kafka's protocol on three nodes, of which one dies under load.
func TestKafka(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 3)
	t.Run("SQL", func(t *testing.T) { kafkaAndSQL(t, nodes) })
	t.Run("views", func(t *testing.T) { kafkaViews(t, nodes) })
	var changes *viewReader
	followed := t.Run("view as topic", func(t *testing.T) { changes = kafkaViewTopic(t, nodes) })
	t.Run("failover", func(t *testing.T) { kafkaFailover(t, nodes) })
	if followed {
		defer changes.kafka.Close()
		t.Run("view as topic after failover", func(t *testing.T) {
			sql(t, nodes[0].GRPC, `INSERT INTO offers VALUES ('c', 4), ('d', 5)`)
			changes.await(t, `a={"item":"a","price":7} c={"item":"c","price":4} d={"item":"d","price":5}`)
		})
	}
}

// kafkaAndSQL: what one side writes the other reads.
func kafkaAndSQL(t *testing.T, nodes []*process.Node) {
	sql(t, nodes[0].GRPC, `CREATE STREAM clicks (page TEXT, n BIGINT); CREATE TABLE pages (page TEXT PRIMARY KEY, title TEXT);
		INSERT INTO clicks VALUES ('a', 1); INSERT INTO pages VALUES ('a', 'A'), ('b', 'B'); DELETE FROM pages WHERE page = 'a'`)
	p := kafkaClient(t, nodes)
	if err := p.ProduceSync(t.Context(), &kgo.Record{Topic: "clicks", Value: []byte(`{"page": "b", "n": 2}`)},
		&kgo.Record{Topic: "pages", Key: []byte("c"), Value: []byte(`{"page": "c", "title": "C"}`)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(sql(t, nodes[1].GRPC, "SELECT page, n FROM clicks ORDER BY n")); got != "[map[n:1 page:a] map[n:2 page:b]]" {
		t.Errorf("SQL reads %s", got)
	}
	if got := fmt.Sprint(sql(t, nodes[1].GRPC, "SELECT page FROM pages ORDER BY page")); got != "[map[page:b] map[page:c]]" {
		t.Errorf("the table has %s", got)
	}
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	read := func(topic string, n int) string {
		var got []string
		for c := kafkaClient(t, nodes, kgo.ConsumeTopics(topic)); len(got) < n; {
			fetches := c.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				t.Fatalf("%v; after %q", err, got)
			}
			fetches.EachRecord(func(r *kgo.Record) {
				got = append(got, fmt.Sprintf("%s=%s", r.Key, strings.ReplaceAll(string(r.Value), " ", "")))
			})
		}
		slices.Sort(got)
		return strings.Join(got, " ")
	}
	if got, want := read("clicks", 2), `={"page":"a","n":1} ={"page":"b","n":2}`; got != want {
		t.Errorf("a consumer reads %s, not %s", got, want)
	}
	if got, want := read("pages", 4), `a= a={"page":"a","title":"A"} b={"page":"b","title":"B"} c={"page":"c","title":"C"}`; got != want {
		t.Errorf("a consumer of the table reads %s, not %s", got, want)
	}
}

// kafkaFailover kills a node under load: producer and consumer go on at once, and every record that was acknowledged is read once, in order.
func kafkaFailover(t *testing.T, nodes []*process.Node) {
	const topic = "load"
	p := kafkaClient(t, nodes[:1], kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	c := kafkaClient(t, nodes[:1], kgo.ConsumeTopics(topic), kgo.FetchMaxWait(500*time.Millisecond), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	partitions := len(status(t, nodes[0].GRPC).Partitions)
	watch := newGaps(partitions)
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()

	// Each partition gets its own numbers, 0, 1, 2 ..., one every few milliseconds, until the node is long gone.
	stop := make(chan struct{})
	sent := make([]uint64, partitions)
	var load sync.WaitGroup
	load.Go(func() {
		pace := time.NewTicker(2 * time.Millisecond)
		defer pace.Stop()
		for i := 0; ; i = (i + 1) % partitions {
			select {
			case <-stop:
				return
			case <-pace.C:
			}
			r := &kgo.Record{Partition: int32(i), Value: strconv.AppendUint(nil, sent[i], 10)}
			sent[i]++
			p.Produce(ctx, r, func(r *kgo.Record, err error) {
				if err != nil {
					t.Errorf("partition %d: %v", r.Partition, err)
				}
				watch.acked.note(int(r.Partition))
			})
		}
	})
	next := make([]uint64, partitions)
	poll := func() {
		fetches := c.PollFetches(ctx)
		for _, err := range fetches.Errors() {
			t.Fatalf("partition %d of %q: %v", err.Partition, err.Topic, err.Err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if n := string(r.Value); n != strconv.FormatUint(next[r.Partition], 10) {
				t.Fatalf("partition %d has record %s where %d was expected, at offset %d", r.Partition, n, next[r.Partition], r.Offset)
			}
			next[r.Partition]++
			watch.read.note(int(r.Partition))
		})
	}
	until := func(d time.Duration) {
		for end := time.Now().Add(d); time.Now().Before(end); {
			poll()
		}
	}
	until(time.Second)
	watch.acked.begin()
	watch.read.begin()
	nodes[2].Kill()
	until(3 * time.Second)
	close(stop)
	load.Wait()
	if err := p.Flush(ctx); err != nil {
		t.Fatal(err)
	}
	for !slices.Equal(next, sent) {
		poll()
	}
	t.Logf("longest gaps: producer %v, consumer %v", watch.acked.longest(), watch.read.longest())
	if a, r := watch.acked.longest(), watch.read.longest(); a > kafkaGap || r > kafkaGap {
		t.Errorf("the producer stood still for %v and the consumer for %v; at most %v", a, r, kafkaGap)
	}
}

// gaps are the times that partitions stood still.
type gaps struct{ acked, read *gap }

func newGaps(partitions int) gaps {
	return gaps{&gap{last: make([]time.Time, partitions)}, &gap{last: make([]time.Time, partitions)}}
}

type gap struct {
	mu   sync.Mutex
	last []time.Time
	most time.Duration
}

// note says that a partition got on.
func (g *gap) note(partition int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if last := g.last[partition]; !last.IsZero() {
		g.most = max(g.most, now.Sub(last))
	}
	g.last[partition] = now
}

// begin forgets what was before.
func (g *gap) begin() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.most = 0
}

func (g *gap) longest() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.most
}
