package simulation

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// connectorType names the connector of the external system.
const connectorType = "simulated"

// external is the system that sinks write and sources read. It outlives nodes and restores.
type external struct {
	mu       sync.Mutex
	downTill time.Time
	targets  map[string]*target
	logs     map[string][]row // what sources read
}

// target is a table that one sink writes.
type target struct {
	rows    []row
	writers map[string]*progress // by the sink's ID, which a restore changes
}

type progress struct {
	epoch int64
	tick  uint64
}

func newExternal() *external {
	return &external{targets: map[string]*target{}, logs: map[string][]row{}}
}

func (e *external) rowsOf(name string) []row {
	e.mu.Lock()
	defer e.mu.Unlock()
	if t := e.targets[name]; t != nil {
		return t.rows
	}
	return nil
}

func (e *external) outageLeft() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Until(e.downTill)
}

func (e *external) setLog(name string, rows []row) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.logs[name] = rows
}

// link is one process's access to the external system.
type link struct {
	*external
	killed *atomic.Bool
}

// request runs fn atomically, unless the system is down or the process was killed.
func (l link) request(fn func() error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.killed.Load() || time.Now().Before(l.downTill) {
		return connect.Outage(errors.New("connection refused"), "the simulated system is unreachable")
	}
	return fn()
}

func (e *external) connector(killed *atomic.Bool) *connect.Connector {
	l := link{e, killed}
	return &connect.Connector{
		Type: connectorType, Source: []connect.Option{{Name: "log"}}, Sink: []connect.Option{{Name: "table"}, {Name: "delivery"}},
		OpenSource: func(_ context.Context, spec connect.SourceSpec) (connect.Source, error) {
			return &logSource{l, spec.Options.Text("log")}, nil
		},
		OpenSink: func(_ context.Context, spec connect.SinkSpec) (connect.Sink, error) { return &tableSink{l, spec}, nil },
	}
}

// tableSink writes a target. With delivery = 'transactional' it stores its position together with the rows, as the sinks of relational
// databases do. Otherwise the cluster stores the position, and writes must be idempotent.
type tableSink struct {
	link
	spec connect.SinkSpec
}

func (s *tableSink) Check(context.Context) error { return nil }
func (s *tableSink) Close() error                { return nil }

// claim fences the sink's earlier writers.
func (s *tableSink) claim() (*target, *progress, error) {
	name := s.spec.Options.Text("table")
	if s.targets[name] == nil {
		s.targets[name] = &target{writers: map[string]*progress{}}
	}
	t := s.targets[name]
	if t.writers[s.spec.ID] == nil {
		t.writers[s.spec.ID] = &progress{}
	}
	p := t.writers[s.spec.ID]
	if p.epoch > s.spec.Epoch {
		return nil, nil, connect.Outage(errors.New("fenced"), "a newer writer has taken over")
	}
	p.epoch = s.spec.Epoch
	return t, p, nil
}

func (s *tableSink) Position(context.Context) (tick uint64, kept bool, err error) {
	kept = s.spec.Options.Text("delivery") == "transactional"
	err = s.request(func() error {
		_, p, err := s.claim()
		if err == nil && kept {
			tick = p.tick
		}
		return err
	})
	return tick, kept, err
}

func (s *tableSink) Write(_ context.Context, c *connect.Commit) error {
	if c.Replaces() && !s.spec.Mirrors() {
		return connect.ErrCantReplace
	}
	// The changes are gathered first, because reading them may wait for the network, which must not happen with a mutex held.
	var deleted, written []row
	for change, err := range c.Changes {
		if err != nil {
			return err
		}
		if r := s.rowOf(change.Row); change.Delete {
			deleted = append(deleted, r)
		} else {
			written = append(written, r)
		}
	}
	return s.request(func() error {
		t, p, err := s.claim()
		if err != nil {
			return err
		}
		if p.tick = c.Tick; len(s.spec.Key) == 0 {
			t.rows = slices.Concat(t.rows, written)
			return nil
		}
		byKey := map[int64]row{}
		if !c.Whole || !s.spec.Mirrors() {
			for _, r := range t.rows {
				byKey[s.keyOf(r)] = r
			}
		}
		for _, r := range deleted {
			delete(byKey, s.keyOf(r))
		}
		for _, r := range written {
			byKey[s.keyOf(r)] = r
		}
		t.rows = nil
		for _, r := range byKey {
			t.rows = append(t.rows, r)
		}
		return nil
	})
}

// Compare implements connect.Comparer.
func (s *tableSink) Compare(_ context.Context, changes []connect.Change) (out []connect.Comparison, err error) {
	rows := s.rowsOf(s.spec.Options.Text("table"))
	for _, change := range changes {
		want := s.rowOf(change.Row)
		i := slices.IndexFunc(rows, func(r row) bool { return s.keyOf(r) == s.keyOf(want) })
		out = append(out, connect.Comparison{Found: i >= 0, Equal: i >= 0 && rows[i] == want, Key: strconv.FormatInt(s.keyOf(want), 10)})
	}
	return out, nil
}

// Keys implements connect.Comparer.
func (s *tableSink) Keys(_ context.Context, fn func(key string) error) error {
	for _, r := range s.rowsOf(s.spec.Options.Text("table")) {
		if err := fn(strconv.FormatInt(s.keyOf(r), 10)); err != nil {
			return err
		}
	}
	return nil
}

func (s *tableSink) keyOf(r row) int64 {
	if s.spec.Columns[s.spec.Key[0]].Name == "k" {
		return r.k
	}
	return r.id
}

func (s *tableSink) rowOf(values []record.Value) row {
	get := func(name string) int64 {
		if v := values[s.spec.Columns.Index(name)]; !v.Null {
			return v.Int
		}
		return null
	}
	return row{get("id"), get("k"), get("v")}
}

// logSource reads a log. Its position is the number of rows that it has read.
type logSource struct {
	link
	name string
}

func (s *logSource) Describe(context.Context) (*connect.Description, error) {
	return &connect.Description{Splits: 1}, nil
}
func (s *logSource) Confirm(context.Context, connect.Positions) error { return nil }
func (s *logSource) Close() error                                     { return nil }

const sourcePoll = 250 * time.Millisecond

func (s *logSource) Read(ctx context.Context, from connect.Positions, to connect.Intake) error {
	const split = "all"
	for at, _ := strconv.Atoi(from[split]); ; { // no position is position 0
		var rows []row
		if err := s.request(func() error { rows = s.logs[s.name]; return nil }); err != nil {
			return err
		}
		for ; at < len(rows); at++ {
			if err := to.Send(ctx, connect.Record{Value: jsonOf(rows[at])}); err != nil {
				return err
			}
			to.Reached(split, strconv.Itoa(at+1))
		}
		to.Behind(split, 0, 0)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(sourcePoll):
		}
	}
}
