package grpcserver

import (
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/experimental"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/service/auth"
)

const (
	// streamWindowBytes is the flow-control window of a stream to this node. It bounds what is buffered of a client that is not being read.
	streamWindowBytes = 2 << 20
	// clientTimeout is how long a keepalive probe may go unanswered. It is longer than between nodes, because clients may be far away.
	clientTimeout = 10 * time.Second
	// minClientKeepalive is the shortest interval at which clients may send keepalive probes.
	minClientKeepalive = 5 * time.Second
)

// Observer measures calls.
type Observer interface {
	Called(method, code string, took time.Duration)
}

// NodeGate refuses the calls of nodes whose cluster metadata conflicts with this node's.
type NodeGate interface {
	AdmitCall(grpc.ServerStream, *grpc.StreamServerInfo) (grpc.ServerStream, error)
}

// Deps is what a Server needs.
type Deps struct {
	Applied         *catalogcache.Applied
	Scope           *lifetime.Scope
	Auth            *auth.Gate
	Nodes           NodeGate
	Probes          Probes
	Metrics         Observer
	MaxMessageBytes int
	AppendBuffers   *buffer.Pool // see partition.Host.Buffers; may be nil
}

// Server is a node's gRPC server.
type Server struct {
	Deps
	grpc  *grpc.Server
	conns connections
}

// New returns a server with the health and reflection services.
func New(d Deps) *Server {
	s := &Server{Deps: d, conns: connections{TransportCredentials: newListenerCredentials(), clients: map[*serverConn]bool{}}}
	s.grpc = grpc.NewServer(
		grpc.Creds(&s.conns), grpc.ForceServerCodecV2(newAppendCodec(d.AppendBuffers)), experimental.BufferPool(&frameBuffers{}),
		grpc.MaxRecvMsgSize(d.MaxMessageBytes), // limitedStream bounds rows and records, but the catalog of a backup is one response of any size
		grpc.InitialWindowSize(streamWindowBytes), grpc.InitialConnWindowSize(peers.WindowBytes),
		grpc.ReadBufferSize(peers.BufferBytes), grpc.WriteBufferSize(peers.BufferBytes),
		grpc.MaxConcurrentStreams(10_000), grpc.WaitForHandlers(true),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minClientKeepalive, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: peers.KeepaliveTime, Timeout: clientTimeout}),
		grpc.StreamInterceptor(s.intercept),
	)
	healthpb.RegisterHealthServer(s, healthService{probes: d.Probes})
	reflection.Register(s.grpc)
	return s
}

// RegisterService implements grpc.ServiceRegistrar. It registers unary methods as streams, because a unary interceptor runs only after the
// message has been read, and the message of an unauthenticated client must never be.
func (s *Server) RegisterService(service *grpc.ServiceDesc, impl any) {
	desc := *service
	desc.Methods, desc.Streams = nil, append([]grpc.StreamDesc(nil), service.Streams...)
	for _, m := range service.Methods {
		info := &grpc.StreamServerInfo{FullMethod: "/" + desc.ServiceName + "/" + m.MethodName}
		answer := func(srv any, stream grpc.ServerStream) error {
			resp, err := m.Handler(srv, stream.Context(), stream.RecvMsg, nil)
			if err != nil {
				return err
			}
			return stream.SendMsg(resp)
		}
		desc.Streams = append(desc.Streams, grpc.StreamDesc{StreamName: m.MethodName, Handler: func(srv any, stream grpc.ServerStream) error {
			return s.intercept(srv, stream, info, answer)
		}})
	}
	s.grpc.RegisterService(&desc, impl)
}

// Serve serves the connections of l until Stop is called.
func (s *Server) Serve(l net.Listener) error { return s.grpc.Serve(l) }

// Stop closes all connections and waits for the calls to return.
func (s *Server) Stop() { s.grpc.Stop() }
