package coordinator

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-sockaddr"
	"github.com/hashicorp/memberlist"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
)

// gossipTransport is memberlist's way to the network through the sockets. With certificates, streams are TLS between nodes, and packets are
// sealed with the key of gossip. While a cluster moves to that, both kinds are taken, and each node gets what it has said it understands.
type gossipTransport struct {
	s        *GossipSockets
	log      *slog.Logger
	sealing  func(addr string) sealing
	arrivals *certs.Arrivals
	strange  chan struct{} // one token for each stream of a stranger that is served
	queued   atomic.Int64  // streams of strangers that wait for a token
	told     atomic.Int64  // when a refusal was last logged, nanoseconds

	packets chan *memberlist.Packet
	streams chan net.Conn
	done    chan struct{}
	once    sync.Once
	wg      sync.WaitGroup
}

// sealing is what is known of the packets that a node takes.
type sealing uint8

const (
	sealingUnknown sealing = iota
	takesPlain             // no others
	takesSealed            // perhaps no others
)

func newGossipTransport(s *GossipSockets, sealing func(addr string) sealing, log *slog.Logger) *gossipTransport {
	t := &gossipTransport{
		s: s, log: log, sealing: sealing, strange: make(chan struct{}, maxStrangeStreams),
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), done: make(chan struct{}),
	}
	t.arrivals = &certs.Arrivals{TLS: s.certs.Server(certs.ProtocolGossip), Limit: maxQueuedStreams, Timeout: gossipTCP}
	t.wg.Go(t.readPackets)
	t.wg.Go(t.acceptStreams)
	return t
}

// socketPause is the wait after an error of a socket that may pass, such as too many open files.
const socketPause = 10 * time.Millisecond

// pause tells whether to go on after err.
func (t *gossipTransport) pause() bool {
	select {
	case <-t.done:
		return false
	case <-time.After(socketPause):
		return true
	}
}

func (t *gossipTransport) readPackets() {
	buf := make([]byte, maxPacket)
	for {
		n, from, err := t.s.udp.ReadFrom(buf)
		if err != nil {
			if t.pause() {
				continue
			}
			return
		}
		packet, ok := t.unseal(buf[:n])
		if !ok {
			t.refuse(from, "a packet")
			continue
		}
		select {
		case t.packets <- &memberlist.Packet{Buf: packet, From: from, Timestamp: time.Now()}:
		case <-t.done:
			return
		}
	}
}

// unseal returns a copy of what a packet says; false: it isn't one that this node takes.
func (t *gossipTransport) unseal(packet []byte) ([]byte, bool) {
	if certs.Sealed(packet) {
		if t.s.certs == nil {
			return nil, false
		}
		return t.s.certs.Open(packet)
	}
	return append([]byte(nil), packet...), t.s.mode != certs.Require
}

// refusalPause is the time between two lines in the log about strangers.
const refusalPause = time.Minute

// refuse counts what came from a stranger, and logs one a minute.
func (t *gossipTransport) refuse(from net.Addr, what string) {
	total := t.s.refused.Add(1)
	now, last := time.Now().UnixNano(), t.told.Load()
	if now-last >= int64(refusalPause) && t.told.CompareAndSwap(last, now) {
		t.log.Warn("gossip rejected "+what+" whose certificate or key does not belong to this cluster", "from", from.String(), "refused", total)
	}
}

func (t *gossipTransport) acceptStreams() {
	for {
		conn, err := t.s.tcp.Accept()
		if err != nil {
			if t.pause() {
				continue
			}
			return
		}
		t.wg.Go(func() { t.greet(conn) })
	}
}

// greet gives memberlist a stream once it is known whose it is. Of strangers' streams, which are all those in plaintext, some are served at once
// and others wait, no longer than their sender does.
func (t *gossipTransport) greet(tcp net.Conn) {
	conn, first, err := t.arrivals.Greet(tcp)
	if err != nil {
		if first == certs.RecordHeader { // a handshake that failed
			t.refuse(tcp.RemoteAddr(), "a stream")
		}
		return
	}
	secure, ok := conn.(*tls.Conn)
	switch {
	case ok && !t.s.certs.IsNode(secure.ConnectionState()), !ok && t.s.mode == certs.Require:
		t.refuse(tcp.RemoteAddr(), "a stream")
		conn.Close()
		return
	case !ok:
		if !t.admitStranger() {
			conn.Close()
			return
		}
		conn = &strangeStream{Conn: conn, leave: sync.OnceFunc(func() { <-t.strange })}
	}
	select {
	case t.streams <- conn:
	case <-t.done:
		conn.Close()
	}
}

// admitStranger waits for a token. False: too many wait already, or none came.
func (t *gossipTransport) admitStranger() bool {
	defer t.queued.Add(-1)
	if t.queued.Add(1) > maxQueuedStreams {
		return false
	}
	select {
	case t.strange <- struct{}{}:
		return true
	case <-time.After(gossipTCP):
	case <-t.done:
	}
	return false
}

// strangeStream gives its place back when closed.
type strangeStream struct {
	net.Conn
	leave func()
}

func (s *strangeStream) Close() error {
	s.leave()
	return s.Conn.Close()
}

// FinalAdvertiseAddr implements memberlist.Transport: where it listens, or a private address when that is everywhere.
func (t *gossipTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	at := t.s.tcp.Addr().(*net.TCPAddr)
	ip := at.IP
	if t.s.advertised != nil {
		ip = t.s.advertised
	}
	if ip.IsUnspecified() {
		private, err := sockaddr.GetPrivateIP()
		if err == nil {
			ip = net.ParseIP(private)
		}
		if err != nil || ip == nil {
			return nil, 0, fault.New(fault.Invalid, "gossip listens on all interfaces, but this machine has no private address to advertise to peers; specify one with --advertise")
		}
	}
	if v4 := ip.To4(); v4 != nil {
		ip = v4
	}
	return ip, at.Port, nil
}

// WriteTo implements memberlist.Transport.
func (t *gossipTransport) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return time.Time{}, err
	}
	takes := takesPlain
	switch t.s.mode {
	case certs.Prefer:
		takes = t.sealing(to.String())
	case certs.Require:
		takes = takesSealed
	}
	// Who isn't known yet gets both: it takes the one that it understands, and gossip bears it twice.
	if takes != takesPlain {
		_, err = t.s.udp.WriteTo(t.s.certs.Seal(b), to)
	}
	if takes != takesSealed {
		_, plain := t.s.udp.WriteTo(b, to)
		err = errors.Join(err, plain)
	}
	return time.Now(), err
}

// PacketCh implements memberlist.Transport.
func (t *gossipTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// DialTimeout implements memberlist.Transport.
func (t *gossipTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if t.s.dialer == nil {
		return t.s.net.Dial(ctx, addr, 0)
	}
	return t.s.dialer.Dial(ctx, addr, certs.ProtocolGossip)
}

// StreamCh implements memberlist.Transport.
func (t *gossipTransport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements memberlist.Transport.
func (t *gossipTransport) Shutdown() error {
	t.once.Do(func() {
		close(t.done)
		t.s.Close()
		t.arrivals.Close()
	})
	t.wg.Wait()
	return nil
}

// addr is where peers reach this node.
func (t *gossipTransport) addr() (string, error) {
	ip, port, err := t.FinalAdvertiseAddr("", 0)
	if err != nil {
		return "", err
	}
	return net.JoinHostPort(ip.String(), strconv.Itoa(port)), nil
}
