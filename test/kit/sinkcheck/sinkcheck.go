// Package sinkcheck has the tests that every sink passes.
//
// Run tests a connector in this process. Writers are killed between and within their writes, and some continue after another writer has taken over. The
// target must then have exactly the rows of the view. Oracle tests a connector in the real binary, with extreme values and faults on both sides.
//
// MILLRACE_SEED and MILLRACE_SCALE change the seed and the length of both.
package sinkcheck

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/systems"
)

// Columns are those of the view: the target must have them. The first one is its key.
var Columns = record.Schema{
	{Name: "id", Type: record.BigInt}, {Name: "name", Type: record.Text}, {Name: "amount", Type: record.Double}, {Name: "at", Type: record.TimestampTZ},
}

// Row is one of the view's, with times in whole milliseconds.
type Row struct {
	ID     int64
	Name   string
	Amount float64
	At     time.Time
}

// Rule says how exact a sink is.
type Rule int

const (
	// Atomic sinks keep the tick beside the rows: at every look the target is the view as of one tick, and an older writer is refused.
	Atomic Rule = iota
	// Repeatable sinks may write the same change again: the target is the view after each write, and an older writer changes nothing.
	Repeatable
	// AtLeastOnce sinks may send a change again, and after it those that followed it. Rows are what the messages come to, the last one of a key.
	AtLeastOnce
)

// Target is a sink and what it writes to.
type Target struct {
	Connector *connect.Connector
	Options   map[string]string // the connection's and the sink's
	Rule      Rule
	// Rows returns what the target has: with Atomic in one read, while the sink writes; else after its last write.
	Rows func(ctx context.Context) ([]Row, error)
	// Disturb, if set, is called now and then while nothing is being written: restart the server, cut its connections.
	Disturb func() error
}

// patience is how long one call may take.
const patience = 2 * time.Minute

// check is a run of the test.
type check struct {
	*testing.T
	target  Target
	rng     *rand.Rand
	history *history
	epoch   int64
	whole   bool // the sink can be brought up to date by all rows

	interrupted *connect.Commit // of which the target has confirmed a part; the next writer resumes it

	done    atomic.Int64 // tick that the target is at, at least
	writing atomic.Int64 // to which it is being brought
}

