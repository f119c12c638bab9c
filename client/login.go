package client

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
)

// login is how a client connects and says who it is.
type login struct {
	tls       func() (*tls.Config, error) // nil: plaintext. Asked for each connection, as certificates are renewed
	header    func() (string, error)      // the authorization that goes with each call; nil: none
	plaintext bool                        // the header may go to other machines in plaintext
}

// WithCertificates has the client use TLS with the certificates in a folder, as millrace certs makes them: ca.crt, by which it knows the
// nodes, and a pair of its own, such as admin.crt and admin.key, if there is one; then it logs in with that unless it has another login.
// Files that change count for the next connection.
func WithCertificates(dir string) Option { return WithCertificatesOf(dir, "") }

// WithCertificatesOf is WithCertificates for a folder with the pairs of several roles: role.crt and role.key are used.
func WithCertificatesOf(dir, role string) Option {
	return func(o *options) { o.login.tls = func() (*tls.Config, error) { return certs.Client(dir, role) } }
}

// WithTLS has the client use TLS as config says. Its ServerName, where it is empty, is the host of each node's address; a cluster whose nodes have
// certificates of millrace certs is known by the name node.millrace at any address.
func WithTLS(config *tls.Config) Option {
	return func(o *options) { o.login.tls = func() (*tls.Config, error) { return config, nil } }
}

// WithLogin has the client log in with a role's name and password. They are sent with each call, so without TLS only to nodes on this machine; see
// WithPlaintextLogin. A cluster that is open takes no notice of them.
func WithLogin(name, password string) Option {
	header := basic(name, password)
	return func(o *options) { o.login.header = func() (string, error) { return header, nil } }
}

// WithPasswordFile is WithLogin with the password in a file, up to the end of its first line. A file that changes counts within seconds.
func WithPasswordFile(name, path string) Option {
	f := &secretFile{path: path}
	return func(o *options) {
		o.login.header = func() (string, error) {
			password, err := f.read()
			return basic(name, password), err
		}
	}
}

func basic(name, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(name+":"+password))
}

// WithToken is WithLogin with a token, which CREATE TOKEN has made.
func WithToken(token string) Option {
	return func(o *options) { o.login.header = func() (string, error) { return "Bearer " + token, nil } }
}

// WithTokenFunc is WithToken for a token that expires, such as a JSON Web Token. The client calls token concurrently, before each request.
func WithTokenFunc(token func() (string, error)) Option {
	return func(o *options) {
		o.login.header = func() (string, error) {
			text, err := token()
			return "Bearer " + text, err
		}
	}
}

// WithTokenFile is WithToken with the token in a file, up to the end of its first line. A file that changes counts within seconds.
func WithTokenFile(path string) Option {
	f := &secretFile{path: path}
	return func(o *options) {
		o.login.header = func() (string, error) {
			token, err := f.read()
			return "Bearer " + token, err
		}
	}
}

// secretFile is a file that others may renew.
type secretFile struct {
	path string
	mu   sync.Mutex
	at   time.Time
	text string
}

// secretAge is for how long what a file had is good.
const secretAge = 5 * time.Second

func (f *secretFile) read() (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.text != "" && time.Since(f.at) < secretAge {
		return f.text, nil
	}
	text, err := os.ReadFile(f.path)
	line, _, _ := strings.Cut(string(text), "\n")
	line = strings.TrimSuffix(line, "\r")
	switch {
	case err != nil:
		return "", fault.New(fault.Unauthenticated, "cannot authenticate: %v", err).WithReason(reasonFile)
	case line == "":
		return "", fault.New(fault.Unauthenticated, "cannot authenticate: %s is empty", f.path).WithReason(reasonFile)
	}
	f.text, f.at = line, time.Now()
	return line, nil
}

// WithPlaintextLogin lets passwords and tokens go to other machines without TLS, where whoever is on the way can read them.
func WithPlaintextLogin() Option { return func(o *options) { o.login.plaintext = true } }

// WithoutDiscovery has the client stay with the addresses that it was given, as behind a load balancer or a forwarded port. Nodes pass on what is for
// others.
func WithoutDiscovery() Option { return func(o *options) { o.stay = true } }

