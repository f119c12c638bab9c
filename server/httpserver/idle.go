package httpserver

import (
	"container/list"
	"crypto/tls"
	"net"
	"net/http"
	"sync"

	"github.com/millrace/millrace/internal/network"
)

// idleConns lists the connections that have no request. It has at most one entry for each open connection.
type idleConns struct {
	mu      sync.Mutex
	oldest  list.List // of net.Conn
	entries map[net.Conn]*list.Element
}

// track is http.Server.ConnState.
func (ic *idleConns) track(c net.Conn, state http.ConnState) {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	if e := ic.entries[c]; e != nil {
		ic.oldest.Remove(e)
		delete(ic.entries, c)
	}
	if state == http.StateNew || state == http.StateIdle {
		ic.entries[c] = ic.oldest.PushBack(c)
	}
}

// takeOldest removes the oldest eighth. With fewer, new connections would soon need high descriptors again, and those would add up.
func (ic *idleConns) takeOldest() (out []net.Conn) {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	for range (ic.oldest.Len() + 7) / 8 {
		c := ic.oldest.Remove(ic.oldest.Front()).(net.Conn)
		delete(ic.entries, c)
		out = append(out, c)
	}
	return out
}

// MakeRoom closes the connections that have been idle the longest, if a new one shows that file descriptors are running out.
func (s *Server) MakeRoom(accepted net.Conn) {
	if !network.Idle.Crowds(accepted) {
		return
	}
	for _, c := range s.idle.takeOldest() {
		if secure, ok := c.(*tls.Conn); ok { // closing that would wait for the client
			c = secure.NetConn()
		}
		_ = c.Close()
	}
}
