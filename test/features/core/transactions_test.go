package core

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

// transactionsOverPartitions moves amounts between accounts through every node, and appends to two streams at once, while others read: the totals never change, and no
// stream is ahead of the other, in the table, in a view and for a subscription.
func transactionsOverPartitions(t *testing.T, servers []*process.Node) {
	const accounts, total = 20, 2000
	var clients []*client.Client
	for _, s := range servers {
		c, err := client.Dial(t.Context(), []string{s.GRPC})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		clients = append(clients, c)
	}
	for _, statement := range []string{
		"CREATE TABLE purses (id BIGINT PRIMARY KEY, coins BIGINT NOT NULL)",
		fmt.Sprintf("INSERT INTO purses SELECT g, %d FROM generate_series(1, %d) AS x(g)", total/accounts, accounts),
		"CREATE MATERIALIZED VIEW purses_total AS SELECT CAST(sum(coins) AS BIGINT) AS coins FROM purses",
		"CREATE STREAM sold (item TEXT) WITH (format = 'json', key = 'item')", "CREATE STREAM paid (item TEXT) WITH (format = 'json', key = 'item')",
	} {
		if _, err := clients[0].Exec(t.Context(), statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
	reading, stop := context.WithCancel(t.Context())
	var readers, writers sync.WaitGroup
	for _, c := range clients {
		c.See(clients[0].SeenTick())
		readers.Go(func() {
			for reading.Err() == nil {
				for statement, want := range map[string]int64{
					"SELECT CAST(sum(coins) AS BIGINT) FROM purses": total, "SELECT coins FROM purses_total": total,
					"SELECT (SELECT count(*) FROM sold) - (SELECT count(*) FROM paid)": 0,
				} {
					rows, err := c.Query(reading, statement)
					if err != nil {
						continue // the nodes are busy, or it is over
					}
					for rows.Next() {
						if got := rows.Values()[0].Int; got != want {
							t.Errorf("%s: %d, not %d", statement, got, want)
						}
					}
					rows.Close()
				}
			}
		})
	}
	readers.Go(func() {
		sum := int64(0)
		for ch, err := range clients[0].Subscribe(reading, "purses") {
			if err != nil {
				return
			}
			for _, r := range ch.Rows {
				sum += r.Weight * r.Values[1].Int
			}
			if sum != total {
				t.Errorf("a subscription has %d coins at tick %d, not %d", sum, ch.Tick, total)
				return
			}
		}
	})
	for i, c := range clients {
		writers.Go(func() {
			rng := rand.New(rand.NewPCG(1, uint64(i)))
			for done := 0; done < 25; {
				from, by := rng.IntN(accounts), 1+rng.IntN(9)
				to := (from + 1 + rng.IntN(accounts-1)) % accounts
				_, err := c.Exec(t.Context(), fmt.Sprintf("BEGIN; UPDATE purses SET coins = coins - %d WHERE id = %d; UPDATE purses SET coins = coins + %d WHERE id = %d; COMMIT",
					by, from+1, by, to+1))
				if err != nil && client.Reason(err) != "SERIALIZATION_FAILURE" {
					t.Errorf("a transfer: %v", err)
					return
				}
				item := client.KeyValue{Value: fmt.Appendf(nil, `{"item":"%d-%d"}`, i, done)}
				if _, err := c.AppendTogether(t.Context(), client.StreamRecords{Stream: "sold", Records: []client.KeyValue{item}},
					client.StreamRecords{Stream: "paid", Records: []client.KeyValue{item}}); err != nil {
					t.Errorf("appending to two streams: %v", err)
					return
				}
				done++
			}
		})
	}
	writers.Wait()
	stop()
	readers.Wait()
	for _, c := range clients {
		acknowledge(t, int64(c.SeenTick()))
	}
	each := 25 * len(servers)
	if got := one(t, servers[len(servers)-1].GRPC, "SELECT (SELECT count(*) FROM sold) AS sold, (SELECT count(*) FROM paid) AS paid"); fmt.Sprint(got) != fmt.Sprintf("map[paid:%d sold:%d]", each, each) {
		t.Errorf("%v, want %d of each", got, each)
	}
}
