package pgwire

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
)

// maxGreetingBytes bounds a message before the client has said who it is, as PostgreSQL does.
const maxGreetingBytes = 10_000

// Codes that stand in the place of a greeting's version.
const (
	codeCancel = 80877102
	codeSSL    = 80877103
	codeGSS    = 80877104
)

// greet reads until the client has said what it wants; nil when it only wanted to cancel. TLS begins here, if it does. All of it, and the login, has to be
// over within Config.GreetingTimeout.
func (c *conn) greet() (*pgproto3.StartupMessage, error) {
	if err := c.net.SetDeadline(time.Now().Add(c.srv.cfg.GreetingTimeout)); err != nil || c.ctx.Err() != nil {
		return nil, errGone
	}
	if first, err := c.in.Peek(1); err == nil && first[0] == certs.RecordHeader && c.srv.cfg.TLS != nil {
		if err := c.secureAtOnce(); err != nil {
			return nil, err
		}
	}
	for range 4 { // SSLRequest and GSSENCRequest come at most once each
		body, err := c.greetingBytes()
		if err != nil {
			return nil, err
		}
		switch code := binary.BigEndian.Uint32(body); code {
		case codeSSL, codeGSS:
			if code == codeSSL && c.srv.cfg.TLS != nil && c.tls == nil {
				if err := c.secureAsked(); err != nil {
					return nil, err
				}
				continue
			}
			c.out = append(c.out, 'N')
			if c.flush(); c.outErr != nil {
				return nil, errGone
			}
		case codeCancel:
			var m pgproto3.CancelRequest
			if err := m.Decode(body); err != nil {
				return nil, protocolError("%v", err)
			}
			c.srv.cancel(&m)
			return nil, nil
		default:
			m, err := startup(code, body)
			if err == nil && c.tls == nil && c.srv.cfg.RequireTLS {
				err = errPlaintext(c.from, m)
			}
			return m, err
		}
	}
	return nil, protocolError("too many requests for encryption")
}

// greetingBytes reads a message without a kind, and returns it without its length: at least the 4 bytes of its code.
func (c *conn) greetingBytes() ([]byte, error) {
	read := func(b []byte) error {
		_, err := io.ReadFull(c.in, b)
		var ne net.Error
		if errors.As(err, &ne) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) {
			return errGone
		}
		return err
	}
	var length [4]byte
	if err := read(length[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(length[:])
	if n < 8 || n > maxGreetingBytes {
		return nil, protocolError("invalid length of startup packet: this port speaks PostgreSQL's protocol, version 3.0%s", c.srv.spoken())
	}
	body := make([]byte, n-4)
	return body, read(body)
}

// spoken says whether the port takes TLS, for clients that begin with something else.
func (s *Server) spoken() string {
	switch {
	case s.cfg.TLS == nil:
		return ", without TLS"
	case s.cfg.RequireTLS:
		return ", over TLS"
	}
	return ", with TLS or without"
}

// startup decodes a greeting of any version 3: whoever speaks a later one is told in begin that it is 3.0 here, and goes on.
func startup(version uint32, body []byte) (*pgproto3.StartupMessage, error) {
	if version>>16 != 3 {
		return nil, fault.SQL(fault.Unsupported, "0A000", "unsupported frontend protocol %d.%d: server supports 3.0 to 3.0", version>>16, version&0xffff)
	}
	binary.BigEndian.PutUint32(body, pgproto3.ProtocolVersion30) // the decoder knows few others
	var m pgproto3.StartupMessage
	if err := m.Decode(body); err != nil {
		return nil, protocolError("invalid startup packet: %v", err)
	}
	m.ProtocolVersion = version
	return &m, nil
}

// greetingOf sorts what a client has said of itself. unknown are the names of the protocol's options, none of which is known here.
func greetingOf(m *pgproto3.StartupMessage) (g Greeting, unknown []string) {
	g.Settings = map[string]string{}
	for given, v := range m.Parameters {
		name := strings.ToLower(given)
		switch {
		case strings.HasPrefix(name, "_pq_."):
			unknown = append(unknown, given) // as it was written, which is how clients look for it
		case name == "user":
			g.User = v
		case name == "database":
			g.Database = v
		case name == "options":
			parseOptions(v, g.Settings)
		case name == "replication":
		default:
			g.Settings[name] = v
		}
	}
	slices.Sort(unknown)
	return g, unknown
}

// begin makes the session and tells the client that it is welcome.
func (c *conn) begin(g *Greeting) error {
	g.ID, g.Client = c.id, c
	sess, warnings, err := c.srv.backend.Begin(*g)
	if err != nil {
		return err
	}
	c.sess = sess
	c.send(&pgproto3.AuthenticationOk{})
	c.reportSettings()
	c.send(&pgproto3.BackendKeyData{ProcessID: c.id, SecretKey: c.secret[:]})
	for _, w := range warnings {
		c.notice("WARNING", "01000", w)
	}
	c.ready()
	return nil
}

// parseOptions takes the options of a greeting: -c name=value and --name=value.
func parseOptions(text string, to map[string]string) {
	words := strings.Fields(text)
	for i := 0; i < len(words); i++ {
		w := words[i]
		switch {
		case w == "-c" && i+1 < len(words):
			i++
			w = words[i]
		case strings.HasPrefix(w, "-c"):
			w = w[2:]
		case strings.HasPrefix(w, "--"):
			w = w[2:]
		default:
			continue
		}
		if name, v, ok := strings.Cut(w, "="); ok {
			to[strings.ToLower(strings.ReplaceAll(name, "-", "_"))] = v
		}
	}
}
