package tiering_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestQueriesFetchOnlyTheirColumns checks that the archive has one copy of the records, by column.
func TestQueriesFetchOnlyTheirColumns(t *testing.T) {
	t.Parallel()
	const mib = 24
	r := settledRig(t, mib)
	r.Stop() // a kill could undo the last evictions
	r.Restart()
	fetchedBy := func(query, want string) int64 {
		before := r.s3.RangedBytes.Load()
		r.Await(query, "[["+want+"]]")
		return r.s3.RangedBytes.Load() - before
	}
	for _, c := range []struct {
		query, want string
		maxBytes    int64
	}{
		{"SELECT max(id) FROM events", fmt.Sprint(r.records - 1), 1 << 20}, // the ends of the logs are unsealed blocks, which are then cached
		{"SELECT sum(id) FROM events", fmt.Sprint(r.records * (r.records - 1) / 2), 50_000},
		{totalQuery, r.total()[2 : len(r.total())-2], mib << 20 * 55 / 100},
	} {
		if fetched := fetchedBy(c.query, c.want); fetched == 0 || fetched > c.maxBytes {
			t.Errorf("%s fetched %d bytes", c.query, fetched)
		}
	}
	// About one absent value in 13 is a false positive in one of the six files' Bloom filters.
	var searches []int64
	for i := range 6 {
		searches = append(searches, fetchedBy(fmt.Sprintf("SELECT count(*) FROM events WHERE pad = 'abc%d'", i), "0"))
	}
	if least := slices.Min(searches); least == 0 || least > 100_000 {
		t.Errorf("searches for absent values fetched %v bytes", searches)
	}
	before := r.s3.RangedBytes.Load()
	r.consume(r.kafka(kgo.ConsumeTopics("events")), 0, r.records)
	if fetched := r.s3.RangedBytes.Load() - before; fetched > mib<<20*55/100 {
		t.Errorf("a consumer fetched %d bytes", fetched)
	}
}
