package kafka

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

var oauthOptions = []connect.Option{
	{Name: "token_url", Aliases: names("sasl.oauthbearer.token.endpoint.url"), Help: "the OAuth token endpoint: token_url = 'https://login.example.com/token'"},
	{Name: "client_id", Aliases: names("sasl.oauthbearer.client.id"), Help: "the OAuth client's ID"},
	{Name: "client_secret", Aliases: names("sasl.oauthbearer.client.secret"), Secret: true, Help: "the OAuth client's secret"},
	{Name: "scope", Aliases: names("sasl.oauthbearer.scope"), Help: "the OAuth scopes to request, separated by spaces"},
	{Name: "token_ca", Help: "the certificate (PEM) of the token endpoint's CA, if the system does not trust it"},
	{Name: "token", Secret: true, Help: "a fixed OAuth access token, instead of token_url"},
	{Name: "extensions", Aliases: names("sasl.oauthbearer.extensions"), Kind: connect.List, Help: "SASL extensions: extensions = 'logicalCluster=lkc-1, identityPoolId=pool-1'"},
}

// usesOAuth reports whether the options select OAUTHBEARER, which a token or a token endpoint implies.
func usesOAuth(o connect.Options) bool {
	return o.Text("mechanism") == "oauthbearer" || o.Has("token_url") || o.Has("token")
}

func oauthMechanism(o connect.Options) (sasl.Mechanism, error) {
	extensions := map[string]string{}
	for _, pair := range o.List("extensions") {
		name, value, ok := strings.Cut(pair, "=")
		if !ok || name == "" || name == "auth" {
			return nil, &connect.OptionError{Option: "extensions", Message: "option extensions: \"" + pair + "\" is not a SASL extension", Hint: "write name=value"}
		}
		extensions[name] = value
	}
	switch {
	case o.Has("user"):
		return nil, &connect.OptionError{Option: "user", Message: "OAUTHBEARER does not use a user and password", Hint: "write client_id = '...', client_secret = SECRET name"}
	case o.Has("token") == o.Has("token_url"):
		return nil, &connect.OptionError{Option: "token_url", Message: "OAUTHBEARER needs either token_url or token", Hint: "write token_url = 'https://...', client_id = '...', client_secret = SECRET name"}
	case o.Has("token"):
		return oauth.Auth{Token: strings.TrimSpace(o.Text("token")), Extensions: extensions}.AsMechanism(), nil
	}
	tokens, err := newTokenSource(o)
	if err != nil {
		return nil, err
	}
	return oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
		token, err := tokens.get(ctx)
		return oauth.Auth{Token: token, Extensions: extensions}, err
	}), nil
}

// tokenSource obtains access tokens with the client credentials grant (RFC 6749, section 4.4).
type tokenSource struct {
	config *clientcredentials.Config
	client *http.Client
	host   string

	mu      sync.Mutex
	token   string
	refresh time.Time
}

func newTokenSource(o connect.Options) (*tokenSource, error) {
	u, err := url.Parse(o.Text("token_url"))
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil {
		return nil, &connect.OptionError{Option: "token_url", Message: "option token_url is not an HTTP URL without a user", Hint: "write token_url = 'https://login.example.com/token'"}
	}
	if !o.Has("client_id") {
		return nil, &connect.OptionError{Option: "client_id", Message: "option token_url needs client_id", Hint: "write client_id = '...', client_secret = SECRET name"}
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	if ca := o.Text("token_ca"); ca != "" {
		roots := x509.NewCertPool()
		if !roots.AppendCertsFromPEM([]byte(ca)) {
			return nil, &connect.OptionError{Option: "token_ca", Message: "option token_ca contains no certificate", Hint: "it must start with -----BEGIN CERTIFICATE-----"}
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	}
	// A redirect would send the client's secret to another address.
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &tokenSource{
		config: &clientcredentials.Config{ClientID: o.Text("client_id"), ClientSecret: o.Text("client_secret"), TokenURL: u.String(), Scopes: strings.Fields(o.Text("scope"))},
		client: &http.Client{Transport: transport, Timeout: dialWithin, CheckRedirect: noRedirect}, host: u.Host,
	}, nil
}

// get returns a token that has at least half of its lifetime left, because the broker ends the session when the token expires. A token without a stated
// lifetime is used once.
func (s *tokenSource) get(ctx context.Context) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().Before(s.refresh) {
		return s.token, nil
	}
	token, err := s.config.Token(context.WithValue(ctx, oauth2.HTTPClient, s.client))
	if err != nil {
		return "", s.explain(err)
	}
	s.token, s.refresh = token.AccessToken, time.Now().Add(time.Until(token.Expiry)/2)
	return s.token, nil
}

// explain omits the body of a response, which may contain credentials.
func (s *tokenSource) explain(err error) error {
	var refused *oauth2.RetrieveError
	var untrusted *tls.CertificateVerificationError
	var network *url.Error
	switch {
	case errors.As(err, &refused):
		if status := refused.Response.StatusCode; status >= 500 || status == http.StatusTooManyRequests {
			return fault.New(fault.Unavailable, "the token endpoint at %s answered with HTTP status %d", s.host, status)
		}
		return fault.New(fault.Invalid, "the token endpoint at %s rejected client %q (HTTP status %d, error %.40q); check token_url, client_id, client_secret and scope",
			s.host, s.config.ClientID, refused.Response.StatusCode, refused.ErrorCode)
	case errors.As(err, &untrusted):
		return fault.Wrap(fault.Invalid, untrusted, "the certificate of the token endpoint at %s is not trusted; set token_ca to the certificate of its CA", s.host)
	case errors.As(err, &network):
		return connect.Outage(network.Err, "the token endpoint at %s is unreachable", s.host)
	}
	return fault.New(fault.Unavailable, "the token endpoint at %s returned no access token; check token_url", s.host)
}
