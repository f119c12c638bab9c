package sinkcheck_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/test/kit/sinkcheck"
)

// memory is a target that does as it should.
type memory struct {
	mu    sync.Mutex
	rows  map[int64]sinkcheck.Row
	tick  uint64
	epoch int64
}

type sink struct {
	*memory
	epoch int64
}

func (*sink) Check(context.Context) error { return nil }
func (*sink) Close() error                { return nil }

func (s *sink) Position(context.Context) (uint64, bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.memory.epoch = s.epoch
	return s.tick, true, nil
}

func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	next := map[int64]sinkcheck.Row{}
	s.mu.Lock()
	if !c.Whole {
		next = maps.Clone(s.rows)
	}
	s.mu.Unlock()
	for ch, err := range c.Changes {
		if err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		id := ch.Row[0].Int
		if delete(next, id); !ch.Delete {
			next[id] = sinkcheck.Row{ID: id, Name: string(ch.Row[1].Bytes), Amount: ch.Row[2].Float, At: connect.Value(sinkcheck.Columns[3], ch.Row[3]).(time.Time)}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch != s.memory.epoch {
		return fault.New(fault.Conflict, "epoch %d has taken over from %d", s.memory.epoch, s.epoch)
	}
	s.rows, s.tick = next, c.Tick
	return nil
}

func TestMemory(t *testing.T) {
	m := &memory{rows: map[int64]sinkcheck.Row{}}
	sinkcheck.Run(t, sinkcheck.Target{
		Connector: &connect.Connector{Type: "memory", OpenSink: func(_ context.Context, spec connect.SinkSpec) (connect.Sink, error) {
			return &sink{m, spec.Epoch}, nil
		}},
		Rows: func(context.Context) ([]sinkcheck.Row, error) {
			m.mu.Lock()
			defer m.mu.Unlock()
			return slices.Collect(maps.Values(m.rows)), nil
		},
	})
}
