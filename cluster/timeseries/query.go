package timeseries

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/record/series"
)

// Chunk is a chunk with the partition that has it.
type Chunk struct {
	series.Chunk
	Partition uint32
}

// Sink receives the result of a query, from one goroutine at a time. Its methods must not block.
type Sink interface {
	AddChunk(labels.Labels, Chunk) error
	AddLabel(string) error
}

// What a query returns.
const (
	Chunks = internalv1.SeriesRequest_WANT_CHUNKS
	Series = internalv1.SeriesRequest_WANT_SERIES // chunks that may lack their samples
	Labels = internalv1.SeriesRequest_WANT_LABELS // as series.Labels
)

// Query selects from a stream.
type Query struct {
	series.Query
	Want  internalv1.SeriesRequest_Want
	Label string
}

// From passes the query's result in one source to a sink.
func (q *Query) From(src series.Source, within series.Query, partition uint32, to Sink) (err error) {
	if q.Want != Labels {
		return series.Select(src, within, func(l labels.Labels, c series.Chunk) error {
			if q.Want == Series {
				c = series.Chunk{}
			}
			return to.AddChunk(l, Chunk{c, partition})
		})
	}
	failure := series.Labels(src, within, q.Label, func(text string) {
		if err == nil {
			err = to.AddLabel(text)
		}
	})
	return cmp.Or(failure, err)
}

// Read runs a query on the primaries of a metrics stream. It waits for a failover, and never returns a partial result. It calls reset
// to discard what the sink has received when it starts over.
func (s *Service) Read(ctx context.Context, stream ids.StreamID, q *Query, to Sink, reset func()) error {
	wait, cancel := retry.WithinDeadline(ctx, s.Timeout)
	defer cancel()
	for {
		if err := s.Applied.Fresh(s.MaxStaleness); err != nil {
			return err
		}
		err := s.readOnce(ctx, stream, q, to)
		if !reading.Elsewhere(err) || retry.Pause(wait, retry.Soon) != nil {
			return err
		}
		reset()
	}
}

// readOnce asks each primary of the current catalog once.
func (s *Service) readOnce(ctx context.Context, stream ids.StreamID, q *Query, to Sink) error {
	c := s.Applied.Snapshot()
	nodes, err := primaries(c, stream)
	if err != nil {
		return err
	}
	proceed := func() error { return nil }
	if len(nodes) == 1 && nodes[s.Self] != nil {
		return s.readLocal(ctx, stream, nodes[s.Self], q, to, proceed)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() { // a node that hangs loses its partitions long before its connection times out
		_ = s.Applied.AwaitState(ctx, func(c *catalogcache.Snapshot) bool {
			now, _ := primaries(c, stream)
			return !maps.EqualFunc(now, nodes, slices.Equal)
		})
		cancel(errMoved)
	})
	g, reads := errgroup.WithContext(ctx)
	to = &lockedSink{Sink: to}
	for _, node := range slices.Sorted(maps.Keys(nodes)) {
		g.Go(s.Scope.Guarded(func() error {
			if node == s.Self {
				return s.readLocal(reads, stream, nodes[node], q, to, proceed)
			}
			return s.readRemote(reads, node, q.request(stream, nodes[node]), to)
		}))
	}
	if err = g.Wait(); err != nil && context.Cause(ctx) == errMoved {
		return errMoved
	}
	return err
}

var errMoved = fault.New(fault.NotPrimary, "partitions have moved; retry")

// primaries returns the partitions of a stream by their nodes.
func primaries(c *catalogcache.Snapshot, stream ids.StreamID) (map[ids.NodeID][]uint32, error) {
	def := c.Streams[stream].GetStream()
	if !sample.IsStream(def) {
		return nil, fault.New(fault.NotFound, "the stream was dropped, or its columns have changed")
	}
	nodes := map[ids.NodeID][]uint32{}
	for i := range c.PartitionsOf(def) {
		p, _, _ := c.Place(def, i)
		node, ok := c.Primary(p)
		if !ok {
			return nil, fault.New(fault.Unavailable, "partition %d currently has no primary", p)
		}
		nodes[node] = append(nodes[node], uint32(i))
	}
	return nodes, nil
}

// readLocal reads partitions that this node leads. It calls flush whenever blocking is allowed.
func (s *Service) readLocal(ctx context.Context, stream ids.StreamID, partitions []uint32, q *Query, to Sink, flush func() error) error {
	c := s.Applied.Snapshot()
	def := c.Streams[stream].GetStream()
	for _, i := range partitions {
		if !sample.IsStream(def) || int(i) >= c.PartitionsOf(def) {
			return fault.New(fault.Unavailable, "a node does not have the current definition of the stream yet")
		}
		p, log, _ := c.Place(def, int(i))
		w := walk{Service: s, logID: logID{p, log}, def: c.Streams[log].Stream, query: q.Query, after: flush}
		w.visit = func(src series.Source, within series.Query) error { return q.From(src, within, i, to) }
		if err := w.run(ctx); err != nil {
			return err
		}
	}
	return nil
}

type lockedSink struct {
	mu sync.Mutex
	Sink
}

func (s *lockedSink) AddChunk(l labels.Labels, c Chunk) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Sink.AddChunk(l, c)
}

func (s *lockedSink) AddLabel(text string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Sink.AddLabel(text)
}
