package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
)

// Clients log in by SASL: SaslHandshake names the mechanism, and SaslAuthenticate brings its messages. In version 0 of the handshake these come bare, each
// behind its length.

const plainMechanism, bearerMechanism = "PLAIN", "OAUTHBEARER"

// login is how far a client has come with saying who it is. It is of one mechanism.
type login struct {
	step func(ctx context.Context, message string) (answer string, who *access.Identity, err error) // no identity: the client goes on
	bare bool                                                                                       // its messages come without requests around them
}

// mechanisms are those that the client may log in with. A password in clear text mustn't cross a network.
func (c *conn) mechanisms() []string {
	all := []string{string(access.SHA256), string(access.SHA512)}
	if c.encrypted != nil || c.local() {
		all = append(all, plainMechanism)
		if len(c.srv.view.Policy().Providers()) > 0 {
			all = append(all, bearerMechanism)
		}
	}
	return all
}

// local tells whether the client is on this machine.
func (c *conn) local() bool {
	at, err := netip.ParseAddrPort(c.socket.RemoteAddr().String())
	return err == nil && at.Addr().Unmap().IsLoopback()
}

// saslHandshake begins authentication. An authenticated client may repeat it to renew its session.
func (c *conn) saslHandshake(_ context.Context, req *kmsg.SASLHandshakeRequest) *kmsg.SASLHandshakeResponse {
	resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
	resp.SupportedMechanisms = c.mechanisms()
	if !slices.Contains(resp.SupportedMechanisms, req.Mechanism) {
		resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		return resp
	}
	l := &login{bare: req.Version == 0}
	switch req.Mechanism {
	case plainMechanism:
		l.step = c.plainLogin
	case bearerMechanism:
		l.step = c.bearerLogin
	default:
		l.step = c.scramLogin(access.Mechanism(req.Mechanism))
	}
	c.login = l
	return resp
}

// saslAuthenticate continues authentication. After a failure, the connection is closed once the client has the error.
func (c *conn) saslAuthenticate(ctx context.Context, req *kmsg.SASLAuthenticateRequest) *kmsg.SASLAuthenticateResponse {
	resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	if c.login == nil || c.login.bare {
		c.leaves = true
		resp.ErrorCode, resp.ErrorMessage = adminError(refuse(kerr.IllegalSaslState, "Authentication must begin with a SaslHandshake request that specifies the mechanism."))
		return resp
	}
	answer, err := c.loginStep(ctx, req.SASLAuthBytes)
	if err != nil {
		c.leaves = true
		text := err.Error()
		resp.ErrorCode, resp.ErrorMessage = kerr.SaslAuthenticationFailed.Code, &text
		if fault.HasReason(err, catalogcache.ReasonTooStale) { // clients do not repeat a login that has failed
			resp.ErrorCode = kerr.BrokerNotAvailable.Code
		}
		return resp
	}
	if user := c.identity.Load().User; user != nil && c.login == nil { // the client then reauthenticates in time
		resp.SessionLifetimeMillis = max(1, user.Expires/1000-c.srv.view.Policy().Time().UnixMilli())
	}
	resp.SASLAuthBytes = answer
	return resp
}

// loginStep takes one message of a login. It runs while nothing else is read from the client.
func (c *conn) loginStep(ctx context.Context, message []byte) ([]byte, error) {
	answer, who, err := c.login.step(ctx, string(message))
	if err != nil {
		c.login = nil
		return nil, err
	}
	if who != nil {
		c.login = nil
		is := c.identity.Load()
		if is.How != access.Nobody && is.How != access.Unasked && is.How != access.ByCertificate && is.Role != who.Role {
			return nil, fault.New(fault.Unauthenticated, "reauthentication must use the same user, %q; open a new connection for another user", is.Name)
		}
		c.identity.Store(&identity{*who, is.certificate})
	}
	return []byte(answer), nil
}

