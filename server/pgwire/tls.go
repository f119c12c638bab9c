package pgwire

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/xdg-go/scram"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
)

// secureAsked begins TLS after SSLRequest. What came along with that was not encrypted, so anybody on the way may have put it there: it would pass for the
// client's first words.
func (c *conn) secureAsked() error {
	if c.in.Buffered() > 0 {
		return protocolError("received unencrypted data after SSL request; this is either a client bug or a man-in-the-middle attack")
	}
	c.out = append(c.out, 'S')
	if c.flush(); c.outErr != nil {
		return errGone
	}
	return c.secure(c.net)
}

// secureAtOnce begins TLS with a client that didn't ask, as those of PostgreSQL 17 may. It has to name the protocol: else a browser could be made to send its
// request here, with the cookies that are for another port of the same host.
func (c *conn) secureAtOnce() error {
	first, err := c.in.Peek(c.in.Buffered())
	if err != nil {
		return errGone
	}
	if err := c.secure(&begunConn{Conn: c.net, first: append([]byte(nil), first...)}); err != nil {
		return err
	}
	if c.tls.ConnectionState().NegotiatedProtocol != certs.ProtocolPostgreSQL {
		return protocolError("received direct SSL connection request without ALPN protocol negotiation extension; offer %q, or ask for TLS first (sslnegotiation=postgres)", certs.ProtocolPostgreSQL)
	}
	return nil
}

// secure makes the handshake as the server. nc holds nothing of the TLS connection: who closes it when the client's certificate is revoked keeps it.
func (c *conn) secure(nc net.Conn) error {
	encrypted := tls.Server(nc, c.notingCertificate())
	if err := encrypted.HandshakeContext(c.ctx); err != nil {
		c.srv.handshakeFailed(c.from, err)
		return errGone // the handshake has told the client what it can
	}
	c.tls, c.net, c.in = encrypted, encrypted, bufio.NewReaderSize(encrypted, readBuffer)
	return nil
}

// notingCertificate is the server's configuration for this connection. It notes the certificate that the client is shown, to which the client may bind its
// login.
func (c *conn) notingCertificate() *tls.Config {
	cfg := c.srv.cfg.TLS.Clone()
	newest := cfg.GetConfigForClient
	cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		used := cfg
		if newest != nil {
			own, err := newest(hello)
			if err != nil {
				return nil, err
			}
			if own != nil {
				used = own
			}
		}
		if len(used.Certificates) == 1 { // else it isn't known which one
			c.binding = endpoint(used.Certificates[0])
		}
		return used, nil
	}
	return cfg
}

// endpoint is the binding tls-server-end-point (RFC 5929) to a server's certificate; none where its signature has no hash that both sides would agree on, as
// with Ed25519.
func endpoint(pair tls.Certificate) scram.ChannelBinding {
	leaf := pair.Leaf
	if leaf == nil {
		var err error
		if leaf, err = x509.ParseCertificate(pair.Certificate[0]); err != nil {
			return scram.ChannelBinding{}
		}
	}
	b, err := scram.NewTLSServerEndpointBinding(&tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}})
	if err != nil {
		return scram.ChannelBinding{}
	}
	return b
}

// begunConn returns what was read of it already first.
type begunConn struct {
	net.Conn
	first []byte
}

func (c *begunConn) Read(p []byte) (int, error) {
	if len(c.first) > 0 {
		n := copy(p, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.Conn.Read(p)
}

// errPlaintext refuses a client without TLS. Tools know the last words from PostgreSQL's own message.
func errPlaintext(from string, m *pgproto3.StartupMessage) error {
	host, _, err := net.SplitHostPort(from)
	if err != nil {
		host = from
	}
	refused := fault.SQL(fault.Unauthenticated, "28000", "connection refused for host %q, user %q, database %q, no encryption", host, m.Parameters["user"], m.Parameters["database"])
	hint := "This node accepts only encrypted connections. Connect with sslmode=verify-full and sslrootcert=ca.crt, or with sslmode=require, which does not verify the server's identity."
	refused.Place = &fault.Place{Message: refused.Message + "; connect with sslmode=require or verify-full", Hint: hint}
	return refused.WithReason("NO_ENCRYPTION")
}

// handshakeNote is how often a failed handshake is logged at most: strangers can cause any number of them.
const handshakeNote = time.Minute

// handshakeFailed logs why a client couldn't begin TLS, which it often can't tell its user itself.
func (s *Server) handshakeFailed(from string, err error) {
	if errors.Is(err, io.EOF) { // it has changed its mind
		return
	}
	s.mu.Lock()
	s.handshakes++
	n, quiet := s.handshakes, time.Since(s.noted) < handshakeNote
	if !quiet {
		s.noted, s.handshakes = time.Now(), 0
	}
	s.mu.Unlock()
	if !quiet {
		s.log.Warn("TLS handshake with a client failed", "address", from, "err", err, "failed", n)
	}
}
