package certs

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/network"
)

// newFolder makes a folder of certificates for a host.
func newFolder(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "certs")
	mustMake(t, dir, Request{Hosts: []string{"db1"}})
	return dir
}

func mustMake(t *testing.T, dir string, r Request) []string {
	t.Helper()
	written, err := Make(dir, r)
	if err != nil {
		t.Fatal(err)
	}
	return written
}

func mustOpen(t *testing.T, dir string) *Store {
	t.Helper()
	s, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func read(t *testing.T, path ...string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func write(t *testing.T, text []byte, path ...string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(path...), text, 0o600); err != nil {
		t.Fatal(err)
	}
}

// handshake connects a client to a server; the server's end and its error come second.
func handshake(t *testing.T, client func(net.Conn) *tls.Config, server *tls.Config) (c, s *tls.Conn, cerr, serr error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	raw, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	there, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	deadline := time.Now().Add(30 * time.Second)
	if err := errors.Join(raw.SetDeadline(deadline), there.SetDeadline(deadline)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { raw.Close(); there.Close() })
	c, s = tls.Client(raw, client(raw)), tls.Server(there, server)
	// The store refers to a connection weakly, so the server's side must stay reachable, as it is in a node.
	t.Cleanup(func() { runtime.KeepAlive(s) })
	done := make(chan error, 1)
	go func() {
		err := s.Handshake()
		if err != nil {
			there.Close()
		}
		done <- err
	}()
	cerr = c.Handshake()
	if cerr != nil {
		raw.Close()
	}
	serr = <-done
	return c, s, cerr, serr
}

// Nodes know each other, clients are known by their role, and browsers accept the certificate for its hosts.
func TestWhoIsWho(t *testing.T) {
	dir := newFolder(t)
	mustMake(t, dir, Request{User: "app"})
	s := mustOpen(t, dir)
	asRole := func(role string) func(net.Conn) *tls.Config {
		return func(net.Conn) *tls.Config {
			c, err := Client(dir, role)
			if err != nil {
				t.Fatal(err)
			}
			return c
		}
	}
	browser := func(host string) func(net.Conn) *tls.Config {
		return func(net.Conn) *tls.Config { return &tls.Config{RootCAs: s.current.Load().roots, ServerName: host} }
	}
	for _, test := range []struct {
		name   string
		client func(net.Conn) *tls.Config
		node   bool
		role   string
		fails  string
	}{
		{"a node", func(c net.Conn) *tls.Config { return s.Peer(c, ProtocolRaft) }, true, "", ""},
		{"app", asRole("app"), false, "app", ""},
		{"admin by default", asRole(""), false, "admin", ""},
		{"a role without a certificate", asRole("other"), false, "", ""},
		{"a browser", browser("db1"), false, "", ""},
		{"a browser, by address", browser("127.0.0.1"), false, "", ""},
		{"a browser, by another name", browser("db2"), false, "", "not db2"},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, server, err, _ := handshake(t, test.client, s.Server(ProtocolGRPC, ProtocolRaft))
			if test.fails != "" {
				if err == nil || !strings.Contains(err.Error(), test.fails) {
					t.Fatalf("error %v, want %q", err, test.fails)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			state := server.ConnectionState()
			if s.IsNode(state) != test.node || s.Role(state) != test.role {
				t.Errorf("node %v, role %q", s.IsNode(state), s.Role(state))
			}
		})
	}
	var none *Store
	if none.Server() != nil || none.Peer(nil) != nil || none.IsNode(tls.ConnectionState{}) || none.Role(tls.ConnectionState{}) != "" {
		t.Error("without certificates there is TLS")
	}
}

// The command makes what is missing, and never an authority in the place of another.
func TestMake(t *testing.T) {
	dir := newFolder(t)
	ca := read(t, dir, caFile)
	if again := mustMake(t, dir, Request{Hosts: []string{"db1"}}); len(again) > 0 {
		t.Errorf("made %v again", again)
	}
	if _, err := Make(dir, Request{Hosts: []string{"db2"}}); fault.KindOf(err) != fault.Exists || !strings.Contains(err.Error(), "--renew") {
		t.Errorf("another host: %v", err)
	}
	old := read(t, dir, nodeKeyFile)
	mustMake(t, dir, Request{Hosts: []string{"db2"}, Renew: true})
	s := mustOpen(t, dir)
	if hosts := strings.Join(hostsOf(s.current.Load().node.Leaf), " "); !strings.Contains(hosts, "db1") || !strings.Contains(hosts, "db2") {
		t.Errorf("hosts %s", hosts)
	}
	if bytes.Equal(old, read(t, dir, nodeKeyFile)) || !bytes.Equal(ca, read(t, dir, caFile)) {
		t.Error("the old key is in use, or the authority is another")
	}
	other := filepath.Join(t.TempDir(), "db3")
	mustMake(t, other, Request{Authority: dir, Hosts: []string{"db3"}})
	if _, err := os.Stat(filepath.Join(other, caKeyFile)); err == nil {
		t.Error("a node's folder got the authority's key")
	}
	_, _, err, serr := handshake(t, func(c net.Conn) *tls.Config { return mustOpen(t, other).Peer(c) }, s.Server())
	if err != nil || serr != nil {
		t.Errorf("nodes of one authority: %v, %v", err, serr)
	}
	for _, r := range []Request{{User: "node"}, {User: "a/b"}, {User: ""}, {Hosts: []string{"db1:7070"}}, {User: "x", Hosts: []string{"db1"}}} {
		if _, err := Make(t.TempDir(), r); r.User+strings.Join(r.Hosts, "") != "" && fault.KindOf(err) != fault.Invalid {
			t.Errorf("%+v: %v", r, err)
		}
	}
}

// What can't work is refused with the file, the reason and the remedy.
func TestUnusable(t *testing.T) {
	foreign := newFolder(t)
	signed := func(t *testing.T, dir string, change func(*x509.Certificate)) {
		a, err := openAuthority(dir)
		if err != nil {
			t.Fatal(err)
		}
		key, err := rsa.GenerateKey(rand.Reader, 2048)
		if err != nil {
			t.Fatal(err)
		}
		c := &x509.Certificate{
			SerialNumber: big.NewInt(7), Subject: pkix.Name{CommonName: "db1"}, DNSNames: []string{"db1", NodeName},
			NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		}
		change(c)
		der, err := x509.CreateCertificate(rand.Reader, c, a.cert, key.Public(), a.key)
		if err != nil {
			t.Fatal(err)
		}
		write(t, encodeCertificate(der), dir, nodeFile)
		write(t, pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}), dir, nodeKeyFile)
	}
	for _, test := range []struct {
		name, want string // empty: it can be used
		change     func(t *testing.T, dir string)
	}{
		{"RSA", "", func(t *testing.T, dir string) { signed(t, dir, func(*x509.Certificate) {}) }},
		{"no folder", "has no ca.crt; create", func(t *testing.T, dir string) { os.RemoveAll(dir) }},
		{"no gossip key", "has no gossip.key; create one", func(t *testing.T, dir string) { os.Remove(filepath.Join(dir, gossipFile)) }},
		{"open key", "chmod 600", func(t *testing.T, dir string) { os.Chmod(filepath.Join(dir, "admin.key"), 0o644) }},
		{"other key", "is not the key of node.crt", func(t *testing.T, dir string) { write(t, read(t, foreign, nodeKeyFile), dir, nodeKeyFile) }},
		{"other authority", "was not signed by a CA in ca.crt", func(t *testing.T, dir string) { write(t, read(t, foreign, caFile), dir, caFile) }},
		{"DER", "openssl x509 -inform der", func(t *testing.T, dir string) {
			block, _ := pem.Decode(read(t, dir, nodeFile))
			write(t, block.Bytes, dir, nodeFile)
		}},
		{"encrypted key", "openssl pkey -in", func(t *testing.T, dir string) {
			write(t, bytes.ReplaceAll(read(t, dir, nodeKeyFile), []byte("PRIVATE KEY"), []byte("ENCRYPTED PRIVATE KEY")), dir, nodeKeyFile)
		}},
		{"expired", "expired on", func(t *testing.T, dir string) {
			signed(t, dir, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) })
			os.Remove(filepath.Join(dir, caKeyFile)) // else the node renews it
		}},
		{"no node's name", "DNS:node.millrace", func(t *testing.T, dir string) {
			signed(t, dir, func(c *x509.Certificate) { c.DNSNames = []string{"db1"} })
		}},
		{"servers only", "extendedKeyUsage = serverAuth, clientAuth", func(t *testing.T, dir string) {
			signed(t, dir, func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] })
		}},
		{"short gossip key", "openssl rand -base64 32", func(t *testing.T, dir string) { write(t, []byte("AAAA\n"), dir, gossipFile) }},
		{"revoked by name", "revoked, line 2", func(t *testing.T, dir string) { write(t, []byte("# who left\nadmin\n"), dir, revokedFile) }},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := newFolder(t)
			test.change(t, dir)
			_, err := Open(dir)
			if test.want == "" && err != nil || test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) {
				t.Errorf("error %v, want %q", err, test.want)
			}
		})
	}
}

