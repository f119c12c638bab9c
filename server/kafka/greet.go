package kafka

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
)

const (
	// maxLoginBytes bounds the requests of who hasn't logged in.
	maxLoginBytes = 64 << 10
	// tlsBuffer collects the small pieces of an answer: each one that is written becomes a TLS record.
	tlsBuffer = 64 << 10
)

var errPlaintext = fault.New(fault.Unauthenticated, "a Kafka client connected without TLS, which this port requires; set security.protocol=SSL, or SASL_SSL with credentials")

// identity is who a client is. It never changes.
type identity struct {
	access.Identity
	certificate string // the name in the client's certificate; empty: it has shown none
}

// greet takes TLS up if the client begins with it: no request does with the same byte.
func (c *conn) greet() error {
	if c.inside {
		return nil
	}
	if err := c.srv.awaitReady(c.ctx); err != nil {
		return err
	}
	if c.srv.tls != certs.Off || !c.srv.view.Policy().Open() {
		if err := c.socket.SetReadDeadline(time.Now().Add(c.srv.config.GreetTimeout)); err != nil || c.over() {
			return errGone
		}
		first, err := c.in.Peek(1)
		switch {
		case err != nil:
			return errGone
		case first[0] == certs.RecordHeader && c.srv.tls != certs.Off:
			if err := c.encrypt(); err != nil {
				return err
			}
		case c.srv.tls == certs.Require:
			return errPlaintext
		}
	}
	c.loginBy = time.Now().Add(c.srv.config.LoginTimeout)
	if c.srv.view.Policy().Open() {
		return c.identify()
	}
	return nil
}

// awaitReady waits until this node can verify logins. A Kafka client treats a failed login as fatal, and a closed connection as an error to report.
func (s *Server) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, admitWithin)
	defer cancel()
	for {
		err := s.logins.Ready()
		if err == nil {
			return nil
		}
		if retry.Pause(ctx, retry.Soon) != nil {
			return fmt.Errorf("%w: %v", errNotServing, err)
		}
	}
}

// encrypt does the handshake.
func (c *conn) encrypt() error {
	t := tls.Server(&greetedConn{c.socket, c.in}, c.srv.certs.Server())
	ctx, cancel := context.WithTimeout(c.ctx, c.srv.config.GreetTimeout)
	defer cancel()
	if err := t.HandshakeContext(ctx); err != nil {
		if c.ctx.Err() != nil {
			return errGone
		}
		return fault.Wrap(fault.Unauthenticated, err, "the TLS handshake failed")
	}
	c.net, c.encrypted = t, bufio.NewWriterSize(t, tlsBuffer)
	c.in = bufio.NewReaderSize(t, readBuffer)
	c.identity.Store(&identity{certificate: c.srv.certs.Role(t.ConnectionState())})
	return nil
}

// greetedConn begins with what was read already.
type greetedConn struct {
	net.Conn
	in *bufio.Reader
}

func (c *greetedConn) Read(p []byte) (int, error) { return c.in.Read(p) }

// identify finds out who a client is that says it by no request: anybody while the cluster is open, and who has shown a certificate. It does nothing for
// who is known already and still may be here.
func (c *conn) identify() error {
	if !c.inside {
		if err := c.srv.logins.Ready(); err != nil {
			return fmt.Errorf("%w: %v", errNotServing, err)
		}
	}
	is, policy := c.identity.Load(), c.srv.view.Policy()
	if is.How != access.Nobody {
		if err := policy.Standing(is.Identity); err == nil || is.How != access.Unasked {
			return err
		}
	}
	from := c.socket.RemoteAddr().String()
	var id access.Identity
	var err error
	if is.certificate != "" {
		id, err = c.srv.logins.Certificate(c.ctx, from, is.certificate)
	} else {
		id, err = c.srv.logins.Open(from, "")
	}
	if err != nil {
		return err
	}
	c.identity.Store(&identity{id, is.certificate})
	return nil
}

// known tells whether it is settled who the client is.
func (c *conn) known() bool { return c.identity.Load().How != access.Nobody }

// over tells that no more requests are taken.
func (c *conn) over() bool { return c.srv.ctx.Err() != nil || c.expelled.Load() }

const (
	// expiryGrace is how long a request may outlast the JWT with which it began. Clients treat an authorization error as fatal.
	expiryGrace = 5 * time.Second
	// renewalGrace is how long a connection may. A client reauthenticates only before its next request, and closing its connection meanwhile would
	// release the jobs of its share session. identify refuses every other request.
	renewalGrace = 24 * time.Hour
)

// prolonged returns an identity whose JWT, if it has one, expires later.
func prolonged(who access.Identity, by time.Duration) access.Identity {
	if who.User != nil {
		user := *who.User
		user.Expires, who.User = user.Expires+by.Microseconds(), &user
	}
	return who
}

// lapsed reports whether the client's JWT has expired too long ago for a response.
func (c *conn) lapsed() bool {
	user := c.identity.Load().User
	return user != nil && c.srv.view.Policy().Time().Add(-expiryGrace).UnixMicro() >= user.Expires
}

// keepStanding ends the connections of clients that may no longer be here, as soon as the catalog says so: their roles or tokens are gone, or the cluster
// has closed and they haven't logged in. Most come back at once, with the login that they were given.
func (s *Server) keepStanding(ctx context.Context) {
	var seen *access.Policy
	expiry := s.chores.Every(time.Second)
	defer expiry.Stop()
	for {
		changed := s.view.NextState()
		if p := s.view.Policy(); p != seen {
			seen = p
			s.mu.Lock()
			for c := range s.conns {
				if is := c.identity.Load(); is.How != access.Nobody && p.Standing(prolonged(is.Identity, renewalGrace)) != nil && (is.How != access.Unasked || !p.Role(is.certificate).GetLogin()) {
					c.expelled.Store(true)
					c.wake()
				}
			}
			s.mu.Unlock()
		}
		select {
		case <-changed:
		case <-expiry.C: // tokens expire without a change of the catalog
			seen = nil
		case <-ctx.Done():
			return
		}
	}
}
