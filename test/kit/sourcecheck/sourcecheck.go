// Package sourcecheck is the test that the source of every connector passes: numbered records are written to the other system while readers of it are
// killed, before and after what they read is committed; then the cluster has each record, and where the source promises it, each once and in order.
//
// MILLRACE_SEED and MILLRACE_SCALE select the seed and multiply the number of records.
package sourcecheck

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/test/kit/systems"
)

// Origin is a source and the system that it reads.
type Origin struct {
	Connector *connect.Connector
	Options   map[string]string // the connection's and the source's
	Exactly   bool              // each record comes once, and in order; else at least once
	Table     bool
	// Write writes records, durably when it returns. Nothing else may be in the system.
	Write func(ctx context.Context, values []string) error
	// Disturb, if set, is called now and then, while the source reads: restart the server, cut its connections.
	Disturb func() error
}

// patience is how long all may take.
const patience = 3 * time.Minute

// Run runs the test.
func Run(t *testing.T, o Origin) {
	total := systems.Steps(t, 2000)
	rng := rand.New(rand.NewPCG(systems.Seed(t), 1))
	timed, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	ctx, fail := context.WithCancelCause(timed)
	defer fail(nil)
	values := make([]string, total)
	for i := range values {
		values[i] = strconv.Itoa(i)
	}
	written := make(chan struct{})
	var calm sync.Mutex // nothing is written while the system is disturbed: written again, it might be there twice
	go func() {
		defer close(written)
		for part := range slices.Chunk(values, max(1, total/50)) {
			calm.Lock()
			err := o.Write(ctx, part)
			calm.Unlock()
			if err != nil {
				fail(fmt.Errorf("writing records: %w", err))
				return
			}
		}
	}()

	c := &Cluster{Origin: o}
	for round := 0; len(c.numbers(t)) < total; round++ {
		most := 1 + rng.IntN(total/4)
		if round > 8 {
			most = total // the rest, without another kill
		}
		kill := rng.IntN(3)
		c.read(ctx, t, kill == 0, func() bool { return c.got() >= most || len(c.numbers(t)) == total })
		if o.Disturb != nil && round%4 == 1 && round < 8 {
			disturbed := make(chan error, 1)
			go func() {
				calm.Lock()
				defer calm.Unlock()
				disturbed <- o.Disturb()
			}()
			c.read(ctx, t, false, func() bool { return len(disturbed) > 0 })
			if err := <-disturbed; err != nil {
				t.Fatal(err)
			}
		}
	}
	<-written
	c.settle(ctx, t)
	records := len(c.Records)
	if err := o.Write(ctx, []string{"last"}); err != nil {
		t.Fatal(err)
	}
	c.read(ctx, t, false, func() bool { n := len(c.Records); return n > 0 && string(c.Records[n-1].Value) == "last" })
	if more := len(c.Records) - records; more != 1 {
		t.Errorf("%d records come again that were confirmed", more-1)
	}
	t.Logf("%d of %d records came, in %d rounds", records, total, c.rounds)
	if !o.Exactly {
		return
	}
	for i, r := range c.Records[:records] {
		if string(r.Value) != values[i] {
			t.Fatalf("record %d is %s: they aren't there once and in order", i, r.Value)
		}
	}
}

// Read reads until the cluster has n records, and returns them.
func Read(t *testing.T, o Origin, n int) []connect.Record {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	c := &Cluster{Origin: o}
	c.read(ctx, t, false, func() bool { return len(c.Records) >= n })
	return c.Records
}

// ReadUntil reads until a record with a value comes, and returns those before it.
func ReadUntil(t *testing.T, o Origin, value string) []connect.Record {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	c := &Cluster{Origin: o}
	last := -1
	c.read(ctx, t, false, func() bool {
		last = slices.IndexFunc(c.Records, func(r connect.Record) bool { return string(r.Value) == value })
		return last >= 0
	})
	return c.Records[:last]
}

// Cluster does what the node does with a source.
type Cluster struct {
	Origin
	Records   []connect.Record // committed
	Positions connect.Positions
	Warnings  []string
	rounds    int

	mu      sync.Mutex
	open    []connect.Record
	reached connect.Positions
	whole   bool
	sent    int // in this round
	seen    map[string]bool
	counted int
}

func (c *Cluster) got() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sent
}

