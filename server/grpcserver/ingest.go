package grpcserver

import (
	"context"
	"slices"

	"google.golang.org/grpc/metadata"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/ingest"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/auth"
)

// Ingest serves millrace.v1.Ingest.
type Ingest struct {
	millracev1.UnimplementedIngestServer
	Applied  *catalogcache.Applied
	Auth     *auth.Gate
	Appender ingest.Frontend
}

// DescribeStream implements millracev1.IngestServer.
func (s *Ingest) DescribeStream(ctx context.Context, req *millracev1.DescribeStreamRequest) (*millracev1.DescribeStreamResponse, error) {
	def, err := s.Applied.Stream(ctx, req.Stream)
	if err == nil {
		// Readers and writers both need the definition. A refusal names the privilege for what the client is about to do.
		other, wanted := access.Select, access.Insert
		if slices.Contains(metadata.ValueFromIncomingContext(ctx, access.PurposeHeader), access.PurposeRead) {
			other, wanted = wanted, other
		}
		on := s.Auth.Relation(def.Name)
		if underPolicies, _ := s.Auth.CheckAppend(ctx, on); !underPolicies && s.Auth.Check(ctx, other, on) != nil {
			err = s.Auth.Allow(ctx, wanted, on)
		}
	}
	if err != nil {
		return nil, err
	}
	c := s.Applied.Snapshot()
	resp := &millracev1.DescribeStreamResponse{Stream: def.Public(), MaxRecordBytes: uint32(s.Appender.MaxRecordBytes)}
	for i := range c.PartitionsOf(def) {
		at, _, _ := c.Place(def, i)
		p := c.State.Partitions[at]
		r := &millracev1.Route{Partition: uint32(i), Epoch: p.Epoch}
		if m := c.Members[ids.NodeID(p.Primary)]; m != nil {
			r.Primary = m.Grpc
		}
		resp.Routes = append(resp.Routes, r)
	}
	return resp, nil
}

// Append implements millracev1.IngestServer.
func (s *Ingest) Append(ctx context.Context, req *millracev1.AppendRequest) (*millracev1.AppendResponse, error) {
	return s.Appender.Append(ctx, req)
}

// AppendStream implements millracev1.IngestServer.
func (s *Ingest) AppendStream(stream millracev1.Ingest_AppendStreamServer) error {
	return s.Appender.Serve(stream)
}

// AppendTogether implements millracev1.IngestServer.
func (s *Ingest) AppendTogether(ctx context.Context, req *millracev1.AppendTogetherRequest) (*millracev1.AppendTogetherResponse, error) {
	return s.Appender.AppendTogether(ctx, req)
}

// DescribeProducer implements millracev1.IngestServer.
func (s *Ingest) DescribeProducer(ctx context.Context, req *millracev1.DescribeProducerRequest) (*millracev1.DescribeProducerResponse, error) {
	last, err := s.Appender.Dedup.LastSequence(ctx, req.Stream, req.Producer)
	if err != nil {
		return nil, err
	}
	return &millracev1.DescribeProducerResponse{LastSequence: last}, nil
}

// Forwarded serves millrace.internal.v1.Appends: the appends that other nodes forward to the primaries on this one.
type Forwarded struct {
	internalv1.UnimplementedAppendsServer
	Appender *ingest.Appender
}

// Forward implements internalv1.AppendsServer.
func (s *Forwarded) Forward(stream internalv1.Appends_ForwardServer) error {
	if err := stream.SendHeader(metadata.Pairs(ingest.ForwardedKey, "1")); err != nil {
		return err
	}
	return s.Appender.ServeForwarded(stream)
}
