package pgwire

import (
	"container/list"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
)

// secretBytes is the length of the key by which a statement can be canceled, which version 3.0 fixes.
const secretBytes = 4

// Server serves the connections of one listener.
type Server struct {
	cfg     Config
	backend Backend
	logins  *access.Logins
	log     *slog.Logger

	ctx  context.Context // ends with errStopping
	stop context.CancelCauseFunc

	mu     sync.Mutex
	conns  map[uint32]*conn // by the number that a cancel request names
	greet  list.List        // of net.Conn that have yet to say what they want, or who they are, the oldest first
	next   uint32
	closed bool
	served sync.WaitGroup

	noted      time.Time // when a failed handshake was logged last
	handshakes int       // that have failed since
}

// New returns a server of sessions that backend begins, for those whom logins lets in.
func New(cfg Config, backend Backend, logins *access.Logins, log *slog.Logger) *Server {
	s := &Server{cfg: cfg, backend: backend, logins: logins, log: log, conns: map[uint32]*conn{}, next: cfg.FirstID}
	s.ctx, s.stop = context.WithCancelCause(context.Background())
	return s
}

// Connections returns how many clients are connected.
func (s *Server) Connections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// Serve accepts until the listener is closed.
func (s *Server) Serve(l net.Listener) error {
	over := make(chan struct{})
	defer close(over)
	go s.watch(over)
	for {
		nc, err := l.Accept()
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
		c := newConn(s, nc)
		if !s.enter(c) {
			nc.Close()
			continue
		}
		go func() {
			defer s.served.Done()
			c.serve()
		}()
	}
}

// leastGreeting is how many connections may greet at once however few may be open.
const leastGreeting = 64

// enter lets a connection greet. Those that do are counted apart from the clients, so that clients over the limit are told so, cancel requests come through, and
// strangers who say nothing take no client's place: where there are too many the one that has kept silent for the longest goes.
func (s *Server) enter(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	if s.greet.Len() >= max(s.cfg.MaxConnections, leastGreeting) {
		s.greet.Remove(s.greet.Front()).(net.Conn).Close()
	}
	c.greets = s.greet.PushBack(c.net)
	s.served.Add(1)
	return true
}

// greeted says that a connection is no longer waiting to greet.
func (s *Server) greeted(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.greet.Remove(c.greets) // nothing happens where it had to go
}

// register makes a connection one that can be canceled, if the limits of the server and of the role allow it.
func (s *Server) register(c *conn, who access.Identity) error {
	if _, err := rand.Read(c.secret[:]); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return errStopping
	}
	if len(s.conns) >= s.cfg.MaxConnections {
		return errTooMany
	}
	if err := s.roomFor(who); err != nil {
		return err
	}
	for {
		s.next++
		if s.next >= 1<<31 {
			s.next = 1
		}
		if _, taken := s.conns[s.next]; !taken {
			break
		}
	}
	c.id, c.who = s.next, who
	s.conns[c.id] = c
	return nil
}

// roomFor refuses a connection over its role's limit, which superusers don't have. mu is held.
func (s *Server) roomFor(who access.Identity) error {
	p := s.logins.Policy()
	limit := int(p.RoleByID(who.Role).GetMaxConnections())
	if limit <= 0 || p.IsSuperuser(who) {
		return nil
	}
	for _, c := range s.conns {
		if c.who.Role == who.Role {
			limit--
		}
	}
	if limit <= 0 {
		return fault.SQL(fault.Exhausted, "53300", "too many connections for role %q", who.Name)
	}
	return nil
}

// standingInterval is the time between two looks at whether those who have logged in may still be here.
const standingInterval = time.Second

// watch ends the connections of roles and tokens that are gone, whether they do anything or not. Who came into an open cluster hears that it has closed at his
// next statement: he may be the one who has closed it.
func (s *Server) watch(over <-chan struct{}) {
	look := s.cfg.Chores.Every(standingInterval)
	defer look.Stop()
	for {
		select {
		case <-over:
			return
		case <-look.C:
			s.dismissGone()
		}
	}
}

func (s *Server) dismissGone() {
	p := s.logins.Policy()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.conns {
		if c.who.How == access.Unasked {
			continue
		}
		if err := p.Standing(c.who); err != nil {
			c.dismiss(err)
		}
	}
}

func (s *Server) unregister(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c.id)
}

// cancel ends what a connection does now, if the secret is right.
func (s *Server) cancel(r *pgproto3.CancelRequest) {
	s.mu.Lock()
	c := s.conns[r.ProcessID]
	s.mu.Unlock()
	if c != nil && subtle.ConstantTimeCompare(c.secret[:], r.SecretKey) == 1 {
		c.cancelStatement(errCanceled)
	}
}

// Shutdown ends all connections with 57P01 and waits until they are gone, or ctx ends. Serve ends when its listener is
// closed, which is the caller's business.
func (s *Server) Shutdown(ctx context.Context) {
	s.mu.Lock()
	s.closed = true
	conns := make([]*conn, 0, len(s.conns))
	for _, c := range s.conns {
		conns = append(conns, c)
	}
	var greeting []net.Conn
	for e := s.greet.Front(); e != nil; e = e.Next() {
		greeting = append(greeting, e.Value.(net.Conn))
	}
	s.mu.Unlock()
	s.stop(errStopping)
	for _, c := range conns {
		c.wake()
	}
	for _, nc := range greeting {
		_ = nc.SetReadDeadline(time.Unix(1, 0)) // fails only on a closed connection
	}
	gone := make(chan struct{})
	go func() {
		s.served.Wait()
		close(gone)
	}()
	select {
	case <-gone:
	case <-ctx.Done():
		for _, c := range conns {
			c.net.Close() // of clients that don't read what is sent to them
		}
		<-gone
	}
}
