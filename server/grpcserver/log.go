package grpcserver

import (
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/logreader"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/auth"
)

// Log serves millrace.v1.Log.
type Log struct {
	millracev1.UnimplementedLogServer
	Applied *catalogcache.Applied
	Auth    *auth.Gate
	Reader  *logreader.Reader
}

// Read implements millracev1.LogServer.
func (s *Log) Read(req *millracev1.ReadRequest, stream millracev1.Log_ReadServer) error {
	def, err := s.Applied.Stream(stream.Context(), req.Stream)
	if err == nil && req.StreamId != 0 && def.Id != req.StreamId { // this node's catalog may be the outdated one
		if err = s.Applied.Sync(stream.Context()); err == nil {
			def, err = s.Applied.Stream(stream.Context(), req.Stream)
		}
	}
	if err == nil {
		err = s.Auth.Allow(stream.Context(), access.Select, s.Auth.Relation(def.Name))
	}
	if err != nil {
		return err
	}
	if req.StreamId != 0 && def.Id != req.StreamId {
		return fault.New(fault.NotFound, "another stream has taken the name %q since the read began, so its offsets do not apply; start a new read", req.Stream).WithReason("UNKNOWN_STREAM")
	}
	return s.Reader.Read(stream.Context(), def, req, func(m *millracev1.ReadResponse) error {
		m.StreamId = def.Id
		return stream.Send(m)
	})
}
