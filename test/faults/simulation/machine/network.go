// Package machine simulates the network and the disks of a cluster in memory. Everything that waits here waits on a channel or a timer, so
// it works on the clock of a testing/synctest bubble. The package never touches a real socket.
package machine

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Network connects processes, which are identified by the IP address of their machine.
type Network struct {
	latency time.Duration // the longest delay of a message

	mu        sync.Mutex // guards all state of the network, its processes and their sockets
	rng       *rand.Rand
	processes map[netip.Addr]*Process // the running process of each machine
	off       map[netip.Addr]bool     // machines without power
	cut       map[[2]netip.Addr]bool  // by sender and receiver
	conns     map[*conn]bool          // the ends that are open
	loss      map[netip.Addr]float64  // the fraction of a machine's packets that are lost, in both directions
	traffic   map[netip.Addr]*Traffic
	lastPort  uint16
}

// NewNetwork returns a network that delays each message by half of latency to all of it.
func NewNetwork(seed uint64, latency time.Duration) *Network {
	return &Network{
		latency: latency, rng: rand.New(rand.NewPCG(seed, 0)),
		processes: map[netip.Addr]*Process{}, off: map[netip.Addr]bool{}, cut: map[[2]netip.Addr]bool{}, conns: map[*conn]bool{},
		loss: map[netip.Addr]float64{}, traffic: map[netip.Addr]*Traffic{},
	}
}

// Process is the network as one process sees it. It implements network.Network.
type Process struct {
	net       *Network
	ip        netip.Addr
	dead      bool
	listeners map[uint16]*listener
	packets   map[uint16]*packetConn
}

// Start powers a machine on and starts a process on it. The connections of its previous process are reset.
func (n *Network) Start(ip string) *Process {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := &Process{net: n, ip: netip.MustParseAddr(ip), listeners: map[uint16]*listener{}, packets: map[uint16]*packetConn{}}
	n.processes[p.ip] = p
	delete(n.off, p.ip)
	n.wakeAll()
	return p
}

// Kill disconnects the process permanently. Its goroutines may keep running, but nothing that they send arrives. Its peers find their
// connections reset and its ports closed. With powerLoss they get no answer at all until the machine starts again.
func (p *Process) Kill(powerLoss bool) {
	n := p.net
	n.mu.Lock()
	defer n.mu.Unlock()
	p.dead = true
	delete(n.processes, p.ip)
	n.off[p.ip] = powerLoss
	n.wakeAll()
}

// Cut stops or resumes the traffic from one machine to another. Packets are lost meanwhile, and the data of connections is held back.
func (n *Network) Cut(from, to string, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[[2]netip.Addr{netip.MustParseAddr(from), netip.MustParseAddr(to)}] = cut
	n.wakeAll()
}

// Lose makes a machine lose a fraction of its packets. The data of a connection arrives all the same, after a retransmission.
func (n *Network) Lose(ip string, fraction float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.loss[netip.MustParseAddr(ip)] = fraction
}

// Traffic counts what a machine has sent and received. A message is a write to a connection, or a UDP packet.
type Traffic struct{ Sent, Received, Bytes int }

// Traffic returns the counts of a machine since the network was created.
func (n *Network) Traffic(ip string) Traffic {
	n.mu.Lock()
	defer n.mu.Unlock()
	return *n.trafficOf(netip.MustParseAddr(ip))
}

func (n *Network) trafficOf(ip netip.Addr) *Traffic {
	if n.traffic[ip] == nil {
		n.traffic[ip] = &Traffic{}
	}
	return n.traffic[ip]
}

// transmit counts a message, and reports whether it is lost.
func (n *Network) transmit(from, to netip.Addr, bytes int) (lost bool) {
	sender, receiver := n.trafficOf(from), n.trafficOf(to)
	sender.Sent, receiver.Received = sender.Sent+1, receiver.Received+1
	sender.Bytes, receiver.Bytes = sender.Bytes+bytes, receiver.Bytes+bytes
	loss := max(n.loss[from], n.loss[to])
	return loss > 0 && from != to && n.rng.Float64() < loss
}

// Reset breaks the connections of a machine, and discards the data that is in transit on them.
func (n *Network) Reset(ip string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	at := netip.MustParseAddr(ip)
	for c := range n.conns {
		if c.owner.ip == at || c.peer.owner.ip == at {
			c.reset, c.peer.reset = true, true
		}
	}
	n.wakeAll()
}

func (n *Network) wakeAll() {
	for c := range n.conns {
		ring(c.wake)
	}
}

func ring(bell chan struct{}) {
	select {
	case bell <- struct{}{}:
	default:
	}
}

func (n *Network) reaches(from, to netip.Addr) bool {
	return !n.off[from] && !n.off[to] && !n.cut[[2]netip.Addr{from, to}]
}

// arrival returns the time at which a message that is sent now arrives.
func (n *Network) arrival() time.Time {
	return time.Now().Add(n.latency/2 + time.Duration(n.rng.Int64N(int64(n.latency/2)+1)))
}

func opError(op string, err error) error { return &net.OpError{Op: op, Net: "tcp", Err: err} }

