package access

import (
	"crypto/rand"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
)

// Session is a login to the console. It is stored in a signed cookie, so that the catalog only has to list those that have logged out.
type Session struct {
	ID      string
	Role    uint64
	Expires int64  // microseconds since 1970
	Token   uint64 `json:",omitempty"` // with which it has logged in
	User    *User  `json:",omitempty"`

	verifier string // of the role's password, when the cookie was verified
}

// NewSession returns a session for a client with a role.
func NewSession(who Identity, expires time.Time) Session {
	s := Session{ID: rand.Text(), Role: who.Role, Expires: expires.UnixMicro(), Token: who.token}
	if who.User != nil {
		s.User = new(*who.User)
		s.User.Expires = s.Expires
	}
	return s
}

// UsedPassword reports whether the session stands for the role's password, and so ends when that changes or expires.
func (s *Session) UsedPassword() bool { return s.Token == 0 && s.User == nil }

// Resume returns the client of a session whose signature has been verified.
func (p *Policy) Resume(s Session, from string) (Identity, error) {
	r := p.byID[s.Role]
	s.verifier = r.GetPassword()
	who := Identity{Role: s.Role, Name: r.GetName(), How: ByPassword, From: from, token: s.Token, User: s.User, session: &s}
	if s.User != nil {
		who.How = ByJWT
	} else if s.Token != 0 {
		who.How = ByToken
	}
	if err := p.Standing(who); err != nil {
		return Identity{}, err
	}
	return who, nil
}

// Session returns the client's console session, or nil.
func (id Identity) Session() *Session { return id.session }

// ErrSessionEnded refuses a cookie that is not valid, or no longer.
var ErrSessionEnded = fault.New(fault.Unauthenticated, "the login has expired; log in again").WithReason("NO_LOGIN")

func (p *Policy) checkSession(who Identity, r *internalv1.RoleDef) error {
	switch s := who.session; {
	case s == nil:
	case p.past(s.Expires), s.Expires <= r.SessionsEndedUntilUs, slices.ContainsFunc(r.EndedSessions, func(e *internalv1.EndedSession) bool { return e.Id == s.ID }):
		return ErrSessionEnded
	case s.UsedPassword() && (s.verifier != r.Password || p.past(r.ValidUntilUs)):
		return fault.New(fault.Unauthenticated, "the password of role %q has changed or expired; log in again", who.Name).WithReason("NO_LOGIN")
	}
	return nil
}