// dialOptions are those of the connection to one node. refused is told why a handshake can't succeed.
func (l *login) dialOptions(refused func(*fault.Error)) []grpc.DialOption {
	out := []grpc.DialOption{grpc.WithTransportCredentials(&handshake{insecure.NewCredentials(), l, refused})}
	if l.header != nil {
		out = append(out, grpc.WithPerRPCCredentials(header(l.header)))
	}
	return out
}

// header is an authorization that goes with each call. That it goes where it may is seen to by handshake.
type header func() (string, error)

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (h header) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	text, err := h()
	return map[string]string{"authorization": text}, err
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (header) RequireTransportSecurity() bool { return false }

// handshake makes connections as the login wants them, each with the newest certificates.
type handshake struct {
	credentials.TransportCredentials // for plaintext
	l                                *login
	refused                          func(*fault.Error)
}

// ClientHandshake implements credentials.TransportCredentials.
func (h *handshake) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	h.refused(nil)
	if h.l.tls == nil {
		if h.l.header != nil && !h.l.plaintext && !sameMachine(conn) {
			err := fault.New(fault.Invalid, "nothing was sent to %s, because a password or token would be sent without encryption; use TLS with the cluster's certificates",
				conn.RemoteAddr()).WithReason(reasonPlaintext)
			h.refused(err)
			return nil, nil, withoutStatus(err)
		}
		return h.TransportCredentials.ClientHandshake(ctx, authority, conn)
	}
	config, err := h.l.tls()
	if err != nil {
		h.refused(fault.Wrap(fault.Invalid, err, "certificates").WithReason(reasonCertificate))
		return nil, nil, withoutStatus(err)
	}
	if config.ServerName != "" {
		authority = config.ServerName
	}
	out, info, err := credentials.NewTLS(config).ClientHandshake(ctx, authority, conn)
	h.refused(explainTLS(conn.RemoteAddr().String(), err))
	return out, info, err
}

// withoutStatus strips the gRPC status from the error of a handshake. gRPC allows only some codes there, and buries any other under an internal error.
func withoutStatus(err error) error { return errors.New(err.Error()) }

// Reasons why no connection can be made to a node. Others may have other certificates.
const (
	reasonPlaintext   = "PLAINTEXT_LOGIN"
	reasonNoTLS       = "NO_TLS"
	reasonUntrusted   = "UNTRUSTED_NODE"
	reasonCertificate = "WRONG_CERTIFICATE"
	reasonFile        = "NO_LOGIN_FILE"
)

// unwelcome tells whether an error is about who the client is, or who the node: it comes again with each try, at least at this node.
func unwelcome(err error) bool {
	switch Reason(err) {
	case reasonPlaintext, reasonNoTLS, reasonUntrusted, reasonCertificate:
		return true
	}
	kind := fault.KindOf(err)
	return kind == fault.Unauthenticated || kind == fault.Denied
}

// sameMachine tells whether a connection stays on this machine.
func sameMachine(conn net.Conn) bool {
	to, ok := conn.RemoteAddr().(*net.TCPAddr)
	if !ok {
		return conn.RemoteAddr().Network() == "unix"
	}
	from, ok := conn.LocalAddr().(*net.TCPAddr)
	return to.IP.IsLoopback() || ok && to.IP.Equal(from.IP)
}

// explainTLS says what a failed handshake means; nil where it may be the network's fault.
func explainTLS(addr string, err error) *fault.Error {
	if err == nil {
		return nil
	}
	text := err.Error()
	switch {
	case strings.Contains(text, "first record does not look like a TLS handshake"):
		return fault.New(fault.Invalid, "%s does not use TLS; connect without certificates, or start the node with them", addr).WithReason(reasonNoTLS)
	case strings.Contains(text, "unknown authority"):
		return fault.New(fault.Invalid, "the certificate of %s is not signed by the CA in this client's ca.crt; copy ca.crt from the nodes", addr).WithReason(reasonUntrusted)
	case strings.Contains(text, "x509: "):
		return fault.Wrap(fault.Invalid, err, "the certificate of %s is not trusted", addr).WithReason(reasonUntrusted)
	case strings.Contains(text, "remote error: tls: "):
		return fault.Wrap(fault.Invalid, err, "%s rejected this client's certificate", addr).WithReason(reasonCertificate)
	}
	return nil
}

// Clone implements credentials.TransportCredentials.
func (h *handshake) Clone() credentials.TransportCredentials {
	out := *h
	return &out
}
