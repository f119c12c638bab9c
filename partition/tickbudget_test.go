package partition

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestFullTick: while no tick comes, the open one takes only so much of what views read. Who waits gets into the next ones, in turn.
func TestFullTick(t *testing.T) {
	t.Parallel()
	const viewed, other, size = 1, 2, 1000
	c := newCluster(t, 2, 2, func(cfg *Config) {
		patient(cfg)
		cfg.TickBytes, linksOf(cfg).viewed = 2*size, func(s ids.StreamID) bool { return s == viewed }
	})
	c.startAll()
	n, text := c.primary(0), strings.Repeat("x", size)
	c.must(0, viewed, batchtest.Native(0, 0, "opens"))
	c.stopTicks()
	c.issueTick()

	for range 5 {
		if _, err := n.append(1, viewed, batchtest.Native(0, 0, text), 0); fault.KindOf(err) != fault.NotPrimary {
			t.Fatalf("to a follower: %v", err)
		}
	}
	open := c.must(0, viewed, batchtest.Native(0, 0, text)).Tick
	c.must(0, viewed, batchtest.Native(0, 0, text))
	if _, err := n.append(0, viewed, batchtest.Native(0, 0, text), 0); fault.KindOf(err) != fault.Exhausted || !fault.Retryable(err) {
		t.Fatalf("to a full tick: %v", err)
	}
	if got := c.must(0, other, batchtest.Native(0, 0, text)).Tick; got != open {
		t.Fatalf("what no view reads has tick %d, not %d", got, open)
	}

	const waiters = 5
	n.host.cfg.AppendWait = time.Minute
	done := make(chan outcomeOf, waiters)
	for range waiters {
		go func() {
			res, err := n.append(0, viewed, batchtest.Native(0, 0, text), 0)
			done <- outcomeOf{res, err}
		}()
	}
	poll.Until(t, "all wait", func() bool {
		n.host.inTick.mu.Lock()
		defer n.host.inTick.mu.Unlock()
		return len(n.host.inTick.waiting) == waiters
	})
	for _, want := range []int{2, 2, 1} {
		c.issueTick()
		for range want {
			if o := <-done; o.err != nil || o.res.Tick != c.tick {
				t.Fatalf("tick %d, %v; want %d", o.res.Tick, o.err, c.tick)
			}
		}
	}
}
