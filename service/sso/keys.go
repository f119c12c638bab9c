package sso

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"golang.org/x/oauth2"
	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/internal/secret"
	"github.com/millrace/millrace/proto/internalv1"
)

const (
	// keysLife is how long keys are used before they are read again, and so how long a withdrawn key stays valid.
	keysLife = time.Minute
	// staleKeysLife is how long they are used while they cannot be read.
	staleKeysLife = 24 * time.Hour
	// reloadPause is the least time between two readings, which any client can cause with a wrong signature.
	reloadPause       = time.Second
	requestTimeout    = 5 * time.Second
	maxResponseBytes  = 1 << 20
	minSharedKeyBytes = 32
)

// provider is one version of an identity provider, with its keys.
type provider struct {
	def     *internalv1.IdentityProvider
	catalog *catalogcache.Applied
	loading *semaphore.Weighted
	loaded  atomic.Pointer[keySet]
}

// keySet is the result of reading a provider's keys. After an error it has the previous ones.
type keySet struct {
	keys        []jose.JSONWebKey
	endpoint    oauth2.Endpoint
	read, tried time.Time
	err         error
}

func newProvider(catalog *catalogcache.Applied, def *internalv1.IdentityProvider) *provider {
	p := &provider{def: def, catalog: catalog, loading: semaphore.NewWeighted(1)}
	p.loaded.Store(&keySet{})
	return p
}

// Probe returns an error unless this node can read a provider's keys.
func Probe(ctx context.Context, catalog *catalogcache.Applied, def *internalv1.IdentityProvider) error {
	p := newProvider(catalog, def)
	_, err := p.secret("client_secret")
	return cmp.Or(err, p.current(ctx).err)
}

// current returns the known keys, which Verifier.Run renews, or else reads them.
func (p *provider) current(ctx context.Context) *keySet {
	if set := p.loaded.Load(); time.Since(set.tried) < keysLife || len(set.keys) > 0 && time.Since(set.read) < staleKeysLife {
		return set
	}
	return p.since(ctx, time.Now().Add(-keysLife))
}

// since returns the result of a reading that ended after a time.
func (p *provider) since(ctx context.Context, after time.Time) *keySet {
	return p.refresh(ctx, context.WithoutCancel(ctx), after) // other clients wait for the result
}

// refresh is since with separate contexts for waiting and for reading.
func (p *provider) refresh(waiting, reading context.Context, after time.Time) *keySet {
	if err := p.loading.Acquire(waiting, 1); err != nil {
		return &keySet{err: err}
	}
	defer p.loading.Release(1)
	old := p.loaded.Load()
	if old.tried.After(after) {
		return old
	}
	ctx, cancel := context.WithTimeout(reading, reloadPause+requestTimeout)
	defer cancel()
	_ = retry.Pause(ctx, max(0, reloadPause-time.Since(old.tried)))
	set := &keySet{read: time.Now()}
	if set.err = p.load(ctx, set); set.err != nil && !errors.Is(set.err, errNoKey) && time.Since(old.read) < staleKeysLife {
		set.keys, set.endpoint, set.read = old.keys, old.endpoint, old.read
	}
	set.tried = time.Now()
	p.loaded.Store(set)
	return set
}

func (p *provider) load(ctx context.Context, set *keySet) error {
	client, err := p.client()
	if err != nil {
		return err
	}
	text, err := p.secret("key")
	address := p.def.Options["jwks_url"]
	if err == nil && (text+address == "" || p.def.Options["client_id"] != "") {
		discovered, err := oidc.NewProvider(oidc.ClientContext(ctx, client), p.def.Options["issuer"])
		var metadata oidc.ProviderConfig
		if err != nil || discovered.Claims(&metadata) != nil {
			return fmt.Errorf("cannot read the OpenID configuration of %s: %.300v", p.def.Options["issuer"], err)
		}
		set.endpoint, address = discovered.Endpoint(), cmp.Or(address, metadata.JWKSURL)
	}
	if err == nil && text != "" {
		set.keys, err = parseKeys(text)
	} else if err == nil {
		set.keys, err = fetchKeys(ctx, client, address)
	}
	return err
}

// secret returns the value of an option that names a secret, or "" without the option.
func (p *provider) secret(option string) (string, error) {
	name := p.def.Secrets[option]
	if name == "" {
		return "", nil
	}
	value, err := secret.Named(p.catalog.State(), name)
	if err == nil && value == "" {
		err = fmt.Errorf("secret %q is empty", name)
	}
	return value, err
}

func (p *provider) client() (*http.Client, error) {
	ca, err := p.secret("ca")
	var roots *x509.CertPool
	if ca != "" {
		if roots = x509.NewCertPool(); !roots.AppendCertsFromPEM([]byte(ca)) {
			err = errors.New("the option ca has no certificate in PEM format")
		}
	}
	return NewClient(roots), err
}

