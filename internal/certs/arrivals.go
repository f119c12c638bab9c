package certs

import (
	"container/list"
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync"
	"time"
)

// Arrivals takes the new connections of a port until they have shown what they are. At most Limit of them wait at once: when one more comes,
// the one that has waited longest is closed, so that silent strangers don't keep those out who speak.
type Arrivals struct {
	TLS     *tls.Config   // from Store.Server; nil: all are plaintext
	Limit   int           // at least 1
	Timeout time.Duration // for the first byte, and the handshake with TLS

	mu      sync.Mutex
	waiting list.List // of net.Conn, the oldest first
}

// Greet reads the first byte of a connection and, if that begins TLS, does the handshake. It returns a *tls.Conn, or a connection in plaintext
// from which first can be read once more. After an error conn is closed; first says then whether a handshake failed.
func (a *Arrivals) Greet(conn net.Conn) (greeted net.Conn, first byte, err error) {
	entry := a.enter(conn)
	defer a.leave(entry)
	defer func() {
		if err != nil {
			conn.Close()
		}
	}()
	if err := conn.SetDeadline(time.Now().Add(a.Timeout)); err != nil {
		return nil, 0, err
	}
	var b [1]byte
	if _, err := io.ReadFull(conn, b[:]); err != nil {
		return nil, 0, err
	}
	greeted = &begun{Conn: conn, first: b[:]}
	if b[0] == RecordHeader && a.TLS != nil {
		secure := tls.Server(greeted, a.TLS)
		if err := secure.HandshakeContext(context.Background()); err != nil { // the deadline bounds it
			return nil, b[0], err
		}
		greeted = secure
	}
	return greeted, b[0], conn.SetDeadline(time.Time{})
}

func (a *Arrivals) enter(conn net.Conn) *list.Element {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.waiting.Len() >= a.Limit {
		a.waiting.Remove(a.waiting.Front()).(net.Conn).Close()
	}
	return a.waiting.PushBack(conn)
}

func (a *Arrivals) leave(entry *list.Element) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.waiting.Remove(entry) // nothing, if it had to make room
}

// Close ends those that wait.
func (a *Arrivals) Close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for e := a.waiting.Front(); e != nil; e = e.Next() {
		e.Value.(net.Conn).Close()
	}
}

// begun is a connection whose first byte was read already.
type begun struct {
	net.Conn
	first []byte
}

func (c *begun) Read(p []byte) (int, error) {
	if len(c.first) > 0 && len(p) > 0 {
		n := copy(p, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.Conn.Read(p)
}
