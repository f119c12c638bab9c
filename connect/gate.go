package connect

import (
	"net"
	"sync"
)

// readAhead is how many bytes a client library may have read that the source hasn't taken yet.
const readAhead = 32 << 20

// Gate bounds the memory of client libraries that read messages ahead by their number, whatever their size: it stops reading from the connection. What
// protocols add to messages isn't counted exactly, which Idle sets right.
type Gate struct {
	mu          sync.Mutex
	room        sync.Cond
	read, taken int64
}

// NewGate returns a gate for one connection at a time.
func NewGate() *Gate {
	g := &Gate{}
	g.room.L = &g.mu
	return g
}

// Conn returns the connection with the gate before its reader.
func (g *Gate) Conn(c net.Conn) net.Conn { return &gatedConn{Conn: c, gate: g} }

// Took says that a message of n bytes has left the library.
func (g *Gate) Took(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.taken += int64(n)
	g.room.Broadcast()
}

// Idle says that the library has no message.
func (g *Gate) Idle() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.taken = g.read
	g.room.Broadcast()
}

type gatedConn struct {
	net.Conn
	gate   *Gate
	closed bool // guarded by gate.mu
}

func (c *gatedConn) Read(b []byte) (int, error) {
	g := c.gate
	g.mu.Lock()
	for g.read-g.taken > readAhead && !c.closed {
		g.room.Wait()
	}
	g.mu.Unlock()
	n, err := c.Conn.Read(b)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.read += int64(n)
	return n, err
}

func (c *gatedConn) Close() error {
	c.gate.mu.Lock()
	c.closed = true
	c.gate.room.Broadcast()
	c.gate.mu.Unlock()
	return c.Conn.Close()
}
