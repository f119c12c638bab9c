package partition

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestTimeWithoutTicks has a clock that is a year off, and then no tick for a while: the time goes on all the same.
func TestTimeWithoutTicks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clusterClock{began: time.Now()}
		for _, off := range []time.Duration{0, 365 * 24 * time.Hour, -365 * 24 * time.Hour, 3 * time.Second} {
			now := func() time.Duration {
				return time.Until(time.UnixMicro(c.now(time.Now().Add(off).UnixMicro()))).Abs()
			}
			c.heard(ids.Tick(time.Now().UnixMicro()))
			if d := now(); d > clockSlack {
				t.Errorf("with a clock that is %v off the time is %v off", off, d)
			}
			time.Sleep(time.Hour)
			if d := now(); d > clockSlack {
				t.Errorf("with a clock that is %v off, after an hour without a tick, the time is %v off", off, d)
			}
		}
	})
}

// TestClockSteps has the machine's clock, but not the cluster's, step by a year, forth and back, while records with a
// retention of an hour and producers are there: nothing is removed or forgotten, and every time is the cluster's.
func TestClockSteps(t *testing.T) {
	t.Parallel()
	var step atomic.Int64
	c := newCluster(t, 1, 1, func(cfg *Config) {
		cfg.RetentionInterval = 5 * time.Millisecond
		cfg.ProducerRetention = time.Hour
		cfg.Now = func() time.Time { return time.Now().Add(time.Duration(step.Load())) }
	}).startAll()
	c.setStreams(&streamv1.Stream{Id: 1, RetentionUs: time.Hour.Microseconds()})
	h := c.nodes["n1"].host
	seq := uint64(0)
	add := func() {
		t.Helper()
		seq++
		c.must(0, 1, batchtest.Native(9, seq, fmt.Sprint("record ", seq)))
		got := int64(0)
		if err := h.Read(logformat.NewCursor(0, 1, ids.Offset(seq-1)), func(b *logformat.Batch) (bool, error) { got = b.TimeMicros; return true, nil }); err != nil {
			t.Fatal(err)
		}
		if d := time.Since(time.UnixMicro(got)); d > time.Minute || d < -time.Minute {
			t.Fatalf("with a clock that is %v off a record is dated %v off", time.Duration(step.Load()), -d)
		}
	}
	add()
	const year = 365 * 24 * time.Hour
	for _, s := range []time.Duration{year, -year, 100 * time.Millisecond, 0} {
		step.Store(int64(s))
		for range 5 {
			add()
		}
		if err := h.retainer.retainOne(h.replicas.slot(0)); err != nil {
			t.Fatal(err)
		}
		h.retainer.sweepProducers(t.Context())
		if end, err := h.End(0, 1); err != nil || end.Start != 0 || uint64(end.End) != seq {
			t.Fatalf("with a clock that is %v off the log is %+v, %v; want 0 to %d", s, end, err, seq)
		}
	}
	add() // the producer is still known
	// What is old by both clocks goes.
	c.setStreams(&streamv1.Stream{Id: 1, RetentionUs: 1})
	poll.Until(t, "removed", func() bool {
		end, err := h.End(0, 1)
		return err == nil && uint64(end.Start) == seq
	})
}

// TestCompactionWithWrongClock checks that the copies of a compaction get the cluster's time. Times in a log never decrease, so one copy with
// the machine's time would misdate all later batches.
func TestCompactionWithWrongClock(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 1, func(cfg *Config) {
		cfg.RetentionInterval, cfg.CompactBytes, cfg.CompactDelay = 5*time.Millisecond, 1<<10, 1
		cfg.Now = func() time.Time { return time.Now().AddDate(1, 0, 0) }
	}).startAll()
	c.setStreams(tableLog)
	h, seq := c.nodes["n1"].host, uint64(0)
	put := func(key string) {
		seq++
		c.must(0, 1, batchtest.Native(9, seq, fmt.Sprintf(`{"k":%q,"v":"%0500d"}`, key, seq)))
	}
	poll.Until(t, "the first tick", func() bool { return h.TimeReached() != 0 })
	put("cold")
	poll.Until(t, "a row is copied", func() bool { put("hot"); return h.Load().CopiedRecords > 0 })
	put("last")
	var newest int64
	err := h.Read(logformat.NewCursor(0, 1, 0), func(b *logformat.Batch) (bool, error) { newest = b.TimeMicros; return true, nil })
	if d := time.Since(time.UnixMicro(newest)); err != nil || d.Abs() > time.Minute {
		t.Fatalf("the last batch is dated %v from now: %v", -d, err)
	}
}

func TestTimeReached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		for _, off := range [][2]time.Duration{{0, 0}, {5 * time.Second, 0}, {0, 3 * time.Second}, {time.Hour, 3 * time.Second}, {-time.Hour, 3 * time.Second}} {
			c, wall := clusterClock{began: now}, now.Add(off[0]).UnixMicro()
			if got := c.reached(wall); got != 0 {
				t.Errorf("before the first tick, %d has been reached", got)
			}
			c.heard(ids.Tick(now.Add(off[1]).UnixMicro()))
			if late := now.Sub(time.UnixMicro(c.reached(wall))); late < 0 || late > time.Second {
				t.Errorf("with the clock off by %v and the ticks by %v, the time is late by %v", off[0], off[1], late)
			}
		}
	})
}