// bind returns the port of a local address, which must not be in use.
func bind[S any](p *Process, bound map[uint16]*S, addr string) (netip.AddrPort, error) {
	at, err := netip.ParseAddrPort(addr)
	switch {
	case err != nil:
		return at, opError("listen", err)
	case at.Addr() != p.ip || at.Port() == 0:
		return at, opError("listen", syscall.EADDRNOTAVAIL)
	case bound[at.Port()] != nil:
		return at, opError("listen", syscall.EADDRINUSE)
	}
	return at, nil
}

// backlog bounds the connections that wait for Accept, and the packets that wait for ReadFrom.
const backlog = 256

// Listen implements network.Network.
func (p *Process) Listen(addr string) (net.Listener, error) {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	at, err := bind(p, p.listeners, addr)
	if err != nil {
		return nil, err
	}
	l := &listener{owner: p, at: at, waiting: make(chan *conn, backlog), closed: make(chan struct{})}
	p.listeners[at.Port()] = l
	return l, nil
}

const (
	synInterval = 200 * time.Millisecond // between attempts to connect to a machine that does not answer
	synAttempts = 600
)

// Dial implements network.Network. Host names are not resolved.
func (p *Process) Dial(ctx context.Context, addr string, limit time.Duration) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, opError("dial", err)
	}
	for range synAttempts {
		if c, err := p.connect(to, limit); c != nil || err != nil {
			return c, err
		}
		select {
		case <-ctx.Done():
			return nil, opError("dial", ctx.Err())
		case <-time.After(synInterval):
		}
	}
	return nil, opError("dial", syscall.ETIMEDOUT)
}

// connect returns neither a connection nor an error if the machine does not answer.
func (p *Process) connect(to netip.AddrPort, limit time.Duration) (net.Conn, error) {
	n := p.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if p.dead || !n.reaches(p.ip, to.Addr()) || !n.reaches(to.Addr(), p.ip) {
		return nil, nil
	}
	server := n.processes[to.Addr()]
	if server == nil || server.listeners[to.Port()] == nil {
		return nil, opError("dial", syscall.ECONNREFUSED)
	}
	n.lastPort = n.lastPort%30000 + 1
	near := &conn{owner: p, at: netip.AddrPortFrom(p.ip, 32000+n.lastPort), limit: limit, wake: make(chan struct{}, 1)}
	far := &conn{owner: server, at: to, peer: near, wake: make(chan struct{}, 1)}
	near.peer = far
	select {
	case server.listeners[to.Port()].waiting <- far:
		n.conns[near], n.conns[far] = true, true
		return near, nil
	default:
		return nil, nil
	}
}

type listener struct {
	owner   *Process
	at      netip.AddrPort
	waiting chan *conn
	closed  chan struct{}
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.waiting:
		return c, nil
	case <-l.closed:
		return nil, opError("accept", net.ErrClosed)
	}
}

func (l *listener) Close() error {
	l.owner.net.mu.Lock()
	defer l.owner.net.mu.Unlock()
	if l.owner.listeners[l.at.Port()] != l {
		return opError("close", net.ErrClosed)
	}
	delete(l.owner.listeners, l.at.Port())
	close(l.closed)
	for {
		select {
		case c := <-l.waiting:
			c.close()
		default:
			return nil
		}
	}
}

// ListenPacket implements network.Network.
func (p *Process) ListenPacket(addr string) (net.PacketConn, error) {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	at, err := bind(p, p.packets, addr)
	if err != nil {
		return nil, err
	}
	c := &packetConn{owner: p, at: at, waiting: make(chan packet, backlog), closed: make(chan struct{})}
	p.packets[at.Port()] = c
	return c, nil
}

type packet struct {
	from netip.AddrPort
	data []byte
}

// packetConn is a UDP port. Its packets arrive without delay, and it has no deadlines.
type packetConn struct {
	owner   *Process
	at      netip.AddrPort
	waiting chan packet
	closed  chan struct{}
}

func (c *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	select {
	case p := <-c.waiting:
		return copy(b, p.data), net.UDPAddrFromAddrPort(p.from), nil
	case <-c.closed:
		return 0, nil, opError("read", net.ErrClosed)
	}
}

func (c *packetConn) WriteTo(b []byte, addr net.Addr) (int, error) {
	to, err := netip.ParseAddrPort(addr.String())
	if err != nil {
		return 0, opError("write", err)
	}
	n := c.owner.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.processes[to.Addr()]; p != nil && p.packets[to.Port()] != nil && !c.owner.dead && n.reaches(c.owner.ip, p.ip) && !n.transmit(c.owner.ip, p.ip, len(b)) {
		select {
		case p.packets[to.Port()].waiting <- packet{c.at, slices.Clone(b)}:
		default:
		}
	}
	return len(b), nil
}

func (c *packetConn) Close() error {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	if c.owner.packets[c.at.Port()] != c {
		return opError("close", net.ErrClosed)
	}
	delete(c.owner.packets, c.at.Port())
	close(c.closed)
	return nil
}

func (c *packetConn) LocalAddr() net.Addr              { return net.UDPAddrFromAddrPort(c.at) }
func (c *packetConn) SetDeadline(time.Time) error      { return os.ErrNoDeadline }
func (c *packetConn) SetReadDeadline(time.Time) error  { return os.ErrNoDeadline }
func (c *packetConn) SetWriteDeadline(time.Time) error { return os.ErrNoDeadline }
