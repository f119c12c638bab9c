package pgwire

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/certs"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// place is a server on a port, with roles and certificates.
type place struct {
	*memoryBackend
	srv   *Server
	addr  string
	certs string // folder
	store *certs.Store
	token string // of ann
}

// roles are ann, whose password is "secret" and who may connect twice, and admin, who has a certificate only.
func (p *place) roles(t *testing.T) *internalv1.Access {
	t.Helper()
	v, err := access.NewVerifier(access.SHA256, "secret")
	if err != nil {
		t.Fatal(err)
	}
	var sum []byte
	p.token, sum = access.NewToken()
	return &internalv1.Access{Closed: true, Roles: []*internalv1.RoleDef{
		{Id: 100, Name: "admin", Superuser: true, Login: true},
		{Id: 101, Name: "ann", Login: true, Password: v.String(), MaxConnections: 2, Tokens: []*internalv1.TokenDef{{Id: 1, Sha256: sum}}},
	}}
}

// open begins to serve a closed cluster.
func open(t *testing.T, mode certs.Mode, change ...func(*Config)) *place {
	t.Helper()
	p := &place{memoryBackend: &memoryBackend{}, certs: t.TempDir()}
	p.policy.Store(access.NewPolicy(p.roles(t)))
	cfg := DefaultConfig()
	if mode != certs.Off {
		if _, err := certs.Make(p.certs, certs.Request{Hosts: []string{"127.0.0.1"}}); err != nil {
			t.Fatal(err)
		}
		var err error
		if p.store, err = certs.Open(p.certs); err != nil {
			t.Fatal(err)
		}
		cfg.TLS, cfg.Role, cfg.RequireTLS = p.store.Server(certs.ProtocolPostgreSQL), p.store.Role, mode == certs.Require
	}
	for _, c := range change {
		c(&cfg)
	}
	p.srv = p.server(t, cfg)
	p.srv.log = slog.New(slog.DiscardHandler)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p.addr = l.Addr().String()
	served := make(chan error, 1)
	go func() { served <- p.srv.Serve(l) }()
	t.Cleanup(func() {
		l.Close()
		if err := <-served; err != nil {
			t.Error(err)
		}
		p.srv.Shutdown(context.Background())
	})
	return p
}

// connect connects with libpq's options; FOLDER stands for the one with the certificates.
func (p *place) connect(t *testing.T, options string) (*pgconn.PgConn, error) {
	t.Helper()
	host, port, _ := net.SplitHostPort(p.addr)
	cfg, err := pgconn.ParseConfig(fmt.Sprintf("host=%s port=%s dbname=d connect_timeout=20 ", host, port) + strings.ReplaceAll(options, "FOLDER", p.certs))
	if err != nil {
		t.Fatal(err)
	}
	c, err := pgconn.ConnectConfig(t.Context(), cfg)
	if err == nil {
		t.Cleanup(func() { c.Close(context.Background()) })
	}
	return c, err
}

func query(t *testing.T, c *pgconn.PgConn) error {
	t.Helper()
	_, err := c.Exec(t.Context(), "SELECT page FROM clicks").ReadAll()
	return err
}

// state is an error's SQLSTATE, or its text.
func state(err error) string {
	var e *pgconn.PgError
	if errors.As(err, &e) {
		return e.Code
	}
	return fmt.Sprint(err)
}

