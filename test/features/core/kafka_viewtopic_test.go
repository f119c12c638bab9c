package core

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

// viewReader follows a view by its topic, and has the rows that the records so far tell of.
type viewReader struct {
	kafka *kgo.Client
	rows  map[string]string // by key
	ticks map[int32]uint64  // of each partition's last record
	whole map[int32]bool    // that was its tick's last
}

func followView(t *testing.T, nodes []*process.Node, view string) *viewReader {
	var seeds []string
	for _, s := range nodes {
		seeds = append(seeds, s.Kafka)
	}
	c, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.ConsumeTopics(view), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		t.Fatal(err)
	}
	return &viewReader{kafka: c, rows: map[string]string{}, ticks: map[int32]uint64{}, whole: map[int32]bool{}}
}

// await reads until the rows are these, each tick that was begun is whole, and ticks came in their order.
func (v *viewReader) await(t *testing.T, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	for v.text() != want {
		fetches := v.kafka.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("the topic has %s, not %s; %v", v.text(), want, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			headers := map[string]string{}
			for _, h := range r.Headers {
				headers[h.Key] = string(h.Value)
			}
			tick, err := strconv.ParseUint(headers["tick"], 10, 64)
			if err != nil || tick < v.ticks[r.Partition] {
				t.Errorf("partition %d, offset %d: headers %v after tick %d", r.Partition, r.Offset, headers, v.ticks[r.Partition])
			}
			v.ticks[r.Partition] = tick
			_, v.whole[r.Partition] = headers["last"]
			if v.rows[string(r.Key)] = string(r.Value); r.Value == nil {
				delete(v.rows, string(r.Key))
			}
		})
	}
}

// text returns the rows in the order of their keys; while a tick isn't whole it says so.
func (v *viewReader) text() string {
	var out []string
	for _, k := range slices.Sorted(maps.Keys(v.rows)) {
		out = append(out, k+"="+v.rows[k])
	}
	if slices.Contains(slices.Collect(maps.Values(v.whole)), false) {
		out = append(out, "(a part of a tick)")
	}
	return strings.Join(out, " ")
}

// kafkaViewTopic follows a view as its rows change and go, when it gets another query, and after its topic was deleted, which takes nothing from the view.
func kafkaViewTopic(t *testing.T, nodes []*process.Node) *viewReader {
	addr := nodes[0].GRPC
	sql(t, addr, `CREATE STREAM offers (item TEXT, price BIGINT);
		CREATE MATERIALIZED VIEW best AS SELECT item, max(price) AS price FROM offers GROUP BY item HAVING max(price) < 10;
		INSERT INTO offers VALUES ('a', 1), ('b', 2), ('c', 3)`)
	first := followView(t, nodes, "best")
	defer first.kafka.Close()
	first.await(t, `a={"item":"a","price":1} b={"item":"b","price":2} c={"item":"c","price":3}`)
	sql(t, addr, `INSERT INTO offers VALUES ('a', 7), ('b', 10)`)
	first.await(t, `a={"item":"a","price":7} c={"item":"c","price":3}`)
	sql(t, addr, `CREATE OR REPLACE MATERIALIZED VIEW best AS SELECT item, min(price) AS price FROM offers GROUP BY item`)
	first.await(t, `a={"item":"a","price":1} b={"item":"b","price":2} c={"item":"c","price":3}`)
	first.kafka.Close() // it would ask for the topic again at once

	admin, _ := kafkaAdmin(t, nodes[1].Kafka)
	if _, err := admin.DeleteTopic(t.Context(), "best"); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() string { // any node is asked
		if topics, err := admin.ListTopics(t.Context()); err != nil || topics.Has("best") {
			return fmt.Sprintf("after the topic was deleted there are %v, %v", topics.Names(), err)
		}
		return ""
	})
	if got := fmt.Sprint(sql(t, addr, "SELECT count(*) AS n FROM best")); got != "[map[n:3]]" {
		t.Errorf("after its topic was deleted the view has %s", got)
	}
	eventually(t, func() string {
		ends, err := admin.ListEndOffsets(t.Context(), "best") // who reads up to here and stops has all rows
		var records int64
		ends.Each(func(o kadm.ListedOffset) {
			if err == nil {
				err = o.Err
			}
			records += o.Offset
		})
		switch {
		case err != nil: // that is for the client to retry
			return fmt.Sprintf("the end of the view's topic: %v", err)
		case records != 3:
			t.Fatalf("the view's topic has %d records when it is there", records)
		}
		return ""
	})
	sql(t, addr, `CREATE OR REPLACE MATERIALIZED VIEW best AS SELECT item, max(price) FILTER (WHERE price < 10) AS price FROM offers WHERE item <> 'b' GROUP BY item`)
	again := followView(t, nodes, "best")
	again.await(t, `a={"item":"a","price":7} c={"item":"c","price":3}`)
	return again
}
