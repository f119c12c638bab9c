package kafka

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/fakekafka"
)

// acknowledged counts the records of the batches that the broker has accepted.
type acknowledged struct{ atomic.Int64 }

func (a *acknowledged) OnProduceBatchWritten(_ kgo.BrokerMetadata, _ string, _ int32, m kgo.ProduceBatchMetrics) {
	a.Add(int64(m.NumRecords))
}

// The broker crashes at a partition's first batch, while further records follow for that partition and for one that is new to the transaction.
func TestCommitSurvivesBrokerCrash(t *testing.T) {
	for _, size := range []int{1, 400_000, 700_000} {
		synctest.Test(t, func(t *testing.T) {
			broker, count := &fakekafka.Broker{}, &acknowledged{}
			w := &writer{topic: &topic{name: "out"}}
			w.Log, w.Options = slog.New(slog.DiscardHandler), options(t, nil)
			var err error
			w.producer, err = dial(w.Options, append(w.producerOptions(defaultBatchBytes), kgo.Dialer(broker.Dial), kgo.WithHooks(count),
				kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
			if err != nil {
				t.Fatal(err)
			}
			defer w.producer.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			commit := func(partitions ...int32) {
				err := w.commit(ctx, func(send func(*kgo.Record)) error {
					for i, p := range partitions {
						if send(&kgo.Record{Topic: "out", Partition: p, Value: make([]byte, size)}); i == 0 {
							time.Sleep(100 * time.Millisecond) // longer than a client would linger
						}
					}
					return nil
				})
				if err != nil {
					t.Fatalf("records of %d bytes: %v", size, err)
				}
			}
			commit(0) // the client pipelines a partition's batches only after one has succeeded
			broker.Enter(fakekafka.HangsAtProduce)
			time.AfterFunc(time.Second, func() { broker.Enter(fakekafka.Down) })
			time.AfterFunc(1500*time.Millisecond, func() { broker.Enter(fakekafka.Serving) })
			commit(0, 0, 1, 0, 1)
			if synctest.Wait(); count.Load() != 6 {
				t.Errorf("records of %d bytes: %d of 6 were acknowledged", size, count.Load())
			}
		})
	}
}
