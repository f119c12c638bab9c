package sso

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
)

// Algorithms are the accepted signatures. The library verifies each only with a key of its own type.
var Algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA, jose.HS256, jose.HS384, jose.HS512,
}

// latestExpiry keeps an expiry in microseconds from overflowing. It is the year 9999, in seconds.
const latestExpiry = 253402300799

// Verifier verifies tokens on one node. It implements access.JWTVerifier.
type Verifier struct {
	Applied *catalogcache.Applied

	mu        sync.Mutex
	policy    *access.Policy
	providers []*provider // those of policy
}

// all returns the providers of the current catalog.
func (v *Verifier) all() []*provider {
	v.mu.Lock()
	defer v.mu.Unlock()
	if policy, old := v.Applied.Policy(), v.providers; policy != v.policy {
		v.policy, v.providers = policy, nil
		for _, def := range policy.Providers() {
			if i := slices.IndexFunc(old, func(p *provider) bool { return proto.Equal(p.def, def) }); i >= 0 {
				v.providers = append(v.providers, old[i])
			} else {
				v.providers = append(v.providers, newProvider(v.Applied, def))
			}
		}
	}
	return v.providers
}

// find returns the first provider that matches, or nil.
func (v *Verifier) find(matches func(*internalv1.IdentityProvider) bool) *provider {
	for _, p := range v.all() {
		if matches(p.def) {
			return p
		}
	}
	return nil
}

// Run keeps the keys that are in use current until ctx ends, so that no valid token waits for a provider.
func (v *Verifier) Run(ctx context.Context) error {
	const checkEvery = keysLife / 4
	for retry.Pause(ctx, checkEvery) == nil {
		var reading sync.WaitGroup
		for _, p := range v.all() {
			if !p.loaded.Load().tried.IsZero() {
				reading.Go(func() { p.refresh(ctx, ctx, time.Now().Add(checkEvery-keysLife)) })
			}
		}
		reading.Wait()
	}
	return nil
}

func refuse(format string, args ...any) error {
	return fault.New(fault.Unauthenticated, format, args...).WithReason("WRONG_TOKEN")
}

// errUnreachable omits the cause, because the client is not authenticated.
var errUnreachable = fault.New(fault.Unavailable, "the keys of the identity provider cannot be read; a superuser can see why with SHOW IDENTITY PROVIDERS")

// Verify implements access.JWTVerifier.
func (v *Verifier) Verify(ctx context.Context, text string) (*access.User, uint64, error) {
	if len(text) > access.MaxJWTBytes {
		return nil, 0, refuse("the token has %d bytes, but the limit is %d", len(text), access.MaxJWTBytes)
	}
	token, err := jwt.ParseSigned(text, Algorithms)
	var claims jwt.Claims
	if err != nil {
		return nil, 0, refuse("the token is malformed or unsigned, or has an unsupported algorithm")
	}
	if token.UnsafeClaimsWithoutVerification(&claims) != nil {
		return nil, 0, malformedClaims(token)
	}
	// Unverified claims can only choose among the providers, or get the token refused.
	p := v.find(func(def *internalv1.IdentityProvider) bool { return accepts(def, claims.Issuer, claims.Audience) })
	switch now := v.Applied.Policy().Time(); {
	case p == nil:
		return nil, 0, refuse("no identity provider has the token's issuer %.100q and audience %.100q", claims.Issuer, strings.Join(claims.Audience, " "))
	case claims.Expiry == nil || *claims.Expiry > latestExpiry:
		return nil, 0, refuse("the token needs the claim exp, in seconds since 1970")
	case int64(*claims.Expiry) <= now.Unix():
		return nil, 0, refuse("the token has expired")
	case claims.Validate(jwt.Expected{Time: now}) != nil: // it tolerates a minute between the clocks
		return nil, 0, refuse("the token is not valid yet; check the clocks")
	}
	user := &access.User{Provider: p.def.Id, Expires: claims.Expiry.Time().UnixMicro()}
	if user.Claims, err = p.verify(ctx, token); err != nil {
		return nil, 0, err
	}
	role, err := p.identify(user)
	return user, role, err
}

// verify checks a token's signature, and returns its claims. It reads the keys again if none fits, because the issuer may have rotated them.
func (p *provider) verify(ctx context.Context, token *jwt.JSONWebToken) (claims json.RawMessage, err error) {
	began, header := time.Now(), token.Headers[0]
	fits := func(k jose.JSONWebKey) bool {
		return (k.KeyID == "" || header.KeyID == "" || k.KeyID == header.KeyID) && cmp.Or(k.Algorithm, header.Algorithm) == header.Algorithm && token.Claims(k.Key, &claims) == nil
	}
	if slices.ContainsFunc(p.current(ctx).keys, fits) {
		return claims, nil
	}
	switch set := p.since(ctx, began); {
	case slices.ContainsFunc(set.keys, fits):
		return claims, nil
	case set.err != nil && !errors.Is(set.err, errNoKey):
		return nil, errUnreachable
	}
	return nil, refuse("no key of the identity provider matches the token's signature")
}

// identify sets a user's name and mapping from its claims, and returns its role.
func (p *provider) identify(user *access.User) (role uint64, err error) {
	userClaim, roleClaim := cmp.Or(p.def.Options["user_claim"], "sub"), cmp.Or(p.def.Options["role_claim"], "groups")
	if !utf8.Valid(user.Claims) || bytes.Contains(user.Claims, []byte(`\u0000`)) {
		return 0, refuse("the token's claims are not valid text")
	}
	user.Name = cmp.Or(strings.Join(values(user.Claim(userClaim)), " "), strings.Join(values(user.Claim("sub")), " "))
	given := roleValues(user.Claim(roleClaim))
	if (roleClaim == "scope" || roleClaim == "scp") && len(given) == 1 {
		given = strings.Fields(given[0])
	}
	for _, m := range p.def.Mappings {
		if m.Value == "" || slices.Contains(given, m.Value) {
			user.Mapping = m.Value
			return m.Role, nil
		}
		if len(given) == 0 && leftOut(user, roleClaim) { // this mapping may apply, so a later one must not
			return 0, refuse("identity provider %q has left the claim %q out of the token of user %.100q, who may have too many groups; "+
				"configure the provider to send only the groups of this application", p.def.Name, roleClaim, user.Name)
		}
	}
	return 0, refuse("identity provider %q maps no value of the claim %q of user %.100q to a role", p.def.Name, roleClaim, user.Name)
}
