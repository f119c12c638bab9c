package store

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

// Coordinator proposes changes of the catalog.
type Coordinator interface {
	Propose(context.Context, *internalv1.Command) (*internalv1.CommandResult, error)
}

// Streams implements registry.Cluster.
type Streams struct {
	Applied      *catalogcache.Applied
	Coord        Coordinator
	Gateway      *reading.Gateway // set last, because reads need the registry and are created after it
	MaxStaleness time.Duration
}

// Stream implements registry.Cluster.
func (s *Streams) Stream(id uint64) *streamv1.Stream {
	c := s.Applied.Snapshot()
	if c == nil {
		return nil
	}
	return c.Streams[ids.StreamID(c.Whole(id))].GetStream()
}

// Closed implements registry.Cluster.
func (s *Streams) Closed(ctx context.Context, stream *streamv1.Stream, least ids.Tick) (ids.Tick, error) {
	l, err := s.Gateway.Readable(ctx, []reading.Input{{Object: stream.Id, Name: stream.Name}}, least, least, s.MaxStaleness)
	if err != nil {
		return 0, err
	}
	return l.Tick, nil
}

// Pin implements registry.Cluster.
func (s *Streams) Pin(ctx context.Context, c *internalv1.PinAvroSchemas) error {
	res, err := s.Coord.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_PinAvroSchemas{PinAvroSchemas: c}})
	if err != nil {
		return err
	}
	return s.Applied.Reached(ctx, res.Index)
}
