package access

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
)

// MaxJWTBytes bounds a JSON Web Token.
const MaxJWTBytes = 16 << 10

// IsJWT reports whether a text looks like a JSON Web Token.
func IsJWT(text string) bool {
	return (strings.HasPrefix(text, "ey") || strings.HasPrefix(text, "ew")) && strings.Count(text, ".") == 2 // a brace and a quote or space, in base64
}

// User is the subject of a verified JSON Web Token. Many users can share a role. It is immutable.
type User struct {
	Name     string
	Provider uint64
	Mapping  string // the value of the provider's mapping that gave the user its role
	Claims   json.RawMessage
	Expires  int64 // microseconds since 1970
}

// Claim returns the claim with a name, or else the nested one that the name's dots lead to. It returns nil if there is none, or no user.
func (u *User) Claim(name string) json.RawMessage {
	if u == nil {
		return nil
	}
	return member(u.Claims, name)
}

// member follows a path whose names may themselves have dots.
func member(object json.RawMessage, path string) json.RawMessage {
	var members map[string]json.RawMessage
	_ = json.Unmarshal(object, &members) // other values have no members
	found := members[path]
	for i := 0; found == nil && members != nil && i < min(len(path), len(object)); i++ {
		if path[i] == '.' {
			found = member(members[path[:i]], path[i+1:])
		}
	}
	return found
}

// JWTVerifier verifies JSON Web Tokens.
type JWTVerifier interface {
	// Verify returns a token's user and its role. Errors: Unauthenticated; Unavailable if the issuer's keys cannot be read.
	Verify(ctx context.Context, token string) (*User, uint64, error)
}

// Providers lists the identity providers. The caller must not modify them.
func (p *Policy) Providers() []*internalv1.IdentityProvider { return p.def.GetProviders() }

// IsToken reports whether a client's password is really a token. Without an identity provider, a password may look like a JWT.
func (p *Policy) IsToken(text string) bool {
	return IsToken(text) || len(p.Providers()) > 0 && IsJWT(text)
}

func (p *Policy) checkUser(who Identity) error {
	u := who.User
	if u == nil {
		return nil
	}
	if p.past(u.Expires) {
		return fault.New(fault.Unauthenticated, "the token has expired; connect with a new one").WithReason("WRONG_TOKEN")
	}
	for _, provider := range p.Providers() {
		if provider.Id == u.Provider && slices.ContainsFunc(provider.Mappings, func(m *internalv1.RoleMapping) bool { return m.Value == u.Mapping && m.Role == who.Role }) {
			return nil
		}
	}
	return fault.New(fault.Unauthenticated, "the identity provider was dropped, or no longer maps the user to role %q", who.Name).WithReason("WRONG_TOKEN")
}

// JWT logs in with the result of verifying a JSON Web Token.
func (l *Logins) JWT(from string, user *User, role uint64, err error) (Identity, error) {
	if err := l.Ready(); err != nil {
		return Identity{}, err
	}
	p := l.Policy()
	who := Identity{Role: role, Name: p.byID[role].GetName(), How: ByJWT, From: from, User: user}
	if err == nil {
		err = p.Standing(who)
	}
	if err == nil {
		return l.back(who, "JWT"), nil
	}
	// It is not throttled: a signature cannot be guessed, and a client whose token has expired should learn that at once.
	l.Note(Event{Who: who, Action: "LOGIN", Outcome: err.Error()})
	return Identity{}, err
}
