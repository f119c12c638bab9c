package partition

import (
	"testing"
	"time"

	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestUnclosed: what was acknowledged is told of until its tick closes.
func TestUnclosed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 1, patient).startAll()
	c.must(0, 1, batchtest.Native(0, 0, "a"))
	h := c.primary(0).host
	poll.Until(t, "all ticks close", func() bool { return h.Unclosed(0, 0) == 0 })
	c.mu.Lock() // no tick comes
	done := make(chan outcomeOf, 1)
	h.Append(AppendRequest{Partition: 0, Stream: 1, Batch: batchtest.Native(0, 0, "b")}, func(r replica.AppendResult, err error) { done <- outcomeOf{r, err} })
	b := <-done
	acknowledged, older := h.Unclosed(0, 0), h.Unclosed(0, time.Hour)
	c.mu.Unlock()
	if b.err != nil || acknowledged != b.res.Tick || older != 0 {
		t.Errorf("acknowledged in tick %d: %v; unclosed is %d, and of an hour ago %d", b.res.Tick, b.err, acknowledged, older)
	}
	poll.Until(t, "it closes", func() bool {
		closed, _ := h.Closed(0)
		return h.Unclosed(0, 0) == 0 && closed >= b.res.Tick
	})
}
