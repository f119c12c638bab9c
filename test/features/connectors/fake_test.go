package connectors

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/poll"
)

// shelf is a system that only this test has. A password lets in, and each of its tables is known to Describe and Check.
type shelf struct {
	mu    sync.Mutex
	away  bool
	wrote map[string]int    // the rows that sinks have written, and how often
	ticks map[string]uint64 // of the table ledger, which keeps how far each sink is
}

const password = "hunter2-of-the-shelf"

// tables are those of the shelf: customers has a key, notes has none, mail has no columns to tell.
var tables = map[string]connect.Description{
	"customers": {Columns: record.Schema{{Name: "id", Type: record.BigInt}, {Name: "name", Type: record.Text}}, Key: []string{"id"}},
	"notes":     {Columns: record.Schema{{Name: "text", Type: record.Text}}, Notice: "notes are read at least once"},
	"mail":      {},
	"ledger":    {Columns: record.Schema{{Name: "id", Type: record.BigInt}}},
}

// await waits until sinks have written these rows.
func (s *shelf) await(t *testing.T, want string) {
	t.Helper()
	poll.Often.Require(t, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if got := fmt.Sprint(s.wrote); got != want {
			return fmt.Errorf("the target has %s, want %s", got, want)
		}
		return nil
	})
}

func (s *shelf) connector() *connect.Connector {
	place := []connect.Option{{Name: "table", Aliases: []string{"table-name"}, Required: true, Help: "table = 'customers'"},
		{Name: "limit", Kind: connect.Number}, {Name: "envelope"}, {Name: "start", Aliases: []string{"scan.startup.mode"}}}
	return &connect.Connector{
		Type: "shelf", Aliases: []string{"upsert-shelf"}, Example: "url = 'shelf://me@host'",
		Connection: []connect.Option{
			{Name: "url", Aliases: []string{"properties.bootstrap.servers"}, Required: true, Help: "url = 'shelf://me@host'"},
			{Name: "user"}, {Name: "password", Aliases: []string{"pw"}, Secret: true},
		},
		Source: place, Sink: place,
		Check: s.login,
		OpenSource: func(ctx context.Context, spec connect.SourceSpec) (connect.Source, error) {
			return &source{s, spec}, s.login(ctx, spec.Options)
		},
		OpenSink: func(ctx context.Context, spec connect.SinkSpec) (connect.Sink, error) {
			return &sink{s, spec}, s.login(ctx, spec.Options)
		},
	}
}

func (s *shelf) login(_ context.Context, o connect.Options) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.away:
		return connect.Outage(fmt.Errorf("dial %s: connection refused", o.Text("url")), "the shelf can't be reached")
	case o.Text("password") != password: // as some libraries do, it repeats what it was given
		return &connect.OptionError{Option: "password", Message: fmt.Sprintf("password %q doesn't open the shelf", o.Text("password"))}
	}
	return nil
}

func find(name string) (connect.Description, error) {
	d, ok := tables[name]
	if !ok {
		return d, &connect.OptionError{Option: "table", Message: fmt.Sprintf("the shelf has no table %q", name)}
	}
	return d, nil
}

type source struct {
	s    *shelf
	spec connect.SourceSpec
}

func (s *source) Describe(context.Context) (*connect.Description, error) {
	d, err := find(s.spec.Options.Text("table"))
	return &d, err
}

func (s *source) Read(ctx context.Context, _ connect.Positions, to connect.Intake) error {
	to.Behind("all", 0, 0)
	<-ctx.Done()
	return ctx.Err()
}

func (s *source) Confirm(context.Context, connect.Positions) error { return nil }
func (s *source) Close() error                                     { return nil }

type sink struct {
	s    *shelf
	spec connect.SinkSpec
}

func (s *sink) Check(context.Context) error {
	d, err := find(s.spec.Options.Text("table"))
	if err != nil {
		return err
	}
	for _, f := range s.spec.Columns {
		if d.Columns.Index(f.Name) < 0 {
			return fault.New(fault.Invalid, "table %q of the shelf has no column %q", s.spec.Options.Text("table"), f.Name)
		}
	}
	return nil
}

func (s *sink) Position(context.Context) (uint64, bool, error) {
	s.s.mu.Lock()
	defer s.s.mu.Unlock()
	return s.s.ticks[s.spec.ID], s.spec.Options.Text("table") == "ledger", nil
}

func (s *sink) Write(_ context.Context, c *connect.Commit) error {
	if c.Whole && c.Previous != 0 {
		return connect.ErrCantReplace // as of a queue
	}
	for ch, err := range c.Changes {
		if err != nil {
			return err
		}
		if i := s.spec.Columns.Index("name"); i >= 0 && string(ch.Row[i].Bytes) == "refused" {
			if err := c.Refuse(ch, errors.New("the shelf doesn't take it")); err != nil {
				return err
			}
			continue
		}
		s.s.mu.Lock()
		if s.s.wrote == nil {
			s.s.wrote, s.s.ticks = map[string]int{}, map[string]uint64{}
		}
		s.s.wrote[string(connect.AppendJSON(nil, s.spec.Columns, ch.Row))]++
		s.s.ticks[s.spec.ID] = c.Tick
		s.s.mu.Unlock()
	}
	return nil
}

func (s *sink) Close() error { return nil }
