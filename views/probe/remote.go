package probe

import (
	"context"
	"errors"
	"io"
	"slices"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/graph"
)

// A join and its relation have their rows in the same partitions if they are equally wide. Otherwise some lookups go to other nodes, as
// those in an index always do.

// messageBytes is about the size of a request or a response.
const messageBytes = 256 << 10

// Node is the runtime in which a Server finds partitions.
type Node interface {
	ClusterID() string
	// Reached waits until a partition of a view with this created_tick has reached a tick on this node.
	Reached(ctx context.Context, view ids.StreamID, created ids.Tick, p ids.PartitionID, tick ids.Tick) (Partition, *graph.View, error)
}

// Server answers the lookups of other nodes.
type Server struct {
	internalv1.UnimplementedProbesServer
	Node Node
}

// Probe implements internalv1.ProbesServer.
func (s *Server) Probe(m *internalv1.ProbeRequest, stream internalv1.Probes_ProbeServer) error {
	if m.ClusterId != s.Node.ClusterID() {
		return fault.New(fault.Invalid, "the request is for another cluster")
	}
	req := &Request{Partition: ids.PartitionID(m.Partition), Tick: ids.Tick(m.Tick), Keys: m.Keys}
	p, view, err := s.Node.Reached(stream.Context(), ids.StreamID(m.View), ids.Tick(m.CreatedTick), req.Partition, req.Tick)
	if err != nil {
		return err
	}
	req.View = view
	for _, c := range slices.Concat(m.Columns, m.Indexed) {
		if int(c) >= len(view.Last().Schema) {
			return fault.New(fault.Invalid, "view %q has no column %d", view.Name, c)
		}
	}
	req.Columns, req.Index = converted[int](m.Columns), converted[int](m.Indexed)
	return Read(stream.Context(), p, req, func(rows *record.Delta) error {
		return rows.Pieces(messageBytes, func(piece *record.Delta) error {
			return stream.Send(&internalv1.ProbeResponse{Rows: record.MarshalDelta(nil, piece)})
		})
	})
}

// ReadRemote is Read on another node.
func ReadRemote(ctx context.Context, conn grpc.ClientConnInterface, cluster string, req *Request, fn func(*record.Delta) error) (err error) {
	var schema record.Schema
	for _, c := range req.Columns {
		schema = append(schema, req.View.Last().Schema[c])
	}
	for keys := req.Keys; len(keys) > 0 && err == nil; {
		n := 0
		for size := 0; n < len(keys) && size < messageBytes; n++ {
			size += len(keys[n])
		}
		err = call(ctx, conn, schema, fn, &internalv1.ProbeRequest{
			ClusterId: cluster, View: uint64(req.View.ID), CreatedTick: uint64(req.View.Created), Partition: uint32(req.Partition), Tick: uint64(req.Tick),
			Keys: keys[:n], Columns: converted[uint32](req.Columns), Indexed: converted[uint32](req.Index),
		})
		keys = keys[n:]
	}
	return err
}

func converted[To, From int | uint32](columns []From) (out []To) {
	for _, c := range columns {
		out = append(out, To(c))
	}
	return out
}

func call(ctx context.Context, conn grpc.ClientConnInterface, schema record.Schema, fn func(*record.Delta) error, m *internalv1.ProbeRequest) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := internalv1.NewProbesClient(conn).Probe(ctx, m)
	if err != nil {
		return fault.FromGRPC(err)
	}
	for {
		resp, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fault.FromGRPC(err)
		}
		rows, err := record.UnmarshalDelta(resp.Rows, schema)
		if err == nil {
			err = fn(rows)
		}
		if err != nil {
			return err
		}
	}
}
