package kafka

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/chores"
)

// Config bounds what clients may cost.
type Config struct {
	MaxConnections  int   // more are closed at once
	MaxRequestBytes int   // of one Produce request; larger ones end their connection
	MaxBatchBytes   int   // of one record batch
	AnswerBytes     int64 // of the answers to Fetch that are being sent, all connections together
	// MaxTransactionBytes bounds the uncompressed records that one transaction writes on this node to logs that views read. 0 means no limit.
	MaxTransactionBytes int64
	WriteTimeout        time.Duration // a client that takes nothing for so long loses its connection
	IdleTimeout         time.Duration // and one that asks nothing
	GreetTimeout        time.Duration // for a client's first byte and for the TLS handshake, where there may be one
	LoginTimeout        time.Duration // and for its login, where it needs one; the answer to a wrong password takes seconds of it
}

// DefaultConfig returns the bounds of a small machine. The idle time is Kafka's connections.max.idle.ms.
func DefaultConfig() Config {
	return Config{
		MaxConnections: 10_000, MaxRequestBytes: 64 << 20, MaxBatchBytes: 8 << 20, AnswerBytes: 64 << 20,
		WriteTimeout: 30 * time.Second, IdleTimeout: 10 * time.Minute, GreetTimeout: 10 * time.Second, LoginTimeout: 30 * time.Second,
	}
}

// Server accepts the connections of one listener, authenticates their clients, and routes each request to the part that serves it.
type Server struct {
	config   Config
	view     *clusterView
	parts    *services
	handlers map[int16]api

	certs  *certs.Store
	tls    certs.Mode
	logins *access.Logins
	audit  Auditor

	appender Appender // bounds the memory of requests
	status   Status
	metrics  Observer
	chores   *chores.Clock
	log      *clientLog

	ctx   context.Context // has the node's identity, and ends when the server stops
	stop  context.CancelFunc
	tasks sync.WaitGroup

	turns  atomic.Uint64 // counts all connections
	dialed atomic.Uint64 // counts the connections without a socket
	stats  stats

	mu     sync.Mutex
	conns  map[*conn]struct{}
	inside int // of conns, those without a socket
	closed bool
}

// New returns a server; Serve starts it.
func New(d Deps) *Server {
	s := &Server{
		config: d.Config, view: &clusterView{Catalog: d.Catalog, self: d.Self, maxBatch: d.Config.MaxBatchBytes},
		certs: d.Certs, tls: d.TLS, logins: d.Logins, audit: d.Audit,
		appender: d.Appender, status: d.Status, metrics: d.Metrics, chores: d.Chores, log: newClientLog(d.Log),
		conns: map[*conn]struct{}{},
	}
	s.ctx, s.stop = context.WithCancel(access.WithNode(context.Background()))
	s.parts = newServices(s.ctx, d, s.view, s.log, &s.tasks, &s.turns)
	s.handlers = s.handlerTable()
	return s
}

// Serve accepts until the listener is closed.
func (s *Server) Serve(l net.Listener) error {
	s.tasks.Go(func() { s.parts.registration.run(s.ctx) })
	s.tasks.Go(func() { s.parts.journal.Run(s.ctx) })
	s.tasks.Go(func() { s.parts.transactions.run(s.ctx) })
	s.tasks.Go(func() { s.parts.groups.run(s.ctx) })
	s.tasks.Go(func() { s.keepStanding(s.ctx) })
	for {
		c, err := l.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return nil
			}
			var ne net.Error
			if errors.As(err, &ne) {
				time.Sleep(10 * time.Millisecond) // out of file descriptors: others may close
				continue
			}
			return err
		}
		resetOnClose(c, true)
		if c := s.enter(c, false); c != nil {
			go s.attend(c)
		}
	}
}

// attend serves a connection until it ends.
func (s *Server) attend(c *conn) {
	defer s.tasks.Done()
	defer s.leave(c)
	c.serve()
}

// enter takes a connection in, or closes it where there are enough.
func (s *Server) enter(nc net.Conn, inside bool) *conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || inside && s.inside >= maxInside || !inside && len(s.conns)-s.inside >= s.config.MaxConnections {
		if !s.closed {
			s.stats.refused.Add(1)
			s.log.complain("closed a Kafka connection because there are too many connections", "limit", s.config.MaxConnections, "client", nc.RemoteAddr())
		}
		nc.Close()
		return nil
	}
	c := newConn(s, nc)
	if c.inside = inside; inside {
		c.identity.Store(&identity{Identity: access.Node})
		s.inside++
	}
	s.conns[c] = struct{}{}
	s.tasks.Add(1)
	return c
}

func (s *Server) leave(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	if c.inside {
		s.inside--
	}
}

// Connections returns how many clients are connected.
func (s *Server) Connections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns) - s.inside
}

// Shutdown answers what was asked, waits included, closes all connections and waits until they are gone, or ctx ends: then they are cut.
// Serve ends when its listener is closed, which is the caller's business.
func (s *Server) Shutdown(ctx context.Context) {
	s.mu.Lock()
	s.closed = true
	conns := make([]*conn, 0, len(s.conns))
	for c := range s.conns {
		conns = append(conns, c)
	}
	s.mu.Unlock()
	s.stop()
	for _, c := range conns {
		c.wake()
	}
	gone := make(chan struct{})
	go func() {
		s.tasks.Wait()
		close(gone)
	}()
	select {
	case <-gone:
	case <-ctx.Done():
		for _, c := range conns {
			c.socket.Close()
		}
		<-gone
	}
}