// New files are used for new handshakes, through links that are swapped too; unusable ones leave the old ones in use.
func TestReload(t *testing.T) {
	old, next := newFolder(t), newFolder(t)
	link := filepath.Join(t.TempDir(), "certs")
	swap := func(to string) {
		t.Helper()
		if err := errors.Join(os.Symlink(to, link+".new"), os.Rename(link+".new", link)); err != nil {
			t.Fatal(err)
		}
	}
	swap(old)
	s := mustOpen(t, link)
	reload := func(wantChange bool, wantErr string) {
		t.Helper()
		changed, err := s.Reload()
		if changed != wantChange || (err == nil) != (wantErr == "") || err != nil && !strings.Contains(err.Error(), wantErr) {
			t.Fatalf("changed %v, error %v; want %v, %q", changed, err, wantChange, wantErr)
		}
	}
	reload(false, "")
	before := s.current.Load().node.Leaf.SerialNumber

	// An authority takes the other's place: both are trusted first, then the certificates change.
	both := append(read(t, old, caFile), read(t, next, caFile)...)
	write(t, both, old, caFile)
	reload(true, "")
	_, _, err, serr := handshake(t, func(net.Conn) *tls.Config {
		c := mustOpen(t, next).Peer(nil)
		c.RootCAs.AddCert(s.current.Load().authorities[0])
		return c
	}, s.Server())
	if err != nil || serr != nil {
		t.Errorf("a node that is ahead: %v, %v", err, serr)
	}
	write(t, both, next, caFile)
	swap(next)
	reload(true, "")
	after := s.current.Load().node.Leaf.SerialNumber
	if before.Cmp(after) == 0 {
		t.Error("the old certificate is in use")
	}

	write(t, read(t, old, nodeFile), next, nodeFile)
	reload(true, "is not the key of")
	reload(false, "is not the key of")
	if st := s.Status(); st.ReloadErrors != 2 || st.Problem == "" || s.current.Load().node.Leaf.SerialNumber.Cmp(after) != 0 {
		t.Errorf("%+v, or another certificate is in use", st)
	}
	write(t, read(t, old, nodeKeyFile), next, nodeKeyFile)
	reload(true, "")
	if s.Status().Problem != "" {
		t.Error("the problem is over, and told still")
	}
}