// TestLogins: each way in, by each way to the port.
func TestLogins(t *testing.T) {
	t.Parallel()
	const full = " sslmode=verify-full sslrootcert=FOLDER/ca.crt"
	modes := map[certs.Mode]*place{certs.Off: open(t, certs.Off), certs.Prefer: open(t, certs.Prefer), certs.Require: open(t, certs.Require)}
	for _, c := range []struct {
		mode    certs.Mode
		options string
		want    string // SQLSTATE; empty: the client is in
	}{
		{certs.Off, "user=ann password=secret sslmode=prefer", ""},
		{certs.Off, "user=ann password=wrong sslmode=disable", "28P01"},
		{certs.Off, "user=nobody password=wrong sslmode=disable", "28P01"},
		{certs.Off, "user=__token__ password=TOKEN sslmode=disable", "28000"},
		{certs.Prefer, "user=ann password=secret sslmode=disable", ""},
		{certs.Prefer, "user=ann password=secret channel_binding=require" + full, ""},
		{certs.Require, "user=ann password=secret sslmode=disable", "28000"},
		{certs.Require, "user=ann password=secret sslmode=prefer", ""},
		{certs.Require, "user=ann password=secret sslnegotiation=direct channel_binding=require" + full, ""},
		{certs.Require, "user=ann password=secret channel_binding=disable" + full, ""},
		{certs.Require, "user=ann password=wrong" + full, "28P01"},
		{certs.Require, "user=admin password=x" + full, "28P01"},
		{certs.Require, "user=admin sslcert=FOLDER/admin.crt sslkey=FOLDER/admin.key" + full, ""},
		{certs.Require, "user=ann password=secret sslcert=FOLDER/admin.crt sslkey=FOLDER/admin.key" + full, ""},
		{certs.Require, "user=ann password=wrong sslcert=FOLDER/admin.crt sslkey=FOLDER/admin.key" + full, "28P01"},
		{certs.Require, "user=__token__ password=TOKEN" + full, ""},
		{certs.Require, "user=__token__ password=secret" + full, "28000"},
	} {
		p := modes[c.mode]
		conn, err := p.connect(t, strings.ReplaceAll(c.options, "TOKEN", p.token))
		switch {
		case c.want != "":
			if state(err) != c.want {
				t.Errorf("%s, %s: %v, want %s", c.mode, c.options, err, c.want)
			}
			continue
		case err != nil:
			t.Errorf("%s, %s: %v", c.mode, c.options, err)
			continue
		}
		if err := query(t, conn); err != nil {
			t.Errorf("%s, %s: %v", c.mode, c.options, err)
		}
		conn.Close(t.Context())
	}
	if _, err := modes[certs.Require].connect(t, "user=ann password=secret sslmode=disable"); err == nil || !strings.Contains(err.Error(), "no encryption") || !strings.Contains(err.Error(), "sslmode=") {
		t.Errorf("a client without TLS isn't told what to do: %v", err)
	}
}

