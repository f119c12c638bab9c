package grpcserver

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/logreader"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/service/auth"
)

// Log serves millrace.v1.Log.
type Log struct {
	millracev1.UnimplementedLogServer
	Applied   *catalogcache.Applied
	Auth      *auth.Gate
	Reader    *logreader.Reader
	Consumers *logreader.Consumers
}

// Read implements millracev1.LogServer.
func (s *Log) Read(req *millracev1.ReadRequest, stream millracev1.Log_ReadServer) error {
	ctx := stream.Context()
	def, role, err := s.readable(ctx, req.Stream, req.StreamId)
	if err != nil {
		return err
	}
	send := func(m *millracev1.ReadResponse) error {
		m.StreamId = def.Id
		return stream.Send(m)
	}
	if req.Consumer != "" {
		return s.Consumers.Read(ctx, role, def, req, send)
	}
	return s.Reader.Read(ctx, def, req, send)
}

// Commit implements millracev1.LogServer.
func (s *Log) Commit(ctx context.Context, req *millracev1.CommitRequest) (*millracev1.CommitResponse, error) {
	def, role, err := s.readable(ctx, req.Stream, req.StreamId)
	if err == nil {
		err = s.Consumers.Commit(ctx, role, def, req)
	}
	return &millracev1.CommitResponse{}, err
}

// readable returns a stream and the client's role, if the client may read it. id is the one that the stream must have, or 0.
func (s *Log) readable(ctx context.Context, name string, id uint64) (def *streamv1.Stream, role uint64, err error) {
	def, err = s.Applied.Stream(ctx, name)
	if err == nil && id != 0 && def.Id != id { // this node's catalog may be the outdated one
		if err = s.Applied.Sync(ctx); err == nil {
			def, err = s.Applied.Stream(ctx, name)
		}
	}
	if err == nil {
		err = s.Auth.Allow(ctx, access.Select, s.Auth.Relation(def.Name))
	}
	if err != nil {
		return nil, 0, err
	}
	if id != 0 && def.Id != id {
		return nil, 0, fault.New(fault.NotFound, "another stream has taken the name %q since the read began, so its offsets do not apply; start a new read", name).WithReason("UNKNOWN_STREAM")
	}
	who, err := s.Auth.Who(ctx)
	return def, who.Role, err
}
