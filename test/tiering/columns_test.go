package tiering_test

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/process"
)

// TestQueriesFetchOnlyTheirColumns checks that the archive has one copy of the records, by column.
func TestQueriesFetchOnlyTheirColumns(t *testing.T) {
	t.Parallel()
	const mib = 24
	r := newRig(t)
	r.produce(mib * perMiB)
	process.Eventually(t, func() error {
		if disk := r.stream("disk_bytes"); disk > r.stream("bytes")*55/100 {
			return fmt.Errorf("the stream takes %d bytes", disk)
		}
		return nil
	})
	r.run(0, "cluster", "archive", r.s3.URL(), "--addr", r.GRPC)
	r.awaitEviction()
	r.Restart()
	for _, c := range []struct {
		query, want string
		maxBytes    int64
	}{
		{"SELECT max(id) FROM events", fmt.Sprint(r.records - 1), 1 << 20}, // the ends of the logs are unsealed blocks, which are then cached
		{"SELECT sum(id) FROM events", fmt.Sprint(r.records * (r.records - 1) / 2), 50_000},
		{"SELECT count(*) FROM events WHERE pad = 'abc'", "0", 100_000}, // by Bloom filters
		{totalQuery, r.total()[2 : len(r.total())-2], mib << 20 * 55 / 100},
	} {
		before := r.s3.RangedBytes.Load()
		r.await(c.query, "[["+c.want+"]]")
		if fetched := r.s3.RangedBytes.Load() - before; fetched == 0 || fetched > c.maxBytes {
			t.Errorf("%s fetched %d bytes", c.query, fetched)
		}
	}
	before := r.s3.RangedBytes.Load()
	r.consume(r.kafka(kgo.ConsumeTopics("events")), 0, r.records)
	if fetched := r.s3.RangedBytes.Load() - before; fetched > mib<<20*55/100 {
		t.Errorf("a consumer fetched %d bytes", fetched)
	}
}
