package agent

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/test/kit/poll"
)

// said is a log that several goroutines write.
type said struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (s *said) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(p)
}

func (s *said) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

// listening runs a port until the test ends, and returns its address, what came, and its log.
func listening(t *testing.T, network, folder string, clientCerts bool) (addr string, came, told *said) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr = l.Addr().String()
	l.Close()
	p := Port{Listen: network + "://" + addr, ClientCerts: clientCerts}
	if err := p.validate(folder, tcp, tlsOverTCP); err != nil {
		t.Fatal(err)
	}
	came, told = &said{}, &said{}
	log := slog.New(slog.NewTextHandler(told, nil))
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		ended <- p.serveConns(ctx, log, func(ctx context.Context, conn net.Conn) {
			serveMessages(ctx, conn, log, readLine, func(line []byte) { came.Write(line) }) //nolint:errcheck // to memory
		})
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	poll.Until(t, "the port is open", func() bool {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
	return addr, came, told
}

// TestPortWithTLS: senders that trust the authority are heard, and those that may not send, or speak otherwise than the port, are told of in the log.
func TestPortWithTLS(t *testing.T) {
	authority, folder := filepath.Join(t.TempDir(), "ca"), filepath.Join(t.TempDir(), "agent")
	for _, r := range []struct {
		dir string
		certs.Request
	}{
		{authority, certs.Request{}}, {folder, certs.Request{Authority: authority, Server: true, Hosts: []string{"logs.example"}}}, {folder, certs.Request{Authority: authority, User: "web1"}},
	} {
		if _, err := certs.Make(r.dir, r.Request); err != nil {
			t.Fatal(err)
		}
	}
	ca, err := os.ReadFile(filepath.Join(folder, "ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(filepath.Join(folder, "web1.crt"), filepath.Join(folder, "web1.key"))
	if err != nil {
		t.Fatal(err)
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(ca)
	without := &tls.Config{RootCAs: trusted, ServerName: "logs.example"}
	with := &tls.Config{RootCAs: trusted, ServerName: "logs.example", Certificates: []tls.Certificate{pair}}
	for _, c := range []struct {
		name, network string
		clientCerts   bool
		sender        *tls.Config // nil: plaintext
		problem       string      // in the log; empty: what is sent comes
	}{
		{"TLS", "tls", false, without, ""},
		{"with a certificate", "tls", true, with, ""},
		{"without the certificate", "tls", true, without, "client didn't provide a certificate"},
		{"plaintext to TLS", "tls", false, nil, "the sender does not use TLS"},
		{"TLS to plaintext", "tcp", false, without, "the sender uses TLS; listen on tls://"},
	} {
		t.Run(c.name, func(t *testing.T) {
			addr, came, told := listening(t, c.network, folder, c.clientCerts)
			conn, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if c.sender != nil {
				conn = tls.Client(conn, c.sender)
			}
			_, err = io.Copy(conn, strings.NewReader("a line\n"))
			if c.problem == "" {
				if err != nil {
					t.Fatal(err)
				}
				poll.Until(t, "the line has come", func() bool { return came.String() == "a line\n" })
				return
			}
			poll.Until(t, fmt.Sprintf("the log has %q", c.problem), func() bool { return strings.Contains(told.String(), c.problem) })
			if came.String() != "" {
				t.Errorf("%q came", came)
			}
		})
	}
}
