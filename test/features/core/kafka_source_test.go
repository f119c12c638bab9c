package core

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/systems"
)

var (
	sourceRecords = flag.Int("source.records", 30_000, "how many records it reads")
	sourceKills   = flag.Int("source.kills", 1, "how often the cluster is disturbed: the first time the node that reads is killed")
)

func TestSystemKafkaSource(t *testing.T) {
	systems.RequireAll(t)
	kafkaSource(t, cluster(t, 3), systems.Start(t, "kafka").Get("KAFKA_BOOTSTRAP"))
}

// kafkaSource reads a topic's numbered records while they come, and while the node that reads is killed: each is there once, in order for each key.
// The topic is in the broker at upstream, or in the cluster itself if that is empty.
func kafkaSource(t *testing.T, nodes []*server, upstream string) {
	const keys = 10
	ctx, cancel := context.WithTimeout(t.Context(), 10*stepTimeout)
	defer cancel()
	p := kafkaClient(t, nodes, kgo.DefaultProduceTopic("numbers"))
	if upstream == "" {
		upstream = strings.Join([]string{nodes[0].kafka, nodes[1].kafka, nodes[2].kafka}, ",")
	} else {
		p = kafkaClient(t, []*server{{kafka: upstream}}, kgo.DefaultProduceTopic("numbers"))
	}
	if _, err := kadm.NewClient(p).CreateTopic(ctx, 3, -1, nil, "numbers"); err != nil {
		t.Fatal(err)
	}
	sent := 0
	send := func(to int) {
		t.Helper()
		for ; sent < to; sent++ {
			r := kgo.KeySliceRecord([]byte(strconv.Itoa(sent%keys)), fmt.Appendf(nil, `{"n": %d}`, sent))
			r.Headers = []kgo.RecordHeader{{Key: "from", Value: []byte("test")}}
			p.Produce(ctx, r, func(_ *kgo.Record, err error) {
				if err != nil {
					t.Errorf("a record of the topic: %v", err)
				}
			})
		}
		if err := p.Flush(ctx); err != nil {
			t.Fatal(err)
		}
	}
	ask := func(statement string) string { return fmt.Sprint(sql(t, nodes[0].grpc, statement)) }
	arrived := func(n, from int) {
		t.Helper()
		want := fmt.Sprint([]map[string]any{{"n": n, "different": n, "first": from, "last": sent - 1, "keys": keys}})
		eventuallyWithin(t, 3*stepTimeout, func() string {
			if got := ask("SELECT count(*) AS n, count(DISTINCT n) AS different, min(n) AS first, max(n) AS last, count(DISTINCT _key) AS keys FROM copied"); got != want {
				return fmt.Sprintf("the stream has %s, want %s", got, want)
			}
			return ""
		})
	}

	total, rounds := *sourceRecords, *sourceKills+1
	send(total / rounds / 2)
	sql(t, nodes[0].grpc, fmt.Sprintf("CREATE STREAM copied (n BIGINT) WITH (connector = 'kafka', url = '%s', topic = 'numbers')", upstream))
	for i := range *sourceKills {
		send(total * (i + 1) / rounds)
		disturb(t, nodes, "copied", i)
	}
	send(total)
	arrived(total, 0)
	if got := ask(`SELECT count(*) AS wrong FROM (SELECT n, lag(n) OVER (PARTITION BY _key ORDER BY _offset) AS before FROM copied) AS x WHERE before <> n - 10`); got != "[map[wrong:0]]" {
		t.Errorf("records that aren't behind the one before of their key: %s", got)
	}

	sql(t, nodes[0].grpc, "ALTER STREAM copied PAUSE")
	send(total + 100)
	sql(t, nodes[0].grpc, "ALTER STREAM copied RESUME")
	arrived(total+100, 0)
	// A new round begins where it is told to: these aren't read.
	sql(t, nodes[0].grpc, "ALTER STREAM copied PAUSE")
	send(total + 200)
	sql(t, nodes[0].grpc, "ALTER STREAM copied RESUME WITH (start = 'latest')")
	readerOf(t, nodes, "copied")
	send(total + 300)
	arrived(total+200, 0)
	sql(t, nodes[0].grpc, "DROP STREAM copied")
}

// disturb has something happen to the node that reads a source, or to all.
func disturb(t *testing.T, nodes []*server, source string, how int) {
	t.Helper()
	reader := readerOf(t, nodes, source)
	i := slices.Index(nodes, reader)
	others := slices.Concat(nodes[:i], nodes[i+1:])
	switch how % 5 {
	case 0:
		reader.kill()
		reader.start()
	case 1: // it goes on when another has taken its place
		reader.hang()
		readerOf(t, others, source)
		reader.resume()
	case 2: // one by one
		for _, s := range nodes {
			s.stop()
			s.start()
			waitInSync(t, s, len(nodes))
		}
	case 3:
		for _, s := range nodes {
			s.kill()
		}
		for _, s := range nodes {
			s.startLater()
		}
		for _, s := range nodes {
			s.awaitReady()
		}
	case 4:
		if r := cli(t, nil, "cluster", "drain", reader.name, "--addr", reader.grpc); r.code != 0 {
			t.Fatalf("drain: %s", r.err)
		}
		reader.stop()
		reader.start()
	}
}

// readerOf waits until a source runs, and returns the node that reads it.
func readerOf(t *testing.T, nodes []*server, name string) (reader *server) {
	t.Helper()
	eventually(t, func() string {
		rows := sql(t, nodes[0].grpc, "SHOW SOURCES")
		for _, r := range rows {
			i := slices.IndexFunc(nodes, func(s *server) bool { return s.name == r["node"] })
			if r["name"] == name && r["state"] == "running" && i >= 0 {
				reader = nodes[i]
				return ""
			}
		}
		return fmt.Sprintf("%v doesn't run: %v", name, rows)
	})
	return reader
}