// Run runs the test.
func Run(t *testing.T, target Target) {
	seed, changes, keys := systems.Seed(t), systems.Steps(t, 6000), min(systems.Steps(t, 200), 5000)
	rng := rand.New(rand.NewPCG(seed, 1))
	c := &check{T: t, target: target, rng: rng, history: newHistory(rng, changes, keys), whole: true}
	if target.Rule == Atomic {
		defer c.look()()
	}
	var older connect.Sink
	olderAt := 0
	for c.done.Load() < int64(c.history.last()) {
		sink, at := c.open()
		if older != nil {
			c.late(older, olderAt)
		}
		older, olderAt = sink, c.write(sink, at)
		if target.Disturb != nil && rng.IntN(4) == 0 {
			if err := target.Disturb(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := older.Close(); err != nil {
		t.Error(err)
	}
	c.compare(c.history.last())
}

func (c *check) spec() connect.SinkSpec {
	options, err := connect.ParseOptions(slices.Concat(c.target.Connector.Connection, c.target.Connector.Sink, connect.SinkOptions), c.target.Options)
	if err != nil {
		c.Fatal(err)
	}
	return connect.SinkSpec{
		ID: "sinkcheck/" + strings.ReplaceAll(c.Name(), "/", "-"), Name: "checked", Epoch: c.epoch, Options: options, Columns: Columns, Key: []int{0}, Log: slog.Default(),
	}
}

// open begins a new writer, and returns from which tick on it writes.
func (c *check) open() (connect.Sink, int) {
	c.epoch++
	ctx, cancel := context.WithTimeout(c.Context(), patience)
	defer cancel()
	for {
		sink, err := c.target.Connector.OpenSink(ctx, c.spec())
		if err == nil && c.epoch == 1 {
			err = sink.Check(ctx)
		}
		var tick uint64
		var kept bool
		if err == nil {
			tick, kept, err = sink.Position(ctx)
		}
		if err != nil {
			if sink != nil {
				_ = sink.Close()
			}
			if !connect.IsOutage(err) || ctx.Err() != nil {
				c.Fatalf("opening the sink: %v", err)
			}
			pause(ctx, 50*time.Millisecond) // it was disturbed, or a writer's last transaction ends
			continue
		}
		at := int(c.done.Load())
		switch {
		case kept:
			if at, err = c.history.index(tick); err != nil {
				c.Fatal(err)
			}
			if at < int(c.done.Load()) || at > int(c.writing.Load()) {
				c.Fatalf("the target is at tick %d; it was brought to %d, and %d was begun", at, c.done.Load(), c.writing.Load())
			}
			c.done.Store(int64(at))
		case c.target.Rule == Atomic:
			c.Fatal("the target doesn't keep the tick")
		case c.interrupted != nil:
			at, _ = c.history.index(c.interrupted.Previous)
		case at > 1:
			at -= c.rng.IntN(min(at, 5)) // the node notes it a little later
		}
		return sink, at
	}
}

// write writes until the writer is killed, and returns at which tick it believes to be.
func (c *check) write(sink connect.Sink, at int) int {
	took := 5 * time.Millisecond
	for {
		to := min(c.history.last(), at+1+c.rng.IntN(8))
		commit := c.commit(at, to)
		if c.interrupted != nil {
			commit, c.interrupted = c.interrupted, nil
			commit.Ledger = connect.NewLedger(commit.Ledger.Checkpoint())
			to, _ = c.history.index(commit.Tick)
		}
		ctx, cancel := context.WithTimeout(c.Context(), patience)
		killed := c.rng.IntN(4) == 0
		if killed {
			time.AfterFunc(time.Duration(c.rng.Int64N(int64(took)*3/2)), cancel)
		}
		c.writing.Store(max(c.writing.Load(), int64(to)))
		began := time.Now()
		err := sink.Write(ctx, commit)
		ended := ctx.Err() != nil
		cancel()
		switch {
		case errors.Is(err, connect.ErrCantReplace):
			c.whole = false
			return at
		case err != nil && !ended && !connect.IsOutage(err):
			c.Fatalf("writing ticks %d to %d: %v", at, to, err)
		case err != nil:
			if commit.Ledger.Confirmed() > 0 {
				c.interrupted = commit
			}
			if !ended {
				c.Logf("ticks %d to %d: %v", at, to, err)
			}
			return at
		}
		took = min(time.Since(began), time.Second)
		c.done.Store(max(c.done.Load(), int64(to)))
		if at = to; c.target.Rule == Repeatable && c.rng.IntN(8) == 0 {
			c.compare(int(c.done.Load()))
		}
		if killed || to == c.history.last() {
			return at
		}
	}
}

func (c *check) commit(from, to int) *connect.Commit {
	out := &connect.Commit{
		Tick: c.history.tick(to), Previous: c.history.tick(from), Changes: c.history.net(from, to), Ledger: connect.NewLedger(connect.Checkpoint{}),
		Refuse: func(ch *connect.Change, reason error) error {
			c.Errorf("a row is refused: %v: %v", ch.Row[0].Int, reason)
			return nil
		},
	}
	if from == 0 || c.whole && c.rng.IntN(20) == 0 {
		out.Whole, out.Changes = true, c.history.whole(to)
	}
	return out
}

// late lets a writer go on that another one has taken over from.
func (c *check) late(older connect.Sink, at int) {
	defer older.Close()
	if c.target.Rule == AtLeastOnce || at == 0 || at >= int(c.done.Load()) && c.target.Rule == Repeatable {
		return
	}
	ctx, cancel := context.WithTimeout(c.Context(), 2*time.Second)
	defer cancel()
	to := min(at+1, c.history.last())
	if c.target.Rule == Repeatable {
		to = min(to, int(c.done.Load())) // it can't get newer changes
	}
	err := older.Write(ctx, &connect.Commit{
		Tick: c.history.tick(to), Previous: c.history.tick(at), Changes: c.history.net(at, to), Refuse: func(*connect.Change, error) error { return nil },
	})
	if err == nil && c.target.Rule == Atomic {
		c.Fatal("a writer still writes after another one has taken over")
	}
}

// look compares the target all the time with what it may be, until the function that it returns is called.
func (c *check) look() (stop func()) {
	ctx, cancel := context.WithCancel(c.Context())
	var all sync.WaitGroup
	all.Go(func() {
		looks := 0
		for ctx.Err() == nil {
			from := int(c.done.Load())
			rows, err := c.target.Rows(ctx)
			if err != nil { // the server restarts
				pause(ctx, 10*time.Millisecond)
				continue
			}
			if to, sum := int(c.writing.Load()), c.history.sum(rows); !slices.Contains(c.history.states[from:to+1], sum) {
				c.Errorf("the target's %d rows are those of no tick from %d to %d", len(rows), from, to)
				return
			}
			looks++
			pause(ctx, time.Millisecond)
		}
		c.Logf("%d looks at the target", looks)
	})
	return func() { cancel(); all.Wait() }
}

func (c *check) compare(tick int) {
	ctx, cancel := context.WithTimeout(c.Context(), patience)
	defer cancel()
	rows, err := c.target.Rows(ctx)
	if err != nil {
		c.Fatalf("reading the target: %v", err)
	}
	if wrong := c.history.differences(rows, tick); len(wrong) > 0 {
		c.Fatalf("at tick %d of %d the target has %d rows, %d wrong:\n%s", tick, c.history.last(), len(rows), len(wrong), strings.Join(wrong[:min(len(wrong), 10)], "\n"))
	}
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
