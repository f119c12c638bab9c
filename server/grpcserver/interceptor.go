package grpcserver

import (
	"context"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/auth"
)

// intercept wraps every call. It authenticates the client before any message is read, converts errors to statuses, records metrics, and
// recovers from panics.
func (s *Server) intercept(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
	start, conn := time.Now(), connOf(stream.Context())
	if ends := !info.IsClientStream && !info.IsServerStream; ends || info.FullMethod == millracev1.Sql_Execute_FullMethodName {
		s.Scope.Active.Add(1)
		defer s.Scope.Active.Add(-1)
	} else {
		conn.endless.Add(1)
		defer conn.endless.Add(-1)
	}
	defer func(call context.Context) { err = s.finish(call, info.FullMethod, start, recover(), err) }(stream.Context())
	if err := s.checkReady(info.FullMethod); err != nil {
		return err
	}
	ctx, err := s.authorize(stream.Context(), info.FullMethod)
	if err == nil && ruleOf(info.FullMethod) == forNodes {
		conn.unlist()
		stream, err = s.Nodes.AdmitCall(stream, info)
	}
	if err != nil {
		return err
	}
	switch info.FullMethod {
	case millracev1.Sql_Execute_FullMethodName, millracev1.Sql_Subscribe_FullMethodName, millracev1.Log_Read_FullMethodName, millracev1.Queue_Work_FullMethodName:
		stream = limitedStream{stream, s.MaxMessageBytes}
	}
	stream = admittedStream{stream, ctx}
	if !longRunningCalls[info.FullMethod] {
		return handler(srv, stream)
	}
	if info.FullMethod != millracev1.Ingest_AppendStream_FullMethodName { // its responses only acknowledge what is stored
		stream = reauthorizedStream{stream, s.Auth}
	}
	return s.Auth.WhileAllowed(ctx, func() error { return handler(srv, stream) })
}

// checkReady rejects the calls that need a catalog until the node has one. The calls by which it gets one are allowed.
func (s *Server) checkReady(method string) error {
	rule := ruleOf(method)
	if s.Applied.Snapshot() == nil && (rule == forClients || rule == forSuperusers || strings.HasPrefix(method, "/"+internalv1.Query_ServiceDesc.ServiceName+"/")) {
		return catalogcache.NotReady()
	}
	return nil
}

// limitedStream replaces gRPC's error for an oversized response, which a single row or record can cause, with one that names the remedy.
type limitedStream struct {
	grpc.ServerStream
	limit int
}

// SendMsg implements grpc.ServerStream.
func (s limitedStream) SendMsg(m any) error {
	if p, ok := m.(proto.Message); ok {
		if size := proto.Size(p); size > s.limit {
			return fault.New(fault.TooLarge, "a row or record of %d bytes exceeds the limit of %d for a message (--max-message); "+
				"select less of it, or use the PostgreSQL protocol", size, s.limit).WithReason("ANSWER_TOO_LARGE")
		}
	}
	return s.ServerStream.SendMsg(m)
}

// reauthorizedStream sends nothing once the client has lost a privilege that the call has used.
type reauthorizedStream struct {
	grpc.ServerStream
	gate *auth.Gate
}

// SendMsg implements grpc.ServerStream.
func (s reauthorizedStream) SendMsg(m any) error {
	if err := s.gate.StillAllowed(s.Context()); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}

func (s *Server) finish(ctx context.Context, method string, start time.Time, panicked any, err error) error {
	if panicked != nil {
		err = s.Scope.Recovered(panicked)
	}
	// The status is compared, because the error of a canceled call to another node does not wrap context.Canceled.
	if err != nil && fault.Status(err).Code() == codes.Canceled {
		switch { // unless the client has canceled the call, it needs a code that lets it retry
		case s.Scope.Serving().Err() != nil && (endsAtShutdown(method) || movesRecords(method)):
			err = reading.Stopping()
		case ctx.Err() == nil && movesRecords(method):
			err = fault.New(fault.Unavailable, "another node that the call needs is stopping; retry")
		}
	}
	if err != nil {
		st := fault.Status(err)
		s.Metrics.Called(method, st.Code().String(), time.Since(start))
		if ruleOf(method) != forNodes {
			st = shortened(st)
		}
		return st.Err()
	}
	s.Metrics.Called(method, codes.OK.String(), time.Since(start))
	return nil
}

// maxErrorBytes bounds the message of a client's error. The trailers have it twice, percent-encoded and in base64, and gRPC's libraries for
// other languages accept only 8 KiB of them by default. A longer message would reset the stream, and the client would lose the code too.
const maxErrorBytes = 1536

// shortened removes the middle of a long message, since the remedy is at its end.
func shortened(st *status.Status) *status.Status {
	text := st.Message()
	if len(text) <= maxErrorBytes {
		return st
	}
	const tail = maxErrorBytes / 4
	short := st.Proto()
	short.Message = strings.ToValidUTF8(text[:maxErrorBytes-tail]+" ... "+text[len(text)-tail:], "")
	return status.FromProto(short)
}

// endsAtShutdown reports whether a stopping node cancels a method's calls, which are safe to repeat.
func endsAtShutdown(method string) bool {
	if method == internalv1.Query_VerifySink_FullMethodName || method == internalv1.Query_ResyncSink_FullMethodName {
		return true
	}
	return strings.HasPrefix(method, "/"+millracev1.Backup_ServiceDesc.ServiceName+"/") || strings.HasPrefix(method, "/"+internalv1.Archives_ServiceDesc.ServiceName+"/")
}

// movesRecords reports whether a client appends or consumes with a method. Only the client or a stopping node cancels such a call.
func movesRecords(method string) bool {
	service, _, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	return service == millracev1.Ingest_ServiceDesc.ServiceName || service == millracev1.Log_ServiceDesc.ServiceName || service == millracev1.Queue_ServiceDesc.ServiceName ||
		method == millracev1.Sql_Subscribe_FullMethodName || method == millracev1.Sql_CommitTick_FullMethodName
}

// admittedStream is a call whose context carries the client's identity.
type admittedStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (s admittedStream) Context() context.Context { return s.ctx }
