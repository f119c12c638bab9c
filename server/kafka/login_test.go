package kafka

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/certs"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// trust makes certificates, also one of bob.
func trust(t *testing.T) *certs.Store {
	t.Helper()
	dir := t.TempDir()
	for _, r := range []certs.Request{{Hosts: []string{"127.0.0.1"}}, {User: "bob"}} {
		if _, err := certs.Make(dir, r); err != nil {
			t.Fatal(err)
		}
	}
	s, err := certs.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestLogins logs in by all ways, over TLS and without, into an open cluster and a closed one.
func TestLogins(t *testing.T) {
	store := trust(t)
	k := newSafeKit(t, nil, store, certs.Prefer)
	k.create(raw("t"))
	closed := office(t)
	token, sum := access.NewToken()
	closed.Roles[2].Tokens = []*internalv1.TokenDef{{Id: 1, Name: "ci", Sha256: sum}}
	as := func(user, password string) map[string]sasl.Mechanism {
		return map[string]sasl.Mechanism{
			"plain": plain.Auth{User: user, Pass: password}.AsMechanism(),
			"256":   scram.Auth{User: user, Pass: password}.AsSha256Mechanism(), "512": scram.Auth{User: user, Pass: password}.AsSha512Mechanism(),
		}
	}
	for _, c := range []struct {
		name, certificate string // empty: no TLS
		login             sasl.Mechanism
		open, closed      string // what an error says; empty: it works
	}{
		{"nothing", "", nil, "", "broken"},
		{"TLS alone", "none", nil, "", "broken"},
		{"a certificate", "bob", nil, "", ""},
		{"a certificate of nobody", "admin", nil, "", ""},
		{"PLAIN", "", as("bob", "bob")["plain"], "", ""},
		{"PLAIN over TLS", "none", as("bob", "bob")["plain"], "", ""},
		{"a wrong password", "", as("bob", "x")["plain"], "", "SASL_AUTHENTICATION_FAILED"},
		{"a wrong name", "none", as("who", "x")["plain"], "", "SASL_AUTHENTICATION_FAILED"},
		{"a token", "", as("bob", token)["plain"], "", ""},
		{"another's token", "", as("ann", token)["plain"], "", "SASL_AUTHENTICATION_FAILED"},
		{"SCRAM-SHA-256", "none", as("bob", "bob")["256"], "", ""},
		{"SCRAM-SHA-512", "", as("bob", "bob")["512"], "", ""},
		{"SCRAM with a wrong password", "", as("bob", "x")["256"], "SASL_AUTHENTICATION_FAILED", "SASL_AUTHENTICATION_FAILED"},
		{"SCRAM with a wrong name", "none", as("who", "x")["512"], "SASL_AUTHENTICATION_FAILED", "SASL_AUTHENTICATION_FAILED"},
	} {
		t.Run(c.name, func(t *testing.T) {
			options := []kgo.Opt{kgo.SeedBrokers(k.addr), kgo.RequestRetries(0)}
			if c.login != nil {
				options = append(options, kgo.SASL(c.login))
			}
			if c.certificate != "" {
				cfg, err := certs.Client(store.Dir(), strings.TrimPrefix(c.certificate, "none"))
				if err != nil {
					t.Fatal(err)
				}
				if c.certificate == "none" {
					cfg.Certificates = nil
				}
				options = append(options, kgo.DialTLSConfig(cfg))
			}
			for i, want := range []string{c.open, c.closed} {
				open := office(t)
				if open.Closed = i == 1; i == 1 {
					open = closed
				}
				k.allow(open)
				cl, err := kgo.NewClient(options...)
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				_, err = cl.Request(ctx, kmsg.NewPtrDescribeClusterRequest())
				cancel()
				cl.Close()
				if (err == nil) != (want == "") || err != nil && want != "broken" && !strings.Contains(err.Error(), want) {
					t.Errorf("closed %v: %v, want %q", i == 1, err, want)
				}
			}
		})
	}
}

// TestStrangers stop half-way through what a client begins with, or go another way: their connections are closed in time, and others are served.
func TestStrangers(t *testing.T) {
	store := trust(t)
	const patience = 200 * time.Millisecond
	k := newSafeKit(t, func(c *Config) { c.GreetTimeout, c.LoginTimeout = patience, patience }, store, certs.Prefer)
	k.allow(office(t))
	hello, early := kmsg.NewPtrSASLHandshakeRequest(), kmsg.NewPtrSASLAuthenticateRequest()
	hello.Mechanism = "SCRAM-SHA-256"
	early.SASLAuthBytes = []byte("n,,n=bob,r=abc")
	cfg, err := certs.Client(store.Dir(), "")
	if err != nil {
		t.Fatal(err)
	}
	cfg.Certificates = nil
	for _, c := range []struct {
		name string
		tls  bool
		sent []byte
	}{
		{"nothing", false, nil},
		{"the begin of TLS", false, []byte{0x16, 3, 1, 2, 0, 1}},
		{"TLS and nothing more", true, nil},
		{"versions", true, request(kmsg.NewPtrApiVersionsRequest(), 0, 1)},
		{"a handshake", false, request(hello, 1, 1)},
		{"a handshake of version 0", false, request(hello, 0, 1)},
		{"half a login", true, append(request(hello, 1, 1), request(early, 1, 2)...)},
		{"a login without a handshake", false, request(early, 1, 2)},
		{"half a request", false, []byte{0, 0, 0, 50, 0, 18}},
		{"a request", false, request(kmsg.NewPtrMetadataRequest(), 1, 1)},
		{"much", false, append([]byte{3, 0, 0, 0, 0, 0, 0, 8}, make([]byte, 1000)...)},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			begun := time.Now()
			conn, err := net.Dial("tcp", k.addr)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
				t.Fatal(err)
			}
			if c.tls {
				conn = tls.Client(conn, cfg)
			}
			if _, err := conn.Write(c.sent); err != nil && time.Since(begun) < patience { // on a busy machine it may be closed by then
				t.Fatal(err)
			}
			b := make([]byte, 4096)
			for err = nil; err == nil; {
				_, err = conn.Read(b)
			}
			if ne, ok := err.(net.Error); ok && ne.Timeout() {
				t.Error("the connection stays open")
			}
		})
	}
}

// TestClosing: a client that has given its login while the cluster was open goes on when it closes, and one that hasn't is shut out.
func TestClosing(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	open := office(t)
	open.Closed = false
	k.allow(open)
	var clients []*kgo.Client
	for _, more := range [][]kgo.Opt{{kgo.SASL(scram.Auth{User: "ann", Pass: "ann"}.AsSha256Mechanism())}, {kgo.RequestRetries(1)}} {
		cl, err := kgo.NewClient(append(more, kgo.SeedBrokers(k.addr), kgo.DefaultProduceTopic("t"), kgo.RecordRetries(20))...)
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		clients = append(clients, cl)
	}
	send := func(cl *kgo.Client) error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		return cl.ProduceSync(ctx, &kgo.Record{Value: []byte("x")}).FirstErr()
	}
	for _, cl := range clients {
		if err := send(cl); err != nil {
			t.Fatal(err)
		}
	}
	k.allow(office(t))
	if err := send(clients[0]); err != nil {
		t.Errorf("who gave his login: %v", err)
	}
	if _, err := clients[1].Request(t.Context(), kmsg.NewPtrMetadataRequest()); err == nil {
		t.Error("who gave none goes on")
	}
}
