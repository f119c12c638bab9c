package peers

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	// WindowBytes is the flow-control window of a stream and of a connection between nodes.
	WindowBytes = 16 << 20
	// BufferBytes is the size of a connection's read buffer and of its write buffer.
	BufferBytes = 256 << 10
	// queryWindowBytes is the window of the streams on which other nodes answer statements, reads and subscriptions.
	queryWindowBytes = 256 << 10

	reconnectAtFirst = 20 * time.Millisecond
	reconnectAtMost  = 500 * time.Millisecond
	connectTimeout   = time.Second
)

// A peer that is partitioned away, or whose machine has failed, closes no connection. TCP notices that late, and waits about as long again
// before it retransmits. A silent connection is therefore probed, and closed if the probe is not answered.
const (
	KeepaliveTime    = 10 * time.Second // the minimum that gRPC allows
	KeepaliveTimeout = 3 * time.Second  // also applies to unacknowledged bytes
)

// Pool keeps two gRPC connections to each other member, and replaces them when the member's address changes. One carries replication. The
// other carries clients' queries and has small windows, so a client that does not read its results uses little memory and never delays
// replication.
type Pool struct {
	self       ids.NodeID
	log        *slog.Logger
	maxMessage int
	dialer     *certs.Dialer
	stamp      grpc.DialOption

	mu      sync.Mutex
	closed  bool
	address map[ids.NodeID]string
	conns   map[peerUse]*peerConn
}

// NewPool returns the pool of node self. maxMessage bounds a message, in bytes. See Dial for stamp.
func NewPool(self ids.NodeID, maxMessage int, dialer *certs.Dialer, stamp grpc.DialOption, log *slog.Logger) *Pool {
	return &Pool{self: self, log: log, maxMessage: maxMessage, dialer: dialer, stamp: stamp, address: map[ids.NodeID]string{}, conns: map[peerUse]*peerConn{}}
}

type peerUse struct {
	node    ids.NodeID
	queries bool
}

type peerConn struct {
	address string
	conn    *grpc.ClientConn
	loss    lossMeter // guarded by Pool.mu
}

// Configure updates the members' addresses and closes outdated connections. It also retries failed connections at once, because the state may say that
// a member has returned, and requests to it would fail until the next attempt.
func (p *Pool) Configure(st *internalv1.ClusterState) {
	var stale, failed []*grpc.ClientConn
	p.mu.Lock()
	clear(p.address)
	for _, m := range st.Members {
		if m.State != internalv1.MemberState_MEMBER_STATE_REMOVED {
			p.address[ids.NodeID(m.Id)] = m.Grpc
		}
	}
	for use, c := range p.conns {
		if p.address[use.node] != c.address {
			stale = append(stale, c.conn)
			delete(p.conns, use)
		} else if c.conn.GetState() == connectivity.TransientFailure {
			failed = append(failed, c.conn)
		}
	}
	p.mu.Unlock()
	for _, c := range stale {
		c.Close()
	}
	for _, c := range failed {
		c.ResetConnectBackoff()
	}
}

// Conn returns the connection to a member; it connects when first used.
func (p *Pool) Conn(node ids.NodeID) (grpc.ClientConnInterface, error) {
	return p.conn(peerUse{node: node})
}

// QueryConn is Conn for statements, reads and subscriptions.
func (p *Pool) QueryConn(node ids.NodeID) (grpc.ClientConnInterface, error) {
	return p.conn(peerUse{node: node, queries: true})
}

// QueryClient returns a client of a member's query service.
func (p *Pool) QueryClient(node ids.NodeID) (internalv1.QueryClient, error) {
	conn, err := p.QueryConn(node)
	if err != nil {
		return nil, err
	}
	return internalv1.NewQueryClient(conn), nil
}

func (p *Pool) conn(use peerUse) (grpc.ClientConnInterface, error) {
	node := use.node
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, fault.New(fault.Unavailable, "this node is stopping")
	}
	if c := p.conns[use]; c != nil {
		return c.conn, nil
	}
	address, ok := p.address[node]
	if !ok {
		return nil, fault.New(fault.Unavailable, "node %s is not a member", node) // it was removed, or has only just joined, so a retry may succeed
	}
	window := WindowBytes
	if use.queries {
		window = queryWindowBytes
	}
	c := &peerConn{address: address}
	var err error
	c.conn, err = dial(p.dialer, p.stamp, address, p.maxMessage, window, func(socket net.Conn) {
		p.mu.Lock()
		defer p.mu.Unlock()
		c.loss.socket, c.loss.sent, c.loss.lost = socket, 0, 0
	})
	if err != nil {
		return nil, fault.Wrap(fault.Unavailable, err, "node %s at %s", node, address)
	}
	p.conns[use] = c
	return c.conn, nil
}

// Dial returns a connection to a node whose streams have the given flow-control window. It ignores HTTPS_PROXY, which is meant for external
// systems. stamp adds this node's history to each call.
func Dial(dialer *certs.Dialer, stamp grpc.DialOption, address string, maxMessage, window int) (*grpc.ClientConn, error) {
	return dial(dialer, stamp, address, maxMessage, window, func(net.Conn) {})
}

// dial is Dial, and passes each new network connection to connected.
func dial(dialer *certs.Dialer, stamp grpc.DialOption, address string, maxMessage, window int, connected func(net.Conn)) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(insecure.NewCredentials()), // the dialer does the TLS handshake, because it may fall back to plaintext
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			socket, err := dialer.Dial(ctx, addr, certs.ProtocolGRPC)
			if err == nil {
				connected(socket)
			}
			return socket, err
		}),
		grpc.WithNoProxy(),
		stamp,
		grpc.WithStreamInterceptor(withoutReplay),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: KeepaliveTime, Timeout: KeepaliveTimeout, PermitWithoutStream: true}),
		grpc.WithInitialWindowSize(int32(window)),
		grpc.WithInitialConnWindowSize(WindowBytes),
		grpc.WithReadBufferSize(BufferBytes),
		grpc.WithWriteBufferSize(BufferBytes),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: reconnectAtFirst, Multiplier: 2, Jitter: 0.2, MaxDelay: reconnectAtMost},
			MinConnectTimeout: connectTimeout,
		}))
}

// withoutReplay turns off gRPC's transparent retries of a stream that has been opened. Callers reopen their streams themselves. gRPC would wait
// for the new connection while it holds the stream's mutex, which stops the clock of the cluster simulation.
func withoutReplay(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, opts...)
	if err == nil {
		stream.Context() // gRPC does not retry a stream whose context has been read
	}
	return stream, err
}

// Close closes all connections. Later requests for one fail.
func (p *Pool) Close() error {
	p.mu.Lock()
	p.closed = true
	conns := p.conns
	p.conns = map[peerUse]*peerConn{}
	p.mu.Unlock()
	var errs []error
	for _, c := range conns {
		errs = append(errs, c.conn.Close())
	}
	return errors.Join(errs...)
}
