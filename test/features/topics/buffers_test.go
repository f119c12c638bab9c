package topics

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

// The records far exceed the cache of batches, so the buffers of requests are reused while views, consumers and followers read. The test binary
// overwrites each free buffer.
func TestRequestBuffersAreReused(t *testing.T) {
	t.Parallel()
	const records = 60_000
	first := process.StartWithShortIntervals(t, "--partitions", "2", "--memory", "256MiB")
	second := process.StartWithShortIntervals(t, "--name", "n2", "--join", first.Gossip, "--memory", "256MiB")
	process.StartWithShortIntervals(t, "--name", "n3", "--join", first.Gossip, "--memory", "256MiB")
	first.AwaitInSync(3)
	n := attach(t, first)
	value := func(i int) string {
		return fmt.Sprintf(`{"n":%d,"pad":"%s"}`, i, strings.Repeat(fmt.Sprint(i%10), 500))
	}
	producer, work := n.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(500)), errgroup.Group{}
	for _, name := range []string{"viewed", "consumed", "native"} {
		n.SQL("CREATE STREAM %s (n BIGINT, pad TEXT); CREATE MATERIALIZED VIEW %[1]s_sum AS SELECT sum(n + ascii(pad)) AS total FROM %[1]s", name)
		work.Go(func() error {
			if name == "native" {
				return sendNative(t.Context(), first.GRPC, name, records, value)
			}
			var failed kgo.FirstErrPromise
			for i := range records {
				producer.Produce(t.Context(), &kgo.Record{Topic: name, Value: []byte(value(i))}, failed.Promise())
			}
			return failed.Err()
		})
	}
	expectRecords := func(n *node, topic string) {
		got, want := make([]string, 0, records), make([]string, 0, records)
		for i, r := range n.consume(topic, records) {
			got, want = append(got, string(r.Value)), append(want, value(i))
		}
		slices.Sort(want)
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%s has other records than were sent", topic)
		}
	}
	expectRecords(n, "consumed")
	n.must(work.Wait())
	total := fmt.Sprintf("[[%d]]", records*(records-1)/2+records*'0'+records/10*45)
	n.expect("TABLE viewed_sum", total)
	n.expect("TABLE consumed_sum", total)
	n.expect("TABLE native_sum", total)
	first.Stop()
	n = attach(t, second)
	expectRecords(n, "viewed")
	expectRecords(n, "native")
}

func sendNative(ctx context.Context, addr, stream string, records int, value func(int) string) error {
	c, err := client.Dial(ctx, []string{addr})
	if err != nil {
		return err
	}
	defer c.Close()
	p, err := c.Producer(ctx, stream, client.WithCompression(client.NoCompression))
	for i := 0; i < records && err == nil; i++ {
		err = p.SendTagged(ctx, nil, []byte(value(i)), uint64(i))
	}
	if err != nil {
		return err
	}
	return p.Close(ctx)
}
