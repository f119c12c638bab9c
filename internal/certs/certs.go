// Package certs is a node's identity and its trust: a folder with the certificates of the cluster's authority, the node's own pair and the
// key of gossip. A Store reads it, follows its changes without a restart, and gives TLS configurations for all ports. Who a certificate
// belongs to is decided here alone: a node's has the name NodeName, any other is a client's, named after its role.
package certs

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/fault"
)

// NodeName is the alternative name that all nodes' certificates have, and no client's. Nodes know each other by it, not by their
// addresses, which may change.
const NodeName = "node.millrace"

// Protocols that share a port, told apart within TLS (ALPN).
const (
	ProtocolGRPC       = "h2"
	ProtocolRaft       = "millrace-raft"
	ProtocolGossip     = "millrace-gossip"
	ProtocolPostgreSQL = "postgresql"
	ProtocolHTTP       = "http/1.1"
)

// RecordHeader is the first byte of a connection that begins with TLS. No protocol of a node's ports begins with it.
const RecordHeader = 0x16

// Mode says which connections a node's ports take.
type Mode uint8

const (
	Off     Mode = iota // plaintext only: there are no certificates
	Prefer              // both; nodes dial TLS first. For the time in which a live cluster moves to TLS
	Require             // TLS only
)

var modes = [...]string{Off: "off", Prefer: "prefer", Require: "require"}

func (m Mode) String() string { return modes[m] }

// Set implements pflag.Value. Off isn't chosen: it is the mode without certificates.
func (m *Mode) Set(text string) error {
	i := slices.Index(modes[1:], text)
	if i < 0 {
		return fault.New(fault.Invalid, "use prefer or require")
	}
	*m = Mode(i + 1)
	return nil
}

// Type implements pflag.Value.
func (m *Mode) Type() string { return "mode" }

// Store is the folder as it was last read in a usable state. A nil Store is that of a node without certificates. All methods may be
// called at once.
type Store struct {
	dir     string
	guest   bool // see OpenServer
	current atomic.Pointer[material]
	health  health

	reading sync.Mutex        // one reload at a time
	files   map[string]string // contents at the last look

	live connections
}

// Open reads a folder. Invalid: it can't be used; the error says which file, why, and what helps.
func Open(dir string) (*Store, error) { return open(&Store{dir: dir}) }

// OpenServer reads the folder of a program that isn't a node and takes connections, such as an agent: it has a certificate for that alone, server.crt, or lies
// beside a node and shows that one's. Invalid: as with Open.
func OpenServer(dir string) (*Store, error) { return open(&Store{dir: dir, guest: true}) }

func open(s *Store) (*Store, error) {
	if err := checkKeys(s.dir); err != nil {
		return nil, err
	}
	if _, err := s.Reload(); err != nil {
		return nil, err
	}
	return s, nil
}

// Dir is the folder.
func (s *Store) Dir() string { return s.dir }

// Server returns the configuration for a port of a node; nil without certificates. Certificates of clients are asked for and checked, not
// required. protocols are those of the port, for ALPN; they must be given here, as those that are set in the result later don't count.
// Each handshake uses the newest certificates. Its connection is closed once the client's certificate is revoked: the net.Conn given to
// tls.Server, which must hold no reference to the *tls.Conn.
func (s *Store) Server(protocols ...string) *tls.Config {
	if s == nil {
		return nil
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: protocols, SessionTicketsDisabled: true,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			m := s.current.Load()
			pair := m.public
			if hello.ServerName == NodeName {
				pair = m.node
			}
			c := &tls.Config{
				MinVersion: tls.VersionTLS12, NextProtos: protocols,
				// A ticket would stand for a certificate that was checked against an older authority.
				SessionTicketsDisabled: true,
				Certificates:           []tls.Certificate{pair}, ClientAuth: tls.VerifyClientCertIfGiven, ClientCAs: m.roots,
			}
			s.watch(c, hello.Conn)
			return c, nil
		},
	}
}

// Peer returns the configuration with which a node dials another over conn; nil without certificates. It is for this connection alone:
// the next one asks again, and gets the newest certificates.
func (s *Store) Peer(conn net.Conn, protocols ...string) *tls.Config {
	if s == nil {
		return nil
	}
	m := s.current.Load()
	c := &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: protocols, ServerName: NodeName, RootCAs: m.roots, Certificates: []tls.Certificate{m.node},
	}
	s.watch(c, conn)
	return c
}

// IsNode tells whether the other side of a connection has shown a node's certificate.
func (s *Store) IsNode(state tls.ConnectionState) bool {
	leaf := verified(state)
	return s != nil && leaf != nil && isNode(leaf)
}

// Role returns the role that a client has shown a certificate for: its common name. Empty: it has shown none, or a node's.
func (s *Store) Role(state tls.ConnectionState) string {
	leaf := verified(state)
	if s == nil || leaf == nil || isNode(leaf) {
		return ""
	}
	return leaf.Subject.CommonName
}

// verified returns the certificate of the other side, which the handshake has checked.
func verified(state tls.ConnectionState) *x509.Certificate {
	if !state.HandshakeComplete || len(state.VerifiedChains) == 0 {
		return nil
	}
	return state.VerifiedChains[0][0]
}

func isNode(c *x509.Certificate) bool { return slices.Contains(c.DNSNames, NodeName) }
