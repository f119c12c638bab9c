package load

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/fakekafka"
)

func TestCopierSurvivesBrokerCrash(t *testing.T) {
	if !copiesThroughCrash(t, copyOptions(0)...) {
		t.Error("the copier still waits for its records")
	}
}

// copiesThroughCrash reports whether copyRecords returns if the broker hangs at a transaction's first batch, crashes and restarts.
func copiesThroughCrash(t *testing.T, options ...kgo.Opt) (returned bool) {
	synctest.Test(t, func(t *testing.T) {
		broker := &fakekafka.Broker{}
		byKey := kgo.BasicConsistentPartitioner(func(string) func(*kgo.Record, int) int {
			return func(r *kgo.Record, _ int) int { return int(r.Key[0]) }
		})
		c, err := kgo.NewClient(append(options, kgo.Dialer(broker.Dial), kgo.RecordPartitioner(byKey), kgo.MetadataMaxAge(5*time.Second))...)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		to := func(partition byte) *kgo.Record { return &kgo.Record{Key: []byte{partition}} }
		if err := c.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		// The client pipelines a partition's batches only after one has succeeded.
		if err := copyRecords(t.Context(), c, slices.Values([]*kgo.Record{to(0)})); err != nil {
			t.Fatal(err)
		}

		broker.Enter(fakekafka.HangsAtProduce)
		// As in a copier, the context ends eventually, which lets the client fail the records that it may fail.
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		result := make(chan error, 1)
		go func() {
			result <- copyRecords(ctx, c, func(yield func(*kgo.Record) bool) {
				yield(to(0))
				time.Sleep(100 * time.Millisecond) // longer than the client lingers
				yield(to(0))
				yield(to(1)) // this partition is not in the transaction yet
			})
		}()
		time.Sleep(time.Second)
		broker.Enter(fakekafka.Down)
		time.Sleep(time.Second)
		broker.Enter(fakekafka.Serving)
		select {
		case err := <-result:
			if returned = true; err != nil {
				t.Error(err)
			}
		case <-time.After(stuckAfter):
		}
	})
	return returned
}
