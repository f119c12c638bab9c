package network

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

func directPair(t *testing.T) (a, b net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if a, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if b, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.Close(); b.Close() })
	return Direct(a), Direct(b)
}

// The data exceeds the socket's buffers, so both sides have to wait.
func TestDirectCarriesAllBytes(t *testing.T) {
	a, b := directPair(t)
	sent := make([]byte, 32<<20)
	rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		defer a.Close()
		for rest, size := sent, 0; len(rest) > 0; size = min(3*size+1, len(rest)) {
			if n, err := a.Write(rest[:size]); n != size || err != nil {
				t.Errorf("wrote %d of %d bytes: %v", n, size, err)
				return
			}
			rest = rest[size:]
		}
	}()
	if got, err := io.ReadAll(b); err != nil || !bytes.Equal(got, sent) {
		t.Fatalf("read %d of %d bytes: %v", len(got), len(sent), err)
	}
}

func TestDirectErrors(t *testing.T) {
	a, b := directPair(t)
	buf := make([]byte, 1)
	a.SetReadDeadline(time.Now().Add(time.Millisecond))
	if _, err := a.Read(buf); !errors.Is(err, os.ErrDeadlineExceeded) || !os.IsTimeout(err) {
		t.Errorf("after the deadline: %v", err)
	}
	b.Close()
	if _, err := b.Read(buf); !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
	var err error
	for err == nil {
		_, err = a.Write(buf)
	}
	if !errors.Is(err, syscall.EPIPE) && !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("after the peer's Close: %v", err)
	}
}
