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

	"github.com/millrace/millrace/test/kit/process"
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
func kafkaSource(t *testing.T, nodes []*process.Node, upstream string) {
	const keys = 10
	ctx, cancel := context.WithTimeout(t.Context(), 10*stepTimeout)
	defer cancel()
	p := kafkaClient(t, nodes, kgo.DefaultProduceTopic("numbers"))
	if upstream == "" {
		upstream = strings.Join([]string{nodes[0].Kafka, nodes[1].Kafka, nodes[2].Kafka}, ",")
	} else {
		p = kafkaClient(t, []*process.Node{{Kafka: upstream}}, kgo.DefaultProduceTopic("numbers"))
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
	ask := func(statement string) string { return fmt.Sprint(sql(t, nodes[0].GRPC, statement)) }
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
	sql(t, nodes[0].GRPC, fmt.Sprintf("CREATE STREAM copied (n BIGINT) WITH (connector = 'kafka', url = '%s', topic = 'numbers')", upstream))
	for i := range *sourceKills {
		send(total * (i + 1) / rounds)
		disturb(t, nodes, "copied", i)
	}
	send(total)
	arrived(total, 0)
	if got := ask(`SELECT count(*) AS wrong FROM (SELECT n, lag(n) OVER (PARTITION BY _key ORDER BY _offset) AS before FROM copied) AS x WHERE before <> n - 10`); got != "[map[wrong:0]]" {
		t.Errorf("records that aren't behind the one before of their key: %s", got)
	}

	sql(t, nodes[0].GRPC, "ALTER STREAM copied PAUSE")
	send(total + 100)
	sql(t, nodes[0].GRPC, "ALTER STREAM copied RESUME")
	arrived(total+100, 0)
	// A new round begins where it is told to: these aren't read.
	sql(t, nodes[0].GRPC, "ALTER STREAM copied PAUSE")
	send(total + 200)
	sql(t, nodes[0].GRPC, "ALTER STREAM copied RESUME WITH (start = 'latest')")
	readerOf(t, nodes, "copied")
	send(total + 300)
	arrived(total+200, 0)
	sql(t, nodes[0].GRPC, "DROP STREAM copied")
}

// disturb has something happen to the node that reads a source, or to all.
func disturb(t *testing.T, nodes []*process.Node, source string, how int) {
	t.Helper()
	reader := readerOf(t, nodes, source)
	i := slices.Index(nodes, reader)
	others := slices.Concat(nodes[:i], nodes[i+1:])
	switch how % 5 {
	case 0:
		reader.Kill()
		reader.Restart()
	case 1: // it goes on when another has taken its place
		reader.Pause()
		readerOf(t, others, source)
		reader.Resume()
	case 2: // one by one
		for _, s := range nodes {
			s.StopCleanly()
			s.Restart()
			waitInSync(t, s, len(nodes))
		}
	case 3:
		for _, s := range nodes {
			s.Kill()
		}
		for _, s := range nodes {
			s.Launch()
		}
		for _, s := range nodes {
			s.AwaitReady()
		}
	case 4:
		if r := cli(t, nil, "cluster", "drain", reader.Name, "--addr", reader.GRPC); r.code != 0 {
			t.Fatalf("drain: %s", r.err)
		}
		reader.StopCleanly()
		reader.Restart()
	}
}

// readerOf waits until a source runs, and returns the node that reads it.
func readerOf(t *testing.T, nodes []*process.Node, name string) (reader *process.Node) {
	t.Helper()
	eventually(t, func() string {
		rows := sql(t, nodes[0].GRPC, "SHOW SOURCES")
		for _, r := range rows {
			i := slices.IndexFunc(nodes, func(s *process.Node) bool { return s.Name == r["node"] })
			if r["name"] == name && r["state"] == "running" && i >= 0 {
				reader = nodes[i]
				return ""
			}
		}
		return fmt.Sprintf("%v doesn't run: %v", name, rows)
	})
	return reader
}
