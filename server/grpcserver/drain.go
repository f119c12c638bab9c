package grpcserver

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/millrace/millrace/internal/retry"
)

// After GOAWAY, a client closes its connection when it has all its responses. Drain waits for that, but only for these times after the last call
// has ended.
const (
	// idleWait is for a client that does not react, such as an idle Python process.
	idleWait = time.Second
	// heldWait is for a connection that an endless stream keeps open. It exceeds the round trip to nearly all clients.
	heldWait = 200 * time.Millisecond
)

// Drain sends GOAWAY to the clients, so that they move to other nodes, and refuses new connections. It returns when the accepted calls of all
// protocols have finished, or when ctx ends. Stop must follow.
//
// grpc.Server.GracefulStop would also turn away the other nodes, which call this one back before they serve its last requests.
func (s *Server) Drain(ctx context.Context) {
	for _, c := range s.conns.stopAccepting() {
		s.Scope.Go(c.goAway) // a client that does not read would block it
	}
	for busy := time.Now(); ; {
		if s.Scope.Active.Load() > 0 {
			busy = time.Now()
		} else if time.Since(busy) >= s.conns.wait() {
			return
		}
		if retry.Pause(ctx, 2*time.Millisecond) != nil {
			return
		}
	}
}

// connections wraps the server's credentials, through which every connection passes, to list those of clients.
type connections struct {
	credentials.TransportCredentials

	mu      sync.Mutex
	clients map[*serverConn]bool // without the connections on which a node has called
	stopped bool
}

// ServerHandshake implements credentials.TransportCredentials.
func (cs *connections) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, info, err := cs.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.stopped {
		return nil, nil, errors.New("this node is stopping")
	}
	listed := &serverConn{Conn: c, list: cs}
	cs.clients[listed] = true
	return listed, info, nil
}

func (cs *connections) stopAccepting() (clients []*serverConn) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.stopped = true
	for c := range cs.clients {
		clients = append(clients, c)
	}
	return clients
}

// wait returns how long the remaining clients are waited for.
func (cs *connections) wait() (longest time.Duration) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for c := range cs.clients {
		if longest = heldWait; c.endless.Load() == 0 {
			return idleWait
		}
	}
	return longest
}

// serverConn is an accepted connection.
type serverConn struct {
	net.Conn
	list     *connections
	unlisted atomic.Bool
	endless  atomic.Int32 // streams for which a stopping node does not wait

	mu      sync.Mutex // serializes writes
	written framePosition
	pending bool // GOAWAY waits for the end of a frame
}

// localAddr lets a call find its connection.
type localAddr struct {
	net.Addr
	conn *serverConn
}

// LocalAddr implements net.Conn.
func (c *serverConn) LocalAddr() net.Addr { return localAddr{c.Conn.LocalAddr(), c} }

func connOf(call context.Context) *serverConn {
	p, _ := peer.FromContext(call)
	return p.LocalAddr.(localAddr).conn
}

// unlist removes the connection from those of the clients.
func (c *serverConn) unlist() {
	if !c.unlisted.Load() && !c.unlisted.Swap(true) {
		c.list.mu.Lock()
		defer c.list.mu.Unlock()
		delete(c.list.clients, c)
	}
}

// Close implements net.Conn.
func (c *serverConn) Close() error {
	c.unlist()
	return c.Conn.Close()
}

// Write implements net.Conn.
func (c *serverConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, err := c.Conn.Write(p)
	c.written.advance(p[:n])
	c.sendPending()
	return n, err
}

// goAway tells the client to open no more streams. Those that are on their way are still served.
func (c *serverConn) goAway() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending = true
	c.sendPending()
}

func (c *serverConn) sendPending() {
	if c.pending && c.written.betweenFrames() {
		c.pending = false
		_, _ = c.Conn.Write([]byte(goAwayFrame)) // the server's next read or write fails too
	}
}