// plainLogin takes RFC 4616's one message: who to act as, a name and a password, or a token in its place.
func (c *conn) plainLogin(ctx context.Context, message string) (string, *access.Identity, error) {
	parts := strings.Split(message, "\x00")
	if len(parts) != 3 || parts[1] == "" || parts[0] != "" && parts[0] != parts[1] {
		return "", nil, fault.New(fault.Unauthenticated, "PLAIN authentication requires a user name and a password, and does not support acting as another user")
	}
	from, name, password := c.socket.RemoteAddr().String(), parts[1], parts[2]
	if !c.srv.view.Policy().IsToken(password) {
		who, err := c.srv.logins.Password(ctx, from, name, password)
		return "", &who, err
	}
	who, err := c.srv.logins.Token(ctx, from, password)
	if err == nil && who.How != access.Unasked && who.User == nil && who.Name != name {
		err = fault.New(fault.Unauthenticated, "the token does not belong to user %q", name)
	}
	return "", &who, err
}

// bearerLogin accepts the message of RFC 7628: a header and key=value pairs, each ended by the byte 1.
func (c *conn) bearerLogin(ctx context.Context, message string) (string, *access.Identity, error) {
	for pair := range strings.SplitSeq(message, "\x01") {
		if key, token, _ := strings.Cut(pair, " "); strings.EqualFold(key, "auth=Bearer") {
			who, err := c.srv.logins.Token(ctx, c.socket.RemoteAddr().String(), strings.TrimSpace(token))
			return "", &who, err
		}
	}
	return "", nil, fault.New(fault.Unauthenticated, "OAUTHBEARER authentication requires auth=Bearer and a token")
}

// scramLogin returns the steps of RFC 5802.
func (c *conn) scramLogin(m access.Mechanism) func(context.Context, string) (string, *access.Identity, error) {
	if c.srv.view.Policy().Open() {
		return c.openLogin(m)
	}
	var talk *access.Conversation
	return func(ctx context.Context, message string) (answer string, who *access.Identity, err error) {
		if talk == nil {
			talk = c.srv.logins.ConverseKafka(c.socket.RemoteAddr().String(), m)
		}
		answer, done, err := talk.Step(ctx, message)
		if err != nil || !done {
			return answer, nil, err
		}
		is := talk.Identity()
		return answer, &is, nil
	}
}

// openLogin is SCRAM in an open cluster: everybody is let in, but each side proves to the other that it knows the password, so there must be one.
func (c *conn) openLogin(m access.Mechanism) func(context.Context, string) (string, *access.Identity, error) {
	var name string
	talk := access.NewKafkaExchange(m, func(said string) (access.Verifier, error) {
		name = said
		v, ok := c.srv.view.credential(m, name)
		if !ok {
			return v, fault.New(fault.Unauthenticated, "authentication is off in this cluster, but %s requires a stored password, and user %q has none; set one "+
				"(kafka-configs --entity-type users, or CREATE ROLE ... PASSWORD), use PLAIN, or connect without SASL", m, name)
		}
		return v, nil
	})
	return func(_ context.Context, message string) (string, *access.Identity, error) {
		answer, err := talk.Step(message)
		switch {
		case err != nil:
			return "", nil, err
		case !talk.Valid():
			return answer, nil, nil
		}
		who, err := c.srv.logins.Open(c.socket.RemoteAddr().String(), name)
		return answer, &who, err
	}
}

// bareMessage takes a message of a login that comes without a request around it. The answer has none either.
func (c *conn) bareMessage() error {
	if err := c.socket.SetReadDeadline(c.loginBy); err != nil || c.over() {
		return errGone
	}
	first, err := c.in.Peek(lengthBytes)
	if err != nil {
		return errGone
	}
	length := int(int32(binary.BigEndian.Uint32(first)))
	if length < 0 || length > maxLoginBytes {
		return errors.New("an authentication message has an invalid length")
	}
	b := make([]byte, lengthBytes+length)
	if _, err := io.ReadFull(c.in, b); err != nil {
		return errGone
	}
	said, err := c.loginStep(c.ctx, b[lengthBytes:])
	if err != nil {
		return errGone // the client is told by the end of the connection, and Logins has noted why
	}
	a := &answer{ready: make(chan struct{}), handshake: true}
	a.parts = net.Buffers{append(binary.BigEndian.AppendUint32(nil, uint32(len(said))), said...)}
	close(a.ready)
	c.line(a)
	return nil
}
