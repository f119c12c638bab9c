// Package proxy is a TCP proxy on 127.0.0.1 that injects network faults between a connector and its server.
package proxy

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Proxy forwards connections to one address. Its methods are safe for concurrent use.
type Proxy struct {
	Addr string // host:port at which the proxy listens

	target   atomic.Pointer[string]
	delay    atomic.Int64
	rate     atomic.Int64
	full     atomic.Bool
	received atomic.Int64
	lose     atomic.Pointer[func(request []byte) bool]
	lost     atomic.Int64
	hold     atomic.Pointer[hold]
	held     atomic.Int64
	workers  sync.WaitGroup

	mu     sync.Mutex
	conns  map[net.Conn]bool
	closed bool
}

// Start starts a proxy for target, a host:port on this machine. It stops when the test ends.
func Start(t testing.TB, target string) *Proxy {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{Addr: listener.Addr().String(), conns: map[net.Conn]bool{}}
	p.target.Store(&target)
	p.workers.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			p.workers.Go(func() { p.serve(client) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		p.mu.Lock()
		p.closed = true
		p.mu.Unlock()
		p.Fill(false)
		p.Cut()
		p.workers.Wait()
	})
	return p
}

// Redirect closes all current connections and forwards new ones to another address, as a failover does.
func (p *Proxy) Redirect(target string) {
	p.target.Store(&target)
	p.Cut()
}

// Delay holds each chunk of data for d before forwarding it, in both directions.
func (p *Proxy) Delay(d time.Duration) { p.delay.Store(int64(d)) }

// Throttle limits the bytes per second that each connection passes to the server. 0 removes the limit.
func (p *Proxy) Throttle(bytesPerSecond int) { p.rate.Store(int64(bytesPerSecond)) }

// Fill stops or resumes passing data to the server, like a server that does not read while it is full.
func (p *Proxy) Fill(full bool) { p.full.Store(full) }

// Received returns the number of bytes that the proxy has read from clients.
func (p *Proxy) Received() int64 { return p.received.Load() }

type hold struct {
	match    func(request []byte) bool
	released chan struct{}
}

// Hold delays the next chunk from a client for which match returns true. The chunk reaches the server when release is called, even if the client has
// disconnected. The test must call release at least once.
func (p *Proxy) Hold(match func(request []byte) bool) (release func()) {
	h := &hold{match, make(chan struct{})}
	p.hold.Store(h)
	return sync.OnceFunc(func() { close(h.released) })
}

// Held returns the number of chunks that wait because of Hold or Throttle.
func (p *Proxy) Held() int { return int(p.held.Load()) }

// admit waits until the server may receive a chunk.
func (p *Proxy) admit(chunk []byte) {
	n := len(chunk)
	p.received.Add(int64(n))
	if h := p.hold.Load(); h != nil && h.match(chunk) && p.hold.CompareAndSwap(h, nil) {
		p.held.Add(1)
		<-h.released
		p.held.Add(-1)
	}
	if rate := p.rate.Load(); rate > 0 {
		p.held.Add(1)
		time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
		p.held.Add(-1)
	}
	for p.full.Load() {
		time.Sleep(5 * time.Millisecond)
	}
}

// LoseReply loses one reply: the next chunk from a client for which match returns true reaches the server, but the connection closes when the server
// answers. A nil function matches any chunk.
func (p *Proxy) LoseReply(match func(request []byte) bool) {
	if match == nil {
		match = func([]byte) bool { return true }
	}
	p.lose.Store(&match)
}

// Lost returns the number of replies that were lost so far.
func (p *Proxy) Lost() int { return int(p.lost.Load()) }

// Cut closes all current connections. New connections are accepted.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for conn := range p.conns {
		conn.Close()
	}
}

func (p *Proxy) serve(client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", *p.target.Load())
	if err != nil {
		return
	}
	defer server.Close()
	if !p.track(client, true) {
		return
	}
	defer p.track(client, false)

	var doomed atomic.Bool
	p.workers.Go(func() {
		p.forward(client, server, func(chunk []byte) bool {
			p.admit(chunk)
			if match := p.lose.Load(); match != nil && (*match)(chunk) && p.lose.CompareAndSwap(match, nil) {
				doomed.Store(true)
			}
			return true
		})
	})
	p.forward(server, client, func([]byte) bool {
		if doomed.Load() {
			p.lost.Add(1)
			return false
		}
		return true
	})
}

// track adds a connection to those that Cut closes, or removes it. It returns false after the proxy has stopped.
func (p *Proxy) track(conn net.Conn, add bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if delete(p.conns, conn); add {
		p.conns[conn] = true
	}
	return !p.closed
}

// forward copies data until a connection fails or pass returns false. Then it closes the destination, which ends the other direction too.
func (p *Proxy) forward(from, to net.Conn, pass func(chunk []byte) bool) {
	defer to.Close()
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		if err != nil || !pass(buf[:n]) {
			return
		}
		time.Sleep(time.Duration(p.delay.Load()))
		if _, err := to.Write(buf[:n]); err != nil {
			return
		}
	}
}
