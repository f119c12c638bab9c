package core

import (
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

// TestUnwatchedViews: views that nobody looks at take their time while ticks hurry for a subscriber. Who reads one of them sees what the subscriber has seen.
func TestUnwatchedViews(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 3)
	answer(t, nodes[0].GRPC, "json", `CREATE STREAM events (k BIGINT);
		CREATE MATERIALIZED VIEW watched AS SELECT count(*) AS n FROM events;
		CREATE MATERIALIZED VIEW by_key AS SELECT k, count(*) AS n FROM events GROUP BY k;
		CREATE MATERIALIZED VIEW unwatched AS SELECT sum(n)::bigint AS n FROM by_key`)
	dial := func(s *process.Node) *client.Client { // each of its own, or it would ask for the ticks that it has seen
		return process.Dial(t, []string{s.GRPC})
	}
	subscriber, reader := dial(nodes[1]), dial(nodes[2])
	producer, err := dial(nodes[0]).Producer(t.Context(), "events")
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Abort()

	// round sends for longer than a view counts as looked at, and reads once the subscriber has all of it.
	var sent int64
	round := func() (read int64) {
		last := make(chan int64, 1)
		go func() {
			for began := time.Now(); time.Since(began) < 400*time.Millisecond; sent++ {
				if err := producer.Send(t.Context(), nil, fmt.Appendf(nil, `{"k":%d}`, sent%7), nil); err != nil {
					t.Error(err)
				}
				time.Sleep(time.Millisecond) // the rate
			}
			last <- sent
			if err := producer.Send(t.Context(), nil, []byte(`{"k":0}`), nil); err != nil {
				t.Error(err)
			}
		}()
		var want int64
		for change, err := range subscriber.Subscribe(t.Context(), "watched") {
			if err != nil {
				t.Fatal(err)
			}
			select {
			case want = <-last:
			default:
			}
			if want > 0 && addedCount(change) > want {
				break
			}
		}
		sent++
		rows, err := reader.Query(t.Context(), "SELECT n FROM unwatched")
		if err != nil {
			t.Fatal(err)
		}
		defer rows.Close()
		if !rows.Next() || rows.Scan(&read) != nil {
			t.Fatalf("no count: %v", rows.Err())
		}
		return read
	}
	eventually(t, func() string { // on a busy machine any view may be behind
		for range 3 {
			if read := round(); read != sent {
				return fmt.Sprintf("the subscriber has seen %d records, the reader %d", sent, read)
			}
		}
		return ""
	})
}

// addedCount is the count in the row that a change adds; 0: it adds none.
func addedCount(change *client.Change) int64 {
	for _, r := range change.Rows {
		if r.Weight > 0 {
			return r.Values[0].Int
		}
	}
	return 0
}