// numbers returns which values are committed.
func (c *Cluster) numbers(t *testing.T) map[string]bool {
	if c.seen == nil {
		c.seen = map[string]bool{}
	}
	for ; c.counted < len(c.Records); c.counted++ {
		if _, err := strconv.Atoi(string(c.Records[c.counted].Value)); err != nil {
			t.Fatalf("record %d is %q", c.counted, c.Records[c.counted].Value)
		}
		c.seen[string(c.Records[c.counted].Value)] = true
	}
	return c.seen
}

// Spec is what the source is opened with.
func (c *Cluster) Spec(t *testing.T) connect.SourceSpec {
	options, err := connect.ParseOptions(slices.Concat(c.Connector.Connection, c.Connector.Source), c.Options)
	if err != nil {
		t.Fatal(err)
	}
	return connect.SourceSpec{ID: "cluster-" + t.Name() + "/7", Name: "numbers", Options: options, Format: "raw", Table: c.Table, Log: slog.New(slog.DiscardHandler)}
}

// read has a source read until done says so, and begins it anew after outages. hard: what was committed last isn't confirmed.
func (c *Cluster) read(ctx context.Context, t *testing.T, hard bool, done func() bool) {
	t.Helper()
	for stop := false; !stop; c.rounds++ {
		src, err := c.Connector.OpenSource(ctx, c.Spec(t))
		if err == nil {
			stop, err = c.session(ctx, src, hard, done)
			if closed := src.Close(); closed != nil {
				t.Logf("closing the source: %v", closed)
			}
		}
		if ctx.Err() != nil {
			t.Fatalf("there are %d records: %v; the source ended with %v", len(c.Records), context.Cause(ctx), err)
		}
		if err != nil && !connect.IsOutage(err) {
			t.Fatalf("reading: %v", err)
		}
		if err != nil {
			pause(ctx, 50*time.Millisecond)
		}
	}
}

// session reads with one source. stop: done was reached.
func (c *Cluster) session(ctx context.Context, src connect.Source, hard bool, done func() bool) (stop bool, err error) {
	c.open, c.reached, c.whole, c.sent = nil, connect.Positions{}, true, 0
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- src.Read(ctx, maps.Clone(c.Positions), c) }()
	for {
		select {
		case err = <-ended:
			if err == nil {
				err = fault.New(fault.Unavailable, "the source has ended")
			}
			return false, err
		case <-time.After(3 * time.Millisecond): // between two commits
		}
		positions := c.commit()
		if stop = done(); !stop || !hard {
			if err = src.Confirm(ctx, positions); err != nil {
				cancel()
				<-ended
				return false, fmt.Errorf("confirm: %w", err)
			}
		}
		if stop {
			cancel()
			<-ended
			return true, nil
		}
	}
}

// settle has all confirmed: what came again after a kill too.
func (c *Cluster) settle(ctx context.Context, t *testing.T) {
	if err := c.Write(ctx, []string{"settle"}); err != nil {
		t.Fatal(err)
	}
	before := len(c.Records)
	c.read(ctx, t, false, func() bool {
		return slices.ContainsFunc(c.Records[before:], func(r connect.Record) bool { return string(r.Value) == "settle" })
	})
	i := before + slices.IndexFunc(c.Records[before:], func(r connect.Record) bool { return string(r.Value) == "settle" })
	c.Records = slices.Delete(c.Records, i, i+1)
}

// commit makes records and positions durable together, as a transaction does.
func (c *Cluster) commit() connect.Positions {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.whole || len(c.reached) == 0 {
		return nil
	}
	c.Records = append(c.Records, c.open...)
	c.open = nil
	if c.Positions == nil {
		c.Positions = connect.Positions{}
	}
	maps.Copy(c.Positions, c.reached)
	out := c.reached
	c.reached = connect.Positions{}
	return out
}

// Send implements connect.Intake.
func (c *Cluster) Send(ctx context.Context, records ...connect.Record) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range records {
		if r.Value != nil {
			r.Value = append([]byte{}, r.Value...)
		}
		r.Key = slices.Clone(r.Key)
		r.Headers = slices.Clone(r.Headers)
		c.open = append(c.open, r)
	}
	c.sent += len(records)
	c.whole = false
	return ctx.Err()
}

// Reached implements connect.Intake.
func (c *Cluster) Reached(split, position string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reached == nil {
		c.reached = connect.Positions{}
	}
	c.reached[split], c.whole = position, true
}

// Behind implements connect.Intake.
func (c *Cluster) Behind(string, int64, time.Duration) {}

// Tell implements connect.Teller.
func (c *Cluster) Tell(text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Warnings = append(c.Warnings, text)
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
