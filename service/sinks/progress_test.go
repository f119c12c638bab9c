package sinks

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/record"
)

// backlog is a Feed whose rows either all exist at tick 1, or are added in the ticks after it.
type backlog struct {
	rows, perTick int // perTick is 0 for a snapshot
}

func (*backlog) Newest(context.Context) (ids.Tick, error) { return 1, nil }

func numbered(from, count int) *record.Delta {
	d := record.NewDelta(columns, count)
	for id := range count {
		put(d, int64(from+id), "x", 1)
	}
	return d
}

func (b *backlog) Rows(_ context.Context, _ ids.Tick, fn func(*record.Delta) error) error {
	if b.perTick > 0 {
		return nil
	}
	return fn(numbered(0, b.rows))
}

func (b *backlog) Follow(ctx context.Context, after ids.Tick, to Changes) error {
	for n := int(after) - 1; b.perTick > 0 && n*b.perTick < b.rows; n++ {
		if err := to.Change(ids.Tick(n+2), numbered(n*b.perTick, b.perTick), true); err != nil {
			return err
		}
	}
	if err := to.Progress(lastTick); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

const lastTick = 1_000_000

// queue is a broker of any speed, and the Store.
type queue struct {
	target
	each     time.Duration // per message
	fullFor  time.Duration // after every 100 messages
	lifetime time.Duration // of a connection; 0 for no limit

	opened, fullUntil time.Time
	received          []int64
}

func (q *queue) Begin(ctx context.Context) (Progress, error) {
	p, err := q.target.Begin(ctx)
	q.opened, p.Offsets = time.Now(), maps.Clone(p.Offsets)
	return p, err
}

func (q *queue) Save(ctx context.Context, p Progress) error {
	p.Offsets = maps.Clone(p.Offsets)
	return q.target.Save(ctx, p)
}

// Write is transactional if the target keeps its tick.
func (q *queue) Write(ctx context.Context, c *connect.Commit) error {
	before := q.received
	if q.kept {
		c = &connect.Commit{Tick: c.Tick, Changes: c.Changes}
	}
	err := connect.Publish(ctx, c, q, 100)
	if err == nil {
		q.tick = c.Tick
	} else if q.kept {
		q.received = before
	}
	return err
}

func (*queue) Encode(c *connect.Change) (int64, int, error) { return c.Row[1].Int, 8, nil }

func (q *queue) Send(ctx context.Context, id int64) (func(context.Context) error, error) {
	if err := retry.Pause(ctx, q.each); err != nil {
		return nil, err
	}
	if q.lifetime > 0 && time.Since(q.opened) > q.lifetime {
		return nil, fault.New(fault.Unavailable, "the connection ended")
	}
	var answer error
	if time.Now().Before(q.fullUntil) {
		answer = connect.Full{Reason: errors.New("the queue is full")}
	} else if q.received = append(q.received, id); len(q.received)%100 == 0 {
		q.fullUntil = time.Now().Add(q.fullFor)
	}
	return func(context.Context) error { return answer }, nil
}

// deliver runs writers, each for a lifetime, until the target has all rows. It returns the errors of the state away.
func (q *queue) deliver(t *testing.T, feed *backlog, lifetime time.Duration) (away string) {
	options, err := connect.ParseOptions(connect.SinkOptions, nil)
	if err != nil {
		t.Fatal(err)
	}
	connector := &connect.Connector{OpenSink: func(context.Context, connect.SinkSpec) (connect.Sink, error) { return q, nil }}
	work := func(context.Context) (*Work, error) {
		return &Work{Connector: connector, Feed: feed, Pick: []int{0, 1}, Sink: connect.SinkSpec{Options: options, Columns: columns, Key: []int{1}}}, nil
	}
	for began, done := time.Now(), false; !done && time.Since(began) < 2*time.Hour; {
		ctx, cancel := context.WithTimeout(t.Context(), lifetime)
		w := &Writer{Work: work, Store: q, Log: slog.New(slog.DiscardHandler)}
		var running sync.WaitGroup
		running.Go(func() { w.Run(ctx) })
		for !done && retry.Pause(ctx, time.Second) == nil {
			status := w.Status()
			if done = status.Tick == lastTick; status.State == connect.Away {
				away = status.Error
			}
		}
		cancel()
		running.Wait()
	}
	return away
}

// TestProgress checks in simulated time that each row arrives once, whatever the speed of the target and however often a commit is interrupted.
func TestProgress(t *testing.T) {
	const step, never = 100 * time.Millisecond, 2 * time.Hour
	for name, c := range map[string]struct {
		queue   queue
		feed    backlog
		restart time.Duration
		away    string
	}{
		"slow batch":             {queue{each: step}, backlog{13_000, 1000}, never, ""},
		"slow snapshot":          {queue{each: step}, backlog{13_000, 0}, never, ""},
		"restarts in a batch":    {queue{each: step}, backlog{3000, 100}, 20 * time.Second, ""},
		"restarts in a snapshot": {queue{each: step}, backlog{3000, 0}, 20 * time.Second, ""},
		"briefly full":           {queue{each: time.Millisecond, fullFor: 3 * time.Second}, backlog{3000, 0}, never, ""},
		"full for long":          {queue{each: step, fullFor: 7 * time.Minute}, backlog{300, 300}, never, "the queue is full"},
		"slower than the limit":  {queue{each: 7 * time.Minute}, backlog{3, 3}, never, "no response"},
		"short connections":      {queue{each: step, lifetime: 8 * time.Second}, backlog{3000, 3000}, never, "^$|ended"},
		"short transactions":     {queue{each: step, lifetime: 30 * time.Second, target: target{kept: true}}, backlog{3000, 10}, never, "^$|ended"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if away := c.queue.deliver(t, &c.feed, c.restart); !regexp.MustCompile(cmp.Or(c.away, "^$")).MatchString(away) {
					t.Errorf("the sink was away with %q, want %q", away, c.away)
				}
				if got := c.queue.received; !slices.Equal(got, numbered(0, c.feed.rows).Cols[1].Ints) {
					t.Errorf("%d messages arrived, want %d in order", len(got), c.feed.rows)
				}
			})
		})
	}
}
