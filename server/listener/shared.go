package listener

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/network"
)

// raftGreeting is the first byte of a Raft connection. HTTP/2, and so gRPC, begins with 'P'.
const raftGreeting = 0x4D

// greetingTimeout bounds how long a new connection may stay silent.
const greetingTimeout = 10 * time.Second

// acceptBacklog is how many accepted connections may wait for their server.
const acceptBacklog = 128

// maxSilent is how many new connections may be silent, or in their handshake, at once.
const maxSilent = 1024

// Shared splits one TCP port between gRPC and Raft, by ALPN for TLS connections and by the first byte for plaintext.
type Shared struct {
	tcp      net.Listener
	security Security
	dialer   *certs.Dialer
	arrivals *certs.Arrivals
	GRPC     *Side
	Raft     *Side
	Refused  *Side // plaintext connections while TLS is required
	greet    sync.WaitGroup
	limit    chan struct{} // one token per connection, except for authenticated nodes
}

// Security is the TLS configuration of a port.
type Security struct {
	Certs *certs.Store // nil without TLS
	Mode  certs.Mode
}

// NewShared takes over tcp. Connections beyond maxConns are closed immediately, so that their clients fail over instead of hanging.
func NewShared(tcp net.Listener, maxConns int, security Security, dialer *certs.Dialer) *Shared {
	l := &Shared{tcp: tcp, security: security, dialer: dialer, limit: make(chan struct{}, maxConns)}
	l.arrivals = &certs.Arrivals{TLS: security.Certs.Server(certs.ProtocolGRPC, certs.ProtocolRaft), Limit: maxSilent, Timeout: greetingTimeout}
	for _, s := range []**Side{&l.GRPC, &l.Raft, &l.Refused} {
		*s = &Side{l: l, conns: make(chan net.Conn, acceptBacklog), done: make(chan struct{})}
	}
	return l
}

// Run accepts until the listener is closed.
func (l *Shared) Run() error {
	defer l.greet.Wait()
	defer l.arrivals.Close()
	for {
		c, err := l.tcp.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return nil
			}
			var ne net.Error
			if errors.As(err, &ne) {
				time.Sleep(10 * time.Millisecond) // out of file descriptors; wait for some to be closed
				continue
			}
			return err
		}
		l.greet.Go(func() { l.dispatch(c) })
	}
}

// dispatch detects the protocol of a new connection and passes it to that server.
func (l *Shared) dispatch(tcp net.Conn) {
	counted := &countedConn{Conn: network.Direct(tcp)}
	c, first, err := l.arrivals.Greet(counted)
	if err != nil {
		return
	}
	to, node := l.GRPC, false
	if secure, ok := c.(*tls.Conn); ok {
		state := secure.ConnectionState()
		node = l.security.Certs.IsNode(state)
		if state.NegotiatedProtocol == certs.ProtocolRaft {
			to = l.Raft
		}
		if to == l.Raft && !node {
			c.Close()
			return
		}
	} else if l.security.Mode == certs.Require {
		to = l.Refused
	} else if first == raftGreeting {
		to = l.Raft
		io.ReadFull(c, make([]byte, 1)) // consume the greeting, which Greet only peeked at
	}
	if !node && !counted.count(l.limit) {
		c.Close()
		return
	}
	select {
	case to.conns <- c:
	case <-to.done:
		c.Close()
	}
}

// Close closes the port. Connections that were handed to a server stay open.
func (l *Shared) Close() error { return l.tcp.Close() }

// Addr returns the address of the port.
func (l *Shared) Addr() net.Addr { return l.tcp.Addr() }

// Clients returns the number of open connections that count toward the limit.
func (l *Shared) Clients() int { return len(l.limit) }

// countedConn returns its token, if it has one, when it is closed.
type countedConn struct {
	net.Conn

	mu     sync.Mutex
	closed bool
	limit  chan struct{} // the source of the token
}

// count takes a token for the connection. It returns false if none is left or the connection is closed.
func (c *countedConn) count(limit chan struct{}) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	select {
	case limit <- struct{}{}:
		c.limit = limit
		return true
	default:
		return false
	}
}

func (c *countedConn) Close() error {
	c.mu.Lock()
	if c.limit != nil {
		<-c.limit
	}
	c.closed, c.limit = true, nil
	c.mu.Unlock()
	return c.Conn.Close()
}

// Side is one protocol's share of the port: a net.Listener, and for Raft a raft.StreamLayer.
type Side struct {
	l     *Shared
	conns chan net.Conn
	once  sync.Once
	done  chan struct{}
}

var _ raft.StreamLayer = (*Side)(nil)

func (s *Side) Accept() (net.Conn, error) {
	select {
	case c := <-s.conns:
		return c, nil
	case <-s.done:
		return nil, net.ErrClosed
	}
}

func (s *Side) Close() error {
	s.once.Do(func() { close(s.done) })
	return nil
}

func (s *Side) Addr() net.Addr { return s.l.tcp.Addr() }

func (s *Side) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	c, err := s.l.dialer.Dial(ctx, string(address), certs.ProtocolRaft)
	if err != nil {
		return nil, err
	}
	if _, secure := c.(*tls.Conn); secure { // ALPN has named the protocol
		return c, nil
	}
	if _, err := c.Write([]byte{raftGreeting}); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}
