package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/network"
)

const (
	// plainMemory is how long an address that took no TLS is dialled in plaintext at once.
	plainMemory = 30 * time.Second
	// maxPlain bounds those that are remembered; a cluster's are fewer.
	maxPlain = 4096
)

// Dialer connects a node to its peers, with TLS as its mode says. All methods may be called at once.
type Dialer struct {
	net   network.Network
	store *Store
	mode  Mode
	log   *slog.Logger
	// silence is how long a connection may go without a confirmation for what it sent; 0: as the system has it.
	silence time.Duration

	fallbacks atomic.Uint64
	mu        sync.Mutex
	plain     map[string]time.Time // by address: until when it is taken for one without TLS
	told      map[string]bool      // addresses whose refusal of TLS is in the log
}

// NewDialer returns a dialer. A connection that gets no confirmation for the limit is given up.
func NewDialer(through network.Network, store *Store, mode Mode, limit time.Duration, log *slog.Logger) *Dialer {
	return &Dialer{net: through, store: store, mode: mode, silence: limit, log: log, plain: map[string]time.Time{}, told: map[string]bool{}}
}

// Fallbacks counts the connections that were made in plaintext because the other side took no TLS.
func (d *Dialer) Fallbacks() uint64 { return d.fallbacks.Load() }

// Dial connects to a peer's address for one of the protocols of this package. The result is a *tls.Conn, its handshake done and its peer known
// for a node, or a connection in plaintext. While the cluster moves to TLS, a peer that doesn't take it gets plaintext.
func (d *Dialer) Dial(ctx context.Context, addr, protocol string) (net.Conn, error) {
	if d.mode == Off {
		return d.tcp(ctx, addr)
	}
	if d.mode == Prefer && d.isPlain(addr) {
		return d.dialPlain(ctx, addr, protocol)
	}
	raw, err := d.tcp(ctx, addr)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, d.store.Peer(raw, protocol))
	if err = conn.HandshakeContext(ctx); err == nil {
		d.mu.Lock()
		delete(d.told, addr)
		d.mu.Unlock()
		return conn, nil
	}
	raw.Close()
	if d.mode == Require || ctx.Err() != nil {
		return nil, explain(err, addr)
	}
	d.fallBack(addr, err)
	return d.dialPlain(ctx, addr, protocol)
}

func (d *Dialer) tcp(ctx context.Context, addr string) (net.Conn, error) {
	c, err := d.net.Dial(ctx, addr, d.silence)
	return network.Direct(c), err
}

func (d *Dialer) isPlain(addr string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Now().Before(d.plain[addr])
}

func (d *Dialer) fallBack(addr string, why error) {
	d.mu.Lock()
	if len(d.plain) >= maxPlain {
		clear(d.plain)
		clear(d.told)
	}
	d.plain[addr] = time.Now().Add(plainMemory)
	told := d.told[addr]
	d.told[addr] = true
	d.mu.Unlock()
	if !told {
		d.log.Warn("a node does not accept TLS; using plaintext, which --tls require would not allow", "address", addr, "err", why)
	}
}

func (d *Dialer) forget(addr string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.plain, addr)
}

func (d *Dialer) dialPlain(ctx context.Context, addr, protocol string) (net.Conn, error) {
	conn, err := d.tcp(ctx, addr)
	if err != nil {
		return nil, err
	}
	d.fallbacks.Add(1)
	return &plainConn{Conn: conn, d: d, addr: addr, lasting: protocol == ProtocolGRPC}, nil
}

// plainConn has its address tried with TLS again when it ends in a way that may mean that the node there has come back and requires it:
// without an answer, or at all if it is of gRPC, whose connections last as long as a node and are told why they end.
type plainConn struct {
	net.Conn
	d       *Dialer
	addr    string
	lasting bool
	heard   atomic.Bool
}

func (c *plainConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.heard.Store(true)
	}
	return n, err
}

func (c *plainConn) Close() error {
	if c.lasting || !c.heard.Load() {
		c.d.forget(c.addr)
	}
	return c.Conn.Close()
}

// explain is the error of a handshake in words for whoever runs the nodes.
func explain(err error, addr string) error {
	var record tls.RecordHeaderError
	switch {
	case errors.As(err, &record):
		return fault.New(fault.Unavailable, "%s does not use TLS; it has no certificates (--certs), or it is not a Millrace node", addr)
	case isCertificateError(err):
		return fault.Wrap(fault.Unavailable, err, "the certificate of %s is not a node certificate of this cluster", addr)
	}
	return fault.Wrap(fault.Unavailable, err, "TLS with %s", addr)
}

func isCertificateError(err error) bool {
	var bad *tls.CertificateVerificationError
	return errors.As(err, &bad)
}
