package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/retry"
)

// Networks that a port may have.
const (
	udp        = "udp"
	tcp        = "tcp"
	tlsOverTCP = "tls"
)

// Port is where an input takes what others send.
type Port struct {
	Listen      string // NETWORK://HOST:PORT
	Certs       string // folder with the certificate that senders are shown over TLS; empty: the agent's
	ClientCerts bool   `toml:"client_certs"` // senders over TLS have to show a certificate of an authority in that folder
}

// validate fills in the folder of certificates, and tells what is wrong.
func (p *Port) validate(folder string, networks ...string) error {
	network, addr, ok := strings.Cut(p.Listen, "://")
	if _, port, err := net.SplitHostPort(addr); !ok || !slices.Contains(networks, network) || err != nil || port == "" {
		return fmt.Errorf("listen %q: use %s://HOST:PORT", p.Listen, strings.Join(networks, "://HOST:PORT or "))
	}
	if network != tlsOverTCP {
		if p.ClientCerts {
			return errors.New("client_certs: client certificates require tls://")
		}
		return nil
	}
	if p.Certs = orElse(p.Certs, folder); p.Certs == "" {
		return errors.New("certs: specify the directory of the server certificate; create one with millrace certs DIR --server")
	}
	return nil
}

// split returns the network and the address. The port has passed validate.
func (p *Port) split() (network, addr string) {
	network, addr, _ = strings.Cut(p.Listen, "://")
	return network, addr
}

// secrets opens the folder of certificates; nil: the port has no TLS.
func (p *Port) secrets() (*certs.Store, error) {
	if network, _ := p.split(); network != tlsOverTCP {
		return nil, nil
	}
	return certs.OpenServer(p.Certs)
}

// greeting returns what TLS wants of new connections; nil without certificates.
func (p *Port) greeting(store *certs.Store) *tls.Config {
	c := store.Server()
	if c == nil || !p.ClientCerts {
		return c
	}
	each := c.GetConfigForClient
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		one, err := each(hello)
		if err == nil {
			one.ClientAuth = tls.RequireAndVerifyClientCert
		}
		return one, err
	}
	return c
}

// serveConns serves the connections to a port until ctx ends.
func (p *Port) serveConns(ctx context.Context, log *slog.Logger, serve func(context.Context, net.Conn)) error {
	store, err := p.secrets()
	if err != nil {
		return err
	}
	_, addr := p.split()
	var l net.ListenConfig
	listener, err := l.Listen(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { listener.Close() })()
	var conns sync.WaitGroup
	defer conns.Wait()
	if store != nil {
		conns.Go(func() { follow(ctx, store, log) })
	}
	secret := p.greeting(store)
	room := make(chan struct{}, maxConns)
	for ctx.Err() == nil {
		conn, err := listener.Accept()
		if err != nil {
			_ = retry.Pause(ctx, firstPause) // too many open files pass
			continue
		}
		select {
		case room <- struct{}{}:
		default:
			conn.Close()
			continue
		}
		conns.Go(func() {
			defer func() { <-room }()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			defer conn.Close()
			greeted, err := greet(conn, secret)
			if err != nil && ctx.Err() == nil {
				log.Warn("rejected a connection", "to", p.Listen, "from", conn.RemoteAddr().String(), "error", err)
			}
			if err == nil {
				serve(ctx, greeted)
			}
		})
	}
	return nil
}

// greet does the handshake of TLS on a new connection; without a configuration there is none.
func greet(conn net.Conn, c *tls.Config) (net.Conn, error) {
	if c == nil {
		return conn, nil
	}
	if err := conn.SetDeadline(time.Now().Add(greetTime)); err != nil {
		return nil, err
	}
	secure := tls.Server(conn, c)
	var plain tls.RecordHeaderError
	switch err := secure.Handshake(); {
	case errors.As(err, &plain):
		return nil, errors.New("the sender does not use TLS; enable TLS on the sender, or listen on tcp://")
	case err != nil:
		return nil, err
	}
	return secure, conn.SetDeadline(time.Time{})
}

// checkPlain tells whether a sender speaks TLS to a port that doesn't. It waits for the first byte.
func checkPlain(r interface{ Peek(int) ([]byte, error) }) error {
	if first, err := r.Peek(1); err == nil && first[0] == certs.RecordHeader {
		return errors.New("the sender uses TLS; listen on tls://, or disable TLS on the sender")
	}
	return nil // what else is wrong is told when it is read
}

// toldEvery is how often a certificate that expires soon is told.
const toldEvery = 24 * time.Hour

// follow takes new certificates when they come, and tells of old ones in time, until ctx ends.
func follow(ctx context.Context, store *certs.Store, log *slog.Logger) {
	var reading sync.WaitGroup
	defer reading.Wait()
	reading.Go(func() { _ = store.Run(ctx, log) }) // it ends with ctx alone
	for ctx.Err() == nil {
		if file, at := store.Expiring(time.Now()); file != "" {
			log.Warn("a certificate expires soon; senders will then reject it", "folder", store.Dir(), "file", file, "expires", at)
		}
		_ = retry.Pause(ctx, toldEvery)
	}
}
