package kafka

import (
	"context"
	"errors"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/millrace/millrace/cluster/journal"
	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/consumers"
	"github.com/millrace/millrace/server/kafka/fetch"
	"github.com/millrace/millrace/server/kafka/group"
	"github.com/millrace/millrace/server/kafka/share"
	"github.com/millrace/millrace/server/kafka/txn"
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

// Server serves the connections of one listener.
type Server struct {
	Deps
	handlers map[int16]api
	ctx      context.Context // ends when the server stops
	stop     context.CancelFunc
	tasks    sync.WaitGroup
	fetches  *fetch.Service
	checks   chan struct{} // a token for each batch that is being checked
	complete atomic.Bool   // the other nodes had time to get their numbers

	turns  atomic.Uint64 // of connections
	dialed atomic.Uint64 // connections without a socket

	stats   stats
	lines   rate.Sometimes // of the log, about clients
	defects rate.Sometimes // of the log, with a stack each
	// strangers is for those who don't log in: their clients try again and again.
	strangers rate.Sometimes

	wanted   chan struct{}          // has a token when a client needs this node to have a number
	admitted atomic.Bool            // it has one
	denied   atomic.Pointer[error]  // why it got none; nil: not refused
	view     atomic.Pointer[topics] // of the newest state that was asked for

	journal         *journal.Journal // of what is coordinated here
	producerIDs     producerIDs
	pauses          transactionPauses
	members         memberships
	asking          sync.Map // question: those that are being asked
	offsets         txn.Offsets
	groupConfig     group.Config
	consumersConfig consumers.Config
	shareSessions   share.Sessions

	mu     sync.Mutex
	conns  map[*conn]struct{}
	inside int // of conns, those without a socket
	closed bool
}

// New returns a server; Serve starts it.
func New(d Deps) *Server {
	s := &Server{
		Deps: d, handlers: handlers(), conns: map[*conn]struct{}{}, wanted: make(chan struct{}, 1),
		checks: make(chan struct{}, max(2, runtime.GOMAXPROCS(0))),
		lines:  rate.Sometimes{First: 20, Interval: time.Second}, defects: rate.Sometimes{First: 5, Interval: time.Minute},
		strangers: rate.Sometimes{First: 1, Interval: time.Minute},
	}
	s.fetches = fetch.New(fetch.Config{Node: fetchNode{s}, Logs: d.Logs, Policy: d.Policy, Changed: d.NextState, Fresh: d.Fresh, MemoryBytes: d.Config.AnswerBytes})
	s.ctx, s.stop = context.WithCancel(access.WithNode(context.Background()))
	s.offsets, s.groupConfig, s.consumersConfig = s, group.DefaultConfig(), consumers.DefaultConfig()
	s.groupConfig.Time, s.consumersConfig.Time = d.Logs.Time, d.Logs.Time
	s.journal = journal.New(journal.Config{
		Self: d.Self, Logs: d.Logs, State: d.State, Changed: d.NextState, Propose: s.proposeOwn, Log: d.Log, Kinds: []journal.Kind{s.transactionKind(), s.groupKind()},
		SnapshotBytes: d.JournalBytes,
		Urgent:        true, // ticks may wait for what it says of transactions
	})
	return s
}

// proposeOwn proposes what the cluster needs for itself, whoever's request has shown that. Nobody becomes its owner.
func (s *Server) proposeOwn(ctx context.Context, cmd *internalv1.Command) (*internalv1.CommandResult, error) {
	return s.Consensus.Propose(access.WithNode(ctx), cmd)
}

// proposeForClient changes the cluster state in the name of the client of ctx.
func (s *Server) proposeForClient(ctx context.Context, cmd *internalv1.Command) (*internalv1.CommandResult, error) {
	if err := s.Audit.Attribute(cmd, access.From(ctx)); err != nil {
		return nil, err
	}
	return s.Consensus.Propose(ctx, cmd)
}

// Serve accepts until the listener is closed.
func (s *Server) Serve(l net.Listener) error {
	s.tasks.Go(func() { s.keepRegistered(s.ctx) })
	s.tasks.Go(func() { s.journal.Run(s.ctx) })
	s.tasks.Go(func() { s.keepTransactions(s.ctx) })
	s.tasks.Go(func() { s.keepGroups(s.ctx) })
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
	if s.closed || inside && s.inside >= maxInside || !inside && len(s.conns)-s.inside >= s.Config.MaxConnections {
		if !s.closed {
			s.stats.refused.Add(1)
			s.complain("closed a Kafka connection because there are too many connections", "limit", s.Config.MaxConnections, "client", nc.RemoteAddr())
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

// complain logs what a client did wrong. Clients that do it again and again don't fill the log.
func (s *Server) complain(text string, args ...any) {
	s.lines.Do(func() { s.Log.Warn(text, args...) })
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