// TestStanding: a session ends with what it was let in by.
func TestStanding(t *testing.T) {
	t.Parallel()
	p := open(t, certs.Off)
	const ann = "user=ann password=secret sslmode=disable"
	closed := p.policy.Swap(openPolicy)
	before, err := p.connect(t, "user=somebody sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	p.policy.Store(closed)
	if err := query(t, before); state(err) != "57P01" || !before.IsClosed() {
		t.Errorf("who came before the cluster closed hears %v", err)
	}
	var in [2]*pgconn.PgConn
	for i := range in {
		if in[i], err = p.connect(t, ann); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := p.connect(t, ann); state(err) != "53300" {
		t.Errorf("a third connection of a role with two: %v", err)
	}
	subscription := in[0].Exec(t.Context(), "SUBSCRIBE TO clicks")
	for p.runs.Load() == 0 {
		if err := t.Context().Err(); err != nil {
			t.Fatal(err)
		}
	}
	without := p.roles(t)
	without.Roles = without.Roles[:1]
	p.policy.Store(access.NewPolicy(without))
	if err := subscription.Close(); state(err) != "28000" {
		t.Errorf("the subscription of a role that is gone ends with %v", err)
	}
	m, err := in[1].ReceiveMessage(t.Context()) // it says nothing, and is told all the same
	if state(err) != "28000" {
		t.Errorf("an idle connection of a role that is gone hears %v, %v", m, err)
	}
}

// TestCertificatesChange: logins are bound to the newest certificate, and a revoked one ends what it let in.
func TestCertificatesChange(t *testing.T) {
	t.Parallel()
	p := open(t, certs.Require)
	const admin = "user=admin sslmode=verify-full sslrootcert=FOLDER/ca.crt sslcert=FOLDER/admin.crt sslkey=FOLDER/admin.key"
	const ann = "user=ann password=secret channel_binding=require sslmode=verify-full sslrootcert=FOLDER/ca.crt"
	in, err := p.connect(t, admin)
	if err != nil {
		t.Fatal(err)
	}
	stays, err := p.connect(t, ann)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := certs.Revoke(p.certs, filepath.Join(p.certs, "admin.crt")); err != nil {
		t.Fatal(err)
	}
	if _, err := p.store.Reload(); err != nil {
		t.Fatal(err)
	}
	if err := query(t, in); err == nil {
		t.Error("a connection outlives its certificate")
	}
	if _, err := p.connect(t, admin); err == nil {
		t.Error("a revoked certificate lets somebody in")
	}
	if _, err := certs.Make(p.certs, certs.Request{Renew: true}); err != nil {
		t.Fatal(err)
	}
	if changed, err := p.store.Reload(); !changed || err != nil {
		t.Fatalf("the new certificate isn't seen: %v", err)
	}
	if _, err := p.connect(t, ann); err != nil {
		t.Errorf("a login that is bound to the new certificate: %v", err)
	}
	if err := query(t, stays); err != nil {
		t.Errorf("a new certificate ends connections of before: %v", err)
	}
}

// dial begins a conversation by hand.
func (p *place) dial(t *testing.T) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", p.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	return c
}

func write(t *testing.T, c net.Conn, b []byte) {
	t.Helper()
	if _, err := c.Write(b); err != nil {
		t.Fatal(err)
	}
}

func request(code uint32) []byte { return binary.BigEndian.AppendUint32([]byte{0, 0, 0, 8}, code) }

// answer reads the one byte with which a request for encryption is answered.
func answer(t *testing.T, c net.Conn) string {
	t.Helper()
	var b [1]byte
	if _, err := io.ReadFull(c, b[:]); err != nil {
		t.Fatal(err)
	}
	return string(b[:])
}

// TestPlaintextBeforeTLS: what comes with a request for TLS isn't taken for what the client says within TLS.
func TestPlaintextBeforeTLS(t *testing.T) {
	p := open(t, certs.Prefer)
	c := p.dial(t)
	write(t, c, append(request(codeSSL), greeting(t)...))
	told, err := io.ReadAll(c)
	if err != nil || !bytes.HasPrefix(told, []byte("E")) || !bytes.Contains(told, []byte("received unencrypted data after SSL request")) {
		t.Errorf("%q, %v", told, err)
	}
}

// TestEncryptionRequests asks in all ways, and cancels a statement within TLS.
func TestEncryptionRequests(t *testing.T) {
	p := open(t, certs.Require)
	running, err := p.connect(t, "user=ann password=secret sslmode=require")
	if err != nil {
		t.Fatal(err)
	}
	subscription := running.Exec(t.Context(), "SUBSCRIBE TO clicks")
	trust, err := certs.Client(p.certs, "nobody")
	if err != nil {
		t.Fatal(err)
	}
	c := p.dial(t)
	write(t, c, request(codeGSS))
	if a := answer(t, c); a != "N" {
		t.Errorf("GSSENCRequest: %s", a)
	}
	write(t, c, request(codeSSL))
	if a := answer(t, c); a != "S" {
		t.Fatalf("SSLRequest: %s", a)
	}
	within := tls.Client(c, trust)
	for _, key := range []uint32{0, binary.BigEndian.Uint32(running.SecretKey())} {
		if key == 0 {
			other := p.dial(t) // cancel requests come without TLS from most clients
			write(t, other, message(t, &pgproto3.CancelRequest{ProcessID: running.PID(), SecretKey: make([]byte, 4)}))
			if told, err := io.ReadAll(other); len(told) > 0 || err != nil {
				t.Errorf("a cancel request is answered: %q, %v", told, err)
			}
			continue
		}
		for p.runs.Load() == 0 {
			if err := t.Context().Err(); err != nil {
				t.Fatal(err)
			}
		}
		write(t, within, message(t, &pgproto3.CancelRequest{ProcessID: running.PID(), SecretKey: binary.BigEndian.AppendUint32(nil, key)}))
	}
	if err := subscription.Close(); state(err) != "57014" {
		t.Errorf("a canceled statement: %v", err)
	}
	direct := tls.Client(p.dial(t), trust) // without the protocol's name
	write(t, direct, greeting(t))
	if told, err := io.ReadAll(direct); err != nil || !bytes.Contains(told, []byte("ALPN")) {
		t.Errorf("direct TLS without ALPN: %q, %v", told, err)
	}
}

// TestHalfWay: who stops at any step of a greeting or login is gone after the time for it, and keeps nobody out.
func TestHalfWay(t *testing.T) {
	t.Parallel()
	p := open(t, certs.Prefer, func(c *Config) { c.GreetingTimeout, c.MaxConnections = 2*time.Second, 1 })
	hello := message(t, &pgproto3.StartupMessage{ProtocolVersion: pgproto3.ProtocolVersion30, Parameters: map[string]string{"user": "ann"}})
	first := message(t, &pgproto3.SASLInitialResponse{AuthMechanism: scramPlain, Data: []byte("n,,n=,r=abc")})
	steps := [][]byte{nil, {0, 0}, request(codeSSL), append(request(codeSSL), hello[:0]...), {certs.RecordHeader, 3, 1}, hello[:9], hello, append(bytes.Clone(hello), first[:7]...), append(bytes.Clone(hello), first...)}
	var stuck []net.Conn
	for range leastGreeting/len(steps) + 1 { // more than may greet at once
		for _, said := range steps {
			c := p.dial(t)
			write(t, c, said)
			stuck = append(stuck, c)
		}
	}
	c, err := p.connect(t, "user=ann password=secret sslmode=require")
	if err != nil {
		t.Fatalf("silent clients keep others out: %v", err)
	}
	if err := query(t, c); err != nil {
		t.Error(err)
	}
	for i, c := range stuck {
		if _, err := io.Copy(io.Discard, c); err != nil && !strings.Contains(err.Error(), "reset") {
			t.Errorf("step %d isn't ended: %v", i%len(steps), err)
		}
	}
}

// TestMessagesHaveRules finds all messages that the codec knows.
func TestMessagesHaveRules(t *testing.T) {
	known := 0
	for kind := range 256 {
		for _, login := range []uint32{pgproto3.AuthTypeCleartextPassword, pgproto3.AuthTypeSASL, pgproto3.AuthTypeSASLContinue} {
			m, err := messageOf(byte(kind), login)
			if m == nil {
				if !strings.Contains(err.Error(), "unknown message type") {
					t.Errorf("%q: %v", rune(kind), err)
				}
				continue
			}
			known++
			if rules[reflect.TypeOf(m)] == 0 {
				t.Errorf("%T has no rule: say in rules who may send it", m)
			}
		}
	}
	if known < 15 {
		t.Errorf("only %d messages", known)
	}
}

// messageOf returns a message of a kind; its fields are zero, which suits all of them.
func messageOf(kind byte, login uint32) (pgproto3.FrontendMessage, error) {
	var err error
	for size := range 16 {
		b := append([]byte{kind, 0, 0, 0, byte(4 + size)}, make([]byte, size)...)
		codec := pgproto3.NewBackend(bytes.NewReader(b), io.Discard)
		if err := codec.SetAuthType(login); err != nil {
			return nil, err
		}
		var m pgproto3.FrontendMessage
		if m, err = codec.Receive(); err == nil {
			return m, nil
		}
	}
	return nil, err
}

// FuzzLogin takes any bytes from a client that has to log in.
func FuzzLogin(f *testing.F) {
	hello := greeting(f)
	initial := func(mechanism, data string) []byte {
		return message(f, &pgproto3.SASLInitialResponse{AuthMechanism: mechanism, Data: []byte(data)})
	}
	proof := message(f, &pgproto3.SASLResponse{Data: []byte("c=biws,r=abc,p=AAAA")})
	f.Add(append(initial(scramPlain, "n,,n=,r=abc"), proof...))
	f.Add(initial(scramPlain, "y,,n=x,r=abc"))
	f.Add(initial(scramBound, "p=tls-server-end-point,,n=,r=abc"))
	f.Add(initial("PLAIN", "\x00u\x00secret"))
	f.Add(message(f, &pgproto3.PasswordMessage{Password: "secret"}))
	f.Add(message(f, &pgproto3.Query{String: "SELECT page FROM clicks"}))
	f.Add(message(f, &pgproto3.Terminate{}))
	f.Fuzz(func(t *testing.T, said []byte) {
		if len(said) > 1<<16 {
			return
		}
		b := &memoryBackend{}
		b.policy.Store(access.NewPolicy(&internalv1.Access{Closed: true}))
		told := speakTo(t, b, append(bytes.Clone(hello), said...))
		checkAnswers(t, told)
		if bytes.Contains(told, []byte{'R', 0, 0, 0, 8, 0, 0, 0, 0}) {
			t.Errorf("a stranger is in: %q", told)
		}
	})
}