// A certificate is due a month before its end, one for a short time in its last quarter, and the first that ends is named.
func TestExpiring(t *testing.T) {
	dir := newFolder(t)
	s := mustOpen(t, dir)
	m := s.current.Load()
	node, ca := m.node.Leaf.NotAfter, m.authorities[0].NotAfter
	for _, c := range []struct {
		now     time.Time
		file    string
		expires time.Time
	}{
		{time.Now(), "", time.Time{}},
		{node.Add(-31 * 24 * time.Hour), "", time.Time{}},
		{node.Add(-29 * 24 * time.Hour), nodeFile, node},
		{ca.Add(time.Hour), nodeFile, node},
	} {
		if file, expires := s.Expiring(c.now); file != c.file || !expires.Equal(c.expires) {
			t.Errorf("at %v: %q expires on %v, want %q on %v", c.now, file, expires, c.file, c.expires)
		}
	}
	short := *m.node.Leaf
	short.NotBefore, short.NotAfter = time.Now(), time.Now().Add(24*time.Hour)
	brief := *m
	brief.node.Leaf = &short
	brief.public = brief.node
	s.current.Store(&brief)
	if file, _ := s.Expiring(short.NotBefore.Add(17 * time.Hour)); file != "" {
		t.Errorf("%s is due with 7 of 24 hours left", file)
	}
	if file, _ := s.Expiring(short.NotBefore.Add(19 * time.Hour)); file != nodeFile {
		t.Errorf("%q is due with 5 of 24 hours left", file)
	}
}