// NewClient returns an HTTP client for identity providers. Without roots, it trusts those of the system.
func NewClient(roots *x509.CertPool) *http.Client {
	next := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}}
	return &http.Client{Timeout: requestTimeout, Transport: guardedTransport{next}}
}

// guardedTransport applies CheckURL and maxResponseBytes, also to redirects and to the requests of libraries.
type guardedTransport struct{ next http.RoundTripper }

func (t guardedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := CheckURL(r.URL.String()); err != nil {
		return nil, err
	}
	resp, err := t.next.RoundTrip(r)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponseBytes)
	}
	return resp, err
}

func fetchKeys(ctx context.Context, client *http.Client, address string) ([]jose.JSONWebKey, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	keys, err := parseKeySet(resp.Body, true)
	if err != nil && !errors.Is(err, errNoKey) || resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s returned no key set (status %d)", address, resp.StatusCode)
	}
	return keys, err
}

// errNoKey withdraws the previous keys, unlike a failure to read them.
var errNoKey = errors.New("the key set has no usable key")

// parseKeySet reads a JWK Set. It skips the keys of unknown types, as RFC 7517 recommends.
func parseKeySet(r io.Reader, published bool) (keys []jose.JSONWebKey, err error) {
	var set struct{ Keys []json.RawMessage }
	if json.NewDecoder(r).Decode(&set) != nil || set.Keys == nil {
		return nil, errors.New(`the key is not a JWK Set: {"keys": [...]}`)
	}
	reason := "it has none for signatures"
	for i, text := range set.Keys {
		var key jose.JSONWebKey
		switch err := key.UnmarshalJSON(normalizeKey(text)); {
		case err != nil:
			reason = fmt.Sprintf("key %d is invalid: %.200v", i+1, err)
		case published && !key.IsPublic(): // anyone could sign with it
			reason = fmt.Sprintf("key %d is a published secret", i+1)
		case key.Use != "enc":
			keys = append(keys, key)
		}
	}
	if keys == nil {
		return nil, fmt.Errorf("%w: %s", errNoKey, reason)
	}
	return keys, nil
}

var toBase64URL = strings.NewReplacer("=", "", "+", "-", "/", "_")

// normalizeKey accepts the padded and the standard base64 of some providers. It removes certificates, which the library checks but does not need.
func normalizeKey(text []byte) []byte {
	var members map[string]any
	_ = json.Unmarshal(text, &members) // the library reports the missing members
	for name, value := range members {
		if encoded, ok := value.(string); ok && slices.Contains([]string{"n", "e", "x", "y", "k"}, name) {
			members[name] = toBase64URL.Replace(encoded)
		} else if strings.HasPrefix(name, "x5") {
			delete(members, name)
		}
	}
	text, _ = json.Marshal(members) // it was decoded from JSON
	return text
}

// parseKeys reads a JWK Set, public keys and certificates in PEM format, or one shared key on each line.
func parseKeys(text string) (keys []jose.JSONWebKey, err error) {
	text = strings.TrimSpace(strings.TrimPrefix(text, "\ufeff"))
	switch {
	case strings.HasPrefix(text, "{"), strings.Contains(text, `"kty"`):
		return parseKeySet(strings.NewReader(text), false)
	case strings.Contains(text, "-----"):
		return parsePEM([]byte(text))
	case strings.HasPrefix(text, "ssh-"), strings.HasPrefix(text, "MII"), strings.HasPrefix(text, "MFkw"), strings.HasPrefix(text, "MCow"), !utf8.ValidString(text):
		return nil, errors.New("a public key must be in PEM format, with its BEGIN and END lines") // as a shared key, it would let anyone sign
	}
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); len(line) >= minSharedKeyBytes {
			keys = append(keys, jose.JSONWebKey{Key: []byte(line)})
		} else if line != "" {
			return nil, fmt.Errorf("a shared key needs at least %d characters", minSharedKeyBytes)
		}
	}
	return keys, nil
}

func parsePEM(text []byte) (keys []jose.JSONWebKey, err error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		key, err := x509.ParsePKIXPublicKey(block.Bytes)
		if certificate, other := x509.ParseCertificate(block.Bytes); other == nil {
			key = certificate.PublicKey
		} else if err != nil {
			return nil, fmt.Errorf("the key has a block of type %q; use a PUBLIC KEY or a CERTIFICATE", block.Type)
		}
		keys = append(keys, jose.JSONWebKey{Key: key})
	}
	if keys == nil {
		return nil, errors.New("the key is not valid PEM")
	}
	return keys, nil
}
