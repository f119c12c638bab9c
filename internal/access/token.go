package access

import (
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"strings"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// tokenPrefix lets people and secret scanners recognize a token.
const tokenPrefix = "mrt_"

// IsToken reports whether a text looks like a token, for clients that send theirs as a password.
func IsToken(text string) bool { return strings.HasPrefix(text, tokenPrefix) }

// NewToken generates a token, which is shown once, and the hash that is stored.
func NewToken() (token string, sum []byte) {
	token = tokenPrefix + base64.RawURLEncoding.EncodeToString(random())
	hash := sha256.Sum256([]byte(token))
	return token, hash[:]
}

// Lineage returns the creator and the parent of a token that the client creates for its current role; see internalv1.TokenDef.
func (id Identity) Lineage() (creator, parent uint64) {
	if id.acts {
		return id.login, id.token
	}
	return id.Role, id.token
}

// TokenExpiry returns when a token of a role expires, in microseconds since 1970 (0: never), and whether the credentials that created it still exist.
func (p *Policy) TokenExpiry(role, token uint64) (us int64, valid bool) {
	for token != 0 { // a parent is older than its child, so the chain ends
		tokens := p.byID[role].GetTokens()
		i := slices.IndexFunc(tokens, func(t *internalv1.TokenDef) bool { return t.Id == token })
		if i < 0 {
			return us, false
		}
		t := tokens[i]
		if us = earliest(us, t.ValidUntilUs); t.Creator == 0 {
			break
		}
		creator := p.byID[t.Creator]
		if !creator.GetLogin() || !creator.Superuser && !p.holds[t.Creator][role] {
			return us, false
		}
		us, role, token = earliest(us, creator.ValidUntilUs), t.Creator, t.Parent
	}
	return us, true
}

func (p *Policy) tokenValid(role, token uint64) bool {
	us, valid := p.TokenExpiry(role, token)
	return valid && !p.past(us)
}

// earliest returns the earlier of two times, where 0 means never.
func earliest(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