// A node renews its certificate with its key, while the authority's lies there.
func TestRenewal(t *testing.T) {
	dir := newFolder(t)
	a, err := openAuthority(dir)
	if err != nil {
		t.Fatal(err)
	}
	s := mustOpen(t, dir)
	leaf := s.current.Load().node.Leaf
	text, err := a.signNode(hostsOf(leaf), leaf.PublicKey, time.Now().Add(-certificateLife+24*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	write(t, text, dir, nodeFile)
	if _, err := s.Reload(); err != nil {
		t.Fatal(err)
	}
	if left := time.Until(s.Status().Node); left < certificateLife-time.Hour {
		t.Errorf("the certificate expires in %v", left)
	}
	if got := strings.Join(hostsOf(s.current.Load().node.Leaf), " "); got != strings.Join(hostsOf(leaf), " ") {
		t.Errorf("hosts %s", got)
	}
}

// Connections of a revoked certificate end, and it gets no new ones. Others go on.
func TestRevoke(t *testing.T) {
	dir := newFolder(t)
	s := mustOpen(t, dir)
	client := func(net.Conn) *tls.Config {
		c, err := Client(dir, Admin)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	peer := func(c net.Conn) *tls.Config { return s.Peer(c) }
	admin, _, err, _ := handshake(t, client, s.Server())
	if err != nil {
		t.Fatal(err)
	}
	node, there, err, _ := handshake(t, peer, s.Server())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Revoke(dir, filepath.Join(dir, "admin.crt")); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Reload(); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the connection goes on: %v", err)
	}
	if _, _, _, err := handshake(t, client, s.Server()); err == nil || !strings.Contains(err.Error(), "revoked") {
		t.Errorf("a new connection: %v", err)
	}
	if _, err := there.Write([]byte("x")); err != nil {
		t.Error(err)
	}
	if _, err := node.Read(make([]byte, 1)); err != nil {
		t.Errorf("another's connection: %v", err)
	}
}

// serve greets connections as a node does, and answers with what they are.
func serve(t *testing.T, store *Store, mode Mode) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	a := &Arrivals{TLS: store.Server(ProtocolGossip), Limit: 2, Timeout: 30 * time.Second}
	go func() {
		for {
			raw, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				c, first, err := a.Greet(raw)
				if err != nil {
					return
				}
				defer c.Close()
				_, secure := c.(*tls.Conn)
				if !secure && (mode == Require || first == RecordHeader) {
					return
				}
				io.ReadFull(c, make([]byte, 1))
				io.WriteString(c, map[bool]string{true: "tls", false: "plain"}[secure])
			}()
		}
	}()
	return l.Addr().String()
}

// Nodes of all modes that a rolling restart brings together reach each other.
func TestDialer(t *testing.T) {
	store := mustOpen(t, newFolder(t))
	of := map[Mode]*Store{Prefer: store, Require: store}
	for _, test := range []struct {
		from, to Mode
		want     string // empty: no connection
	}{
		{Off, Off, "plain"}, {Off, Prefer, "plain"}, {Off, Require, ""},
		{Prefer, Off, "plain"}, {Prefer, Prefer, "tls"}, {Prefer, Require, "tls"},
		{Require, Off, ""}, {Require, Prefer, "tls"}, {Require, Require, "tls"},
	} {
		t.Run(test.from.String()+" to "+test.to.String(), func(t *testing.T) {
			d := NewDialer(network.System{}, of[test.from], test.from, time.Minute, slog.New(slog.DiscardHandler))
			addr := serve(t, of[test.to], test.to)
			for range 2 { // the second time it may remember
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				got := ""
				if c, err := d.Dial(ctx, addr, ProtocolGossip); err == nil {
					io.WriteString(c, "?")
					b, _ := io.ReadAll(c)
					got = string(b)
					c.Close()
				}
				if got != test.want {
					t.Errorf("%q, want %q", got, test.want)
				}
			}
		})
	}
}

