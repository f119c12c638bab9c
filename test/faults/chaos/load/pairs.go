package load

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Transactions of Kafka's producers write a record each to two topics, in any partitions. Whoever asks, at whatever tick, finds both or none.
const (
	createLeft  = `CREATE STREAM pairs_left (pair TEXT) WITH (format = 'json')`
	createRight = `CREATE STREAM pairs_right (pair TEXT) WITH (format = 'json')`
	createHalf  = `CREATE MATERIALIZED VIEW pairs_half AS SELECT pair, count(*) AS records FROM
		(SELECT pair FROM pairs_left UNION ALL SELECT pair FROM pairs_right) AS x GROUP BY pair HAVING count(*) <> 2`
)

// pairRecords sends pairs until ctx ends, and aborts some.
func (l *Load) pairRecords(ctx context.Context) {
	for life := 0; ctx.Err() == nil; life++ {
		c, err := l.kafkaClient(kgo.TransactionalID("pairs"), kgo.TransactionTimeout(20*time.Second), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if err != nil {
			l.f.Add("recovery", "a client of Kafka's protocol: %v", err)
			return
		}
		until, cancel := context.WithTimeout(ctx, 5*time.Second+rand.N(30*time.Second))
		for n := 0; until.Err() == nil && err == nil; n++ {
			err = l.pair(until, c, fmt.Sprintf("%d-%d", life, n))
			sleep(ctx, rand.N(60*time.Millisecond))
		}
		if cancel(); err != nil && ctx.Err() == nil {
			l.failures.add("kafka pair: " + kafkaReason(err))
		}
		c.Close() // what it leaves open its successor ends
	}
}

func (l *Load) pair(ctx context.Context, c *kgo.Client, name string) error {
	if err := c.BeginTransaction(); err != nil {
		return err
	}
	value := fmt.Appendf(nil, `{"pair":%q}`, name)
	results := make(chan error, 2)
	for _, topic := range []string{"pairs_left", "pairs_right"} {
		c.Produce(ctx, &kgo.Record{Topic: topic, Partition: int32(rand.IntN(8)), Value: value}, func(_ *kgo.Record, err error) { results <- err })
	}
	err := c.Flush(ctx)
	if err == nil {
		// Flush also succeeds if a record has failed, and franz-go would then commit the other record alone.
		err = cmp.Or(<-results, <-results)
	}
	return cmp.Or(err, c.EndTransaction(ctx, kgo.TransactionEndTry(err == nil && rand.IntN(5) > 0)))
}

// pairQueries ask for pairs of which one record is missing.
var pairQueries = []invariant{
	{"half-pair", "SELECT (SELECT count(*) FROM pairs_left) - (SELECT count(*) FROM pairs_right)", "0"},
	{"half-pair", "SELECT count(*) FROM pairs_half", "0"},
}

// followPairs subscribes to the pairs of which one record is missing.
func (l *Load) followPairs(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		if c := l.dial(ctx, i); c != nil {
			c.See(l.made)
			for ch, err := range c.Subscribe(ctx, "pairs_half") {
				if err != nil {
					break
				}
				for _, r := range ch.Rows {
					l.f.Add("half-pair", "a subscription at tick %d: %s with weight %d", ch.Tick, valuesText(r.Values), r.Weight)
				}
			}
			c.Close()
		}
		sleep(ctx, 100*time.Millisecond)
	}
}
