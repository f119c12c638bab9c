package connect

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Silence is how long the system of another server may confirm nothing before a connection to it is given up, for clients that don't look after theirs
// themselves. It is more than a disk stalls, while which a server takes nothing either.
const Silence = time.Minute

// Scheme is one of the schemes that the URL of a server may have.
type Scheme struct {
	Name string // "amqps"
	Port string // without one in the URL
	TLS  bool
}

// ServerOptions are those of a connection to a server that is named by a URL: url, user, password, and what TLS needs.
func ServerOptions(example string) []Option {
	return append([]Option{
		{Name: "url", Aliases: []string{"uri"}, Required: true, Help: "write url = '" + example + "'"},
		{Name: "user", Aliases: []string{"username"}, Help: "the name to log in with"},
		{Name: "password", Secret: true, Help: "the password of the user"},
	}, TLSOptionsIf(func(o Options) bool { return o.Bool("tls") || encryptedScheme.MatchString(o.Text("url")) })...)
}

var encryptedScheme = regexp.MustCompile(`(?i)(https|amqps|mqtts|rediss|ssl|tls)://`)

// TLSOptionsIf returns TLSOptions for a connector that ignores certificates unless encrypted returns true.
func TLSOptionsIf(encrypted func(Options) bool) []Option {
	options := slices.Clone(TLSOptions)
	for _, name := range []string{"ca", "certificate"} {
		OptionNamed(options, name).Unused = func(o Options) string {
			if encrypted(o) {
				return ""
			}
			return "the connection is not encrypted; write tls = true"
		}
	}
	return options
}

// TLSOptions are those of an encrypted connection.
var TLSOptions = []Option{
	{Name: "tls", Kind: Bool, Help: "whether the connection is encrypted, if the url does not specify it"},
	{Name: "ca", Aliases: []string{"ca_certificate"}, Help: "the CA certificate (PEM) that signed the server's certificate, if the system does not trust it"},
	{Name: "certificate", Aliases: []string{"client_certificate"}, Help: "the certificate (PEM) to log in with"},
	{Name: "certificate_key", Aliases: []string{"client_key"}, Secret: true, Help: "the private key (PEM) of the certificate"},
}

// Server is where a connection goes.
type Server struct {
	URL            *url.URL // with a port, without a user
	User, Password string
	TLS            *tls.Config // nil: it isn't encrypted
}

// ParseServer reads the ServerOptions. The first scheme stands for a URL without one. The error is an *OptionError.
func ParseServer(o Options, schemes ...Scheme) (*Server, error) {
	return parseAddress(o, o.Text("url"), schemes)
}

// Dial opens a TCP connection to an address of the server, with TLS if the server uses it.
func (s *Server) Dial(ctx context.Context, address string) (net.Conn, error) {
	if s.TLS != nil {
		return (&tls.Dialer{Config: s.TLS}).DialContext(ctx, "tcp", address)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", address)
}

// CertificateLogin reports whether the client certificate is the only proof of identity, as in the SASL mechanism EXTERNAL.
func (s *Server) CertificateLogin() bool {
	return s.TLS != nil && len(s.TLS.Certificates) > 0 && s.Password == ""
}

func parseAddress(o Options, text string, schemes []Scheme) (*Server, error) {
	if !strings.Contains(text, "://") {
		text = schemes[0].Name + "://" + text
	}
	u, err := url.Parse(text)
	if err != nil { // its text may have a password in it
		return nil, &OptionError{Option: "url", Message: "the url is invalid", Hint: o.help("url")}
	}
	i := slices.IndexFunc(schemes, func(s Scheme) bool { return s.Name == strings.ToLower(u.Scheme) })
	if i < 0 || u.Hostname() == "" || strings.Contains(u.Host, ",") {
		return nil, &OptionError{Option: "url", Message: fmt.Sprintf("%q is not a valid url for this connector", u.Redacted()), Hint: o.help("url")}
	}
	s := &Server{URL: u, User: o.Text("user"), Password: o.Text("password")}
	if u.User != nil {
		if s.User == "" {
			s.User = u.User.Username()
		}
		if word, ok := u.User.Password(); ok && s.Password == "" {
			s.Password = word
		}
		u.User = nil
	}
	if u.Port() == "" {
		u.Host = net.JoinHostPort(u.Hostname(), schemes[i].Port)
	}
	if schemes[i].TLS || o.Bool("tls") {
		s.TLS, err = TLSConfig(o, u.Hostname())
	}
	return s, err
}

// TLSConfig reads the TLSOptions for a connection to a host. The error is an *OptionError.
func TLSConfig(o Options, host string) (*tls.Config, error) {
	c := &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12}
	if ca := o.Text("ca"); ca != "" {
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM([]byte(ca)) {
			return nil, &OptionError{Option: "ca", Message: "option ca contains no certificate", Hint: "it must begin with -----BEGIN CERTIFICATE-----; to read a file, use CREATE SECRET ca FROM FILE '...' and ca = SECRET ca"}
		}
	}
	cert, key := o.Text("certificate"), o.Text("certificate_key")
	switch {
	case cert == "" && key == "":
		return c, nil
	case cert == "" || key == "":
		return nil, &OptionError{Option: "certificate", Message: "the options certificate and certificate_key must be set together"}
	}
	pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
	if err != nil {
		return nil, &OptionError{Option: "certificate", Message: "the certificate and its key cannot be read: " + err.Error()}
	}
	c.Certificates = []tls.Certificate{pair}
	return c, nil
}