// A stranger that is silent makes room for who comes later.
func TestArrivals(t *testing.T) {
	a := &Arrivals{Limit: 2, Timeout: time.Minute}
	defer a.Close()
	var silent []net.Conn
	for range a.Limit {
		client, server := net.Pipe()
		a.enter(server) // concurrent calls of Greet would enter in any order
		client.SetDeadline(time.Now())
		silent = append(silent, client)
	}
	client, server := net.Pipe()
	go io.WriteString(client, "?")
	if _, first, err := a.Greet(server); first != '?' || err != nil {
		t.Errorf("%q, %v", first, err)
	}
	for i, want := range []error{io.EOF, os.ErrDeadlineExceeded} {
		if _, err := silent[i].Read(make([]byte, 1)); !errors.Is(err, want) {
			t.Errorf("silent connection %d: %v, want %v", i, err, want)
		}
	}
}

func TestPackets(t *testing.T) {
	dir := newFolder(t)
	s, stranger := mustOpen(t, dir), mustOpen(t, newFolder(t))
	packet := []byte("suspect n2")
	sealed := s.Seal(packet)
	if bytes.Contains(sealed, packet) || !Sealed(sealed) || Sealed(packet) {
		t.Errorf("sealed %q", sealed)
	}
	// The key changes: the new one is known everywhere before it encrypts.
	write(t, append(newGossipKey(), read(t, dir, gossipFile)...), dir, gossipFile)
	if _, err := s.Reload(); err != nil {
		t.Fatal(err)
	}
	if got, ok := s.Open(sealed); !ok || !bytes.Equal(got, packet) {
		t.Errorf("%q, %v", got, ok)
	}
	if _, ok := stranger.Open(sealed); ok {
		t.Error("another cluster reads it")
	}
	for i := range sealed {
		bent := bytes.Clone(sealed)
		bent[i] ^= 1
		if _, ok := s.Open(bent); ok {
			t.Errorf("byte %d can be changed", i)
		}
		if _, ok := s.Open(sealed[:i]); ok {
			t.Errorf("%d bytes are enough", i)
		}
	}
}

// A program that is no node has a certificate that others trust by its hosts' names, and that makes it no node.
func TestServer(t *testing.T) {
	nodes := newFolder(t)
	dir := filepath.Join(t.TempDir(), "web1")
	mustMake(t, dir, Request{Authority: nodes, Server: true, Hosts: []string{"web1"}})
	if _, err := Make(dir, Request{Authority: nodes, Server: true}); fault.KindOf(err) != fault.Exists {
		t.Errorf("a second one: %v", err)
	}
	mustMake(t, dir, Request{Authority: nodes, Server: true, Hosts: []string{"web2"}, Renew: true})
	s, err := OpenServer(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, host := range []string{"web1", "web2", "localhost"} {
		trusting, err := Client(nodes, "")
		if err != nil {
			t.Fatal(err)
		}
		trusting.ServerName = host
		if _, _, cerr, serr := handshake(t, func(net.Conn) *tls.Config { return trusting }, s.Server()); cerr != nil || serr != nil {
			t.Errorf("%s: %v, %v", host, cerr, serr)
		}
	}
	if _, _, err, _ := handshake(t, func(c net.Conn) *tls.Config { return mustOpen(t, nodes).Peer(c) }, s.Server()); err == nil {
		t.Error("a node takes it for another node")
	}
	if file, _ := s.Expiring(time.Now().Add(360 * 24 * time.Hour)); file != serverFile {
		t.Errorf("expiring: %q", file)
	}
	if changed, err := s.Reload(); changed || err != nil {
		t.Errorf("read again: %t, %v", changed, err)
	}
	if _, err := Open(dir); fault.KindOf(err) != fault.Invalid {
		t.Errorf("a node starts with it: %v", err)
	}
	if _, err := Make(nodes, Request{Server: true}); fault.KindOf(err) != fault.Invalid || !strings.Contains(err.Error(), "another directory") {
		t.Errorf("in a node's folder: %v", err)
	}
	alone := t.TempDir()
	if written := mustMake(t, alone, Request{Server: true}); len(written) != 4 {
		t.Errorf("without an authority: made %v", written)
	}
	if _, err := OpenServer(alone); err != nil {
		t.Error(err)
	}
	if _, err := OpenServer(t.TempDir()); fault.KindOf(err) != fault.Invalid || !strings.Contains(err.Error(), "--server") {
		t.Errorf("an empty folder: %v", err)
	}
	if beside, err := OpenServer(nodes); err != nil || beside.Server() == nil {
		t.Errorf("beside a node: %v", err)
	}
}
