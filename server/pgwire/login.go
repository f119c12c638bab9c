package pgwire

import (
	"errors"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
)

// TokenUser is whom a client calls itself that gives a token as its password. The token says which role it is for.
const TokenUser = "__token__"

// maxLoginBytes bounds a message of a login.
const maxLoginBytes = access.MaxJWTBytes + 1<<10

var errLoginTimeout = fault.SQL(fault.Deadline, "57014", "canceling authentication due to timeout")

// login finds out who the client is: nobody is asked in an open cluster; a certificate for the role that the client wants to be is enough; others prove that
// they know their password.
func (c *conn) login(user string) (access.Identity, error) {
	l := c.srv.logins
	who, err := l.Open(c.from, user)
	if err == nil {
		return who, nil
	}
	switch {
	case user == "":
		return who, fault.SQL(fault.Unauthenticated, "28000", "no PostgreSQL user name specified in startup packet; this cluster requires authentication")
	case c.tls != nil && c.srv.cfg.Role != nil && c.srv.cfg.Role(c.tls.ConnectionState()) == user:
		return l.Certificate(c.ctx, c.from, user)
	case user == TokenUser:
		return c.loginByToken()
	}
	return c.loginByPassword(user)
}

// loginByToken takes a token in clear text, which is why it needs TLS.
func (c *conn) loginByToken() (access.Identity, error) {
	if c.tls == nil {
		return access.Identity{}, fault.SQL(fault.Unauthenticated, "28000", "a token cannot be sent as a password over a connection with no encryption; connect with sslmode=verify-full")
	}
	msg, err := c.ask(&pgproto3.AuthenticationCleartextPassword{}, pgproto3.AuthTypeCleartextPassword)
	if err != nil {
		return access.Identity{}, err
	}
	return c.srv.logins.Token(c.ctx, c.from, msg.(*pgproto3.PasswordMessage).Password)
}

const (
	scramPlain = string(access.SHA256)
	scramBound = scramPlain + "-PLUS" // to the server's certificate, so that nobody in between can pass the login on
)

// loginByPassword is SCRAM's conversation, in which the password isn't sent.
func (c *conn) loginByPassword(user string) (access.Identity, error) {
	talk, err := c.srv.logins.Converse(c.from, user, access.SHA256, c.binding)
	if err != nil {
		return access.Identity{}, err
	}
	offered := []string{scramPlain}
	if c.binding.IsSupported() {
		offered = []string{scramBound, scramPlain}
	}
	msg, err := c.ask(&pgproto3.AuthenticationSASL{AuthMechanisms: offered}, pgproto3.AuthTypeSASL)
	if err != nil {
		return access.Identity{}, err
	}
	first := msg.(*pgproto3.SASLInitialResponse)
	if !slices.Contains(offered, first.AuthMechanism) {
		return access.Identity{}, protocolError("client selected an invalid SASL authentication mechanism")
	}
	if bound := strings.HasPrefix(string(first.Data), "p="); bound != (first.AuthMechanism == scramBound) {
		return access.Identity{}, protocolError("malformed SCRAM message: channel binding must be used with %s, and only with that mechanism", scramBound)
	}
	said := first.Data
	for {
		answer, done, err := talk.Step(c.ctx, string(said))
		if err != nil {
			return access.Identity{}, err
		}
		if done {
			c.send(&pgproto3.AuthenticationSASLFinal{Data: []byte(answer)})
			return talk.Identity(), nil
		}
		msg, err := c.ask(&pgproto3.AuthenticationSASLContinue{Data: []byte(answer)}, pgproto3.AuthTypeSASLContinue)
		if err != nil {
			return access.Identity{}, err
		}
		said = msg.(*pgproto3.SASLResponse).Data
	}
}

// ask sends a question of a login, and returns the answer, whose type kind settles.
func (c *conn) ask(question pgproto3.BackendMessage, kind uint32) (pgproto3.FrontendMessage, error) {
	c.send(question)
	if c.flush(); c.outErr != nil {
		return nil, errGone
	}
	if err := c.codec.SetAuthType(kind); err != nil {
		return nil, err
	}
	msg, err := c.codec.Receive()
	var long *pgproto3.ExceededMaxBodyLenErr
	switch {
	case c.ctx.Err() != nil:
		return nil, c.ctxErr()
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, errLoginTimeout
	case errors.As(err, &long):
		return nil, protocolError("an authentication message of %d bytes exceeds the limit of %d", long.ActualBodyLen, long.MaxExpectedBodyLen)
	case lost(err):
		return nil, errGone
	case err != nil:
		return nil, protocolError("%v", err)
	}
	if _, leaves := msg.(*pgproto3.Terminate); leaves {
		return nil, errGone
	}
	if rules[reflect.TypeOf(msg)] != loggingIn {
		return nil, protocolError("unexpected message %T during authentication", msg)
	}
	return msg, nil
}
