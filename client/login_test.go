package client

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/millrace/millrace/internal/fault"
)

// farConn is a connection between two addresses; nothing goes over it.
type farConn struct {
	net.Conn
	from, to string
}

func (c farConn) LocalAddr() net.Addr  { return &net.TCPAddr{IP: net.ParseIP(c.from), Port: 1} }
func (c farConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.to), Port: 7070} }

// TestPlaintextLogin: a password stays on this machine unless the program says otherwise.
func TestPlaintextLogin(t *testing.T) {
	for _, c := range []struct {
		from, to string
		opts     []Option
		want     string
	}{
		{"10.0.0.1", "10.0.0.2", nil, ""},
		{"10.0.0.1", "10.0.0.2", []Option{WithLogin("ann", "a")}, reasonPlaintext},
		{"10.0.0.1", "10.0.0.2", []Option{WithToken("t")}, reasonPlaintext},
		{"10.0.0.1", "10.0.0.2", []Option{WithPlaintextLogin(), WithToken("t")}, ""},
		{"10.0.0.1", "10.0.0.1", []Option{WithToken("t")}, ""},
		{"127.0.0.1", "127.0.0.1", []Option{WithToken("t")}, ""},
		{"::1", "::1", []Option{WithToken("t")}, ""},
	} {
		o := defaultOptions()
		for _, opt := range c.opts {
			opt(&o)
		}
		var refused *fault.Error
		h := &handshake{insecure.NewCredentials(), &o.login, func(e *fault.Error) { refused = e }}
		_, _, err := h.ClientHandshake(context.Background(), "", farConn{from: c.from, to: c.to})
		if (refused == nil) != (err == nil) {
			t.Fatalf("the handshake returns %v, but reports %v", err, refused)
		}
		if refused != nil { // callers get this error, since gRPC does not pass the handshake's on
			err = refused
		}
		if Reason(err) != c.want {
			t.Errorf("%s to %s with %d options: %v, want %q", c.from, c.to, len(c.opts), err, c.want)
		}
	}
}

func TestLoginFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	o := defaultOptions()
	WithTokenFile(path)(&o)
	if _, err := o.login.header(); fault.KindOf(err) != fault.Unauthenticated {
		t.Errorf("without the file: %v", err)
	}
	if err := os.WriteFile(path, []byte("mrt_x\r\nmore\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := o.login.header(); got != "Bearer mrt_x" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
}
