package partition

import (
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/test/kit/poll"
)

// A primary reports each transaction that its coordinator may have acknowledged. A follower reports nothing.
func TestHorizon(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 1, patient).startAll()
	c.must(0, 1, batchtest.Native(0, 0, "a"))
	primary := c.primary(0)
	report := func() (h replica.Horizon, prepared ids.StreamID, ok bool) {
		h, ok = primary.host.Horizon(0, func(log ids.StreamID, tick ids.Tick) {
			if tick == 0 {
				prepared = log
			}
		})
		return h, prepared, ok
	}
	poll.Until(t, "a tick closes", func() bool { _, _, ok := report(); return ok })
	if h, prepared, _ := report(); h.Closed == 0 || uint64(h.Epoch) != c.config(0).Epoch || h.KafkaOpen || prepared != 0 {
		t.Errorf("without transactions: %+v, and log %d is prepared", h, prepared)
	}

	c.mustRecords(0, 1, batchtest.Kafka(7, 0, 0, batchtest.Transactional, "b"))
	if _, err := primary.request(AppendRequest{Stream: 2, Batch: batchtest.Native(0, 0, "c"), Transaction: 11, Prepares: true}); err != nil {
		t.Fatal(err)
	}
	if h, prepared, _ := report(); !h.KafkaOpen || prepared != 2 {
		t.Errorf("with transactions: %+v, and log %d is prepared", h, prepared)
	}

	for _, n := range c.nodes {
		if _, ok := n.host.Horizon(0, func(ids.StreamID, ids.Tick) {}); ok != (n == primary) {
			t.Errorf("node %s: ok is %t", n.id, ok)
		}
	}
}
