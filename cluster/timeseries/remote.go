package timeseries

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"google.golang.org/grpc"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/series"
)

const (
	// messageBytes is the size at which a response ends.
	messageBytes = 512 << 10
	// itemBytes estimates the memory of a chunk or label in a response, without its contents.
	itemBytes = 256
)

func (q *Query) request(stream ids.StreamID, partitions []uint32) *internalv1.SeriesRequest {
	req := &internalv1.SeriesRequest{Want: q.Want, Stream: uint64(stream), Partitions: partitions, MinTime: q.MinTime, MaxTime: q.MaxTime, Label: q.Label}
	for _, m := range q.Matchers {
		req.Matchers = append(req.Matchers, &internalv1.SeriesRequest_Matcher{Type: int32(m.Type), Name: m.Name, Value: []byte(m.Value)})
	}
	return req
}

func (s *Service) readRemote(ctx context.Context, node ids.NodeID, req *internalv1.SeriesRequest, to Sink) error {
	conn, err := s.Peers.QueryConn(node)
	if err != nil {
		return err
	}
	stream, err := internalv1.NewSeriesClient(conn).Select(ctx, req)
	for err == nil {
		var resp *internalv1.SeriesResponse
		if resp, err = stream.Recv(); errors.Is(err, io.EOF) {
			return nil
		}
		if err := receive(resp, to); err != nil {
			return err
		}
	}
	return fault.FromGRPC(err)
}

func receive(resp *internalv1.SeriesResponse, to Sink) error {
	var builder labels.ScratchBuilder
	for _, c := range resp.GetChunks() {
		builder.Reset()
		for i := 1; i < len(c.Labels); i += 2 {
			builder.Add(c.Labels[i-1], c.Labels[i])
		}
		chunk := series.Chunk{Count: int(c.Count), Skip: int(c.Skip), Start: c.Start, Times: c.Times, Values: c.Values, Histograms: c.Histograms}
		if err := to.AddChunk(builder.Labels(), Chunk{chunk, c.Partition}); err != nil {
			return err
		}
	}
	for _, text := range resp.GetLabels() {
		if err := to.AddLabel(text); err != nil {
			return err
		}
	}
	return nil
}

// Select implements internalv1.SeriesServer.
func (s *Service) Select(req *internalv1.SeriesRequest, stream grpc.ServerStreamingServer[internalv1.SeriesResponse]) error {
	q := &Query{Query: series.Query{MinTime: req.MinTime, MaxTime: req.MaxTime}, Want: req.Want, Label: req.Label}
	for _, m := range req.Matchers {
		matcher, err := labels.NewMatcher(labels.MatchType(m.Type), m.Name, string(m.Value))
		if err != nil {
			return fault.Wrap(fault.Invalid, err, "label %q", m.Name)
		}
		q.Matchers = append(q.Matchers, matcher)
	}
	if err := s.Applied.Fresh(s.MaxStaleness); err != nil {
		return err
	}
	ctx, cancel := s.Scope.WhileServing(stream.Context())
	defer cancel()
	out := &sender{stream: stream, memory: s.Queries.Begin(ctx), seen: map[string]bool{}}
	defer out.memory.End()
	if err := s.readLocal(ctx, ids.StreamID(req.Stream), req.Partitions, q, out, func() error { return out.send(1) }); err != nil {
		return err
	}
	return out.send(0)
}

// sender is the Sink for another node. It holds the result of a head or file, which cannot wait for the network.
type sender struct {
	stream  grpc.ServerStreamingServer[internalv1.SeriesResponse]
	memory  *reading.Holding
	pending []*internalv1.SeriesResponse
	bytes   int // of the last one
	counted int // the most responses that have been pending
	seen    map[string]bool
}

// message returns the response for an item of some size.
func (s *sender) message(bytes int) (_ *internalv1.SeriesResponse, err error) {
	if s.bytes += bytes + itemBytes; len(s.pending) == 0 || s.bytes > messageBytes {
		s.pending, s.bytes = append(s.pending, &internalv1.SeriesResponse{}), bytes
	}
	if len(s.pending) > s.counted {
		s.counted, err = len(s.pending), s.memory.Add(int64(max(messageBytes, bytes)))
	}
	return s.pending[len(s.pending)-1], err
}

func (s *sender) AddChunk(l labels.Labels, c Chunk) error {
	chunk := &internalv1.SeriesResponse_Chunk{
		Labels: make([]string, 0, 2*l.Len()), Count: uint32(c.Count), Skip: uint32(c.Skip), Start: c.Start,
		Times: c.Times, Values: c.Values, Histograms: c.Histograms, Partition: c.Partition,
	}
	l.Range(func(l labels.Label) { chunk.Labels = append(chunk.Labels, l.Name, l.Value) })
	m, err := s.message(int(l.ByteSize()) + c.Bytes())
	m.Chunks = append(m.Chunks, chunk)
	return err
}

func (s *sender) AddLabel(text string) error {
	if s.seen[text] {
		return nil
	}
	m, err := s.message(len(text))
	m.Labels, s.seen[text] = append(m.Labels, text), true
	return err
}

// send sends all but the last `keep` responses.
func (s *sender) send(keep int) error {
	for ; len(s.pending) > keep; s.pending = slices.Delete(s.pending, 0, 1) {
		if err := s.stream.Send(s.pending[0]); err != nil {
			return err
		}
		clear(s.seen)
	}
	return nil
}
