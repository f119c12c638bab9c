package coordinator

import (
	"net"
	"sync/atomic"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/network"
)

// GossipSockets is the port that gossip uses, TCP and UDP, taken before the coordinator runs so that a port in use is
// told at once and a free one has its number.
type GossipSockets struct {
	net        network.Network
	tcp        net.Listener
	udp        net.PacketConn
	advertised net.IP // nil: where it listens
	certs      *certs.Store
	mode       certs.Mode
	dialer     *certs.Dialer
	refused    atomic.Uint64
}

const (
	portTries = 10 // a free port is free on TCP; its UDP side may not be
	maxPacket = 65536
	// maxStrangeStreams bounds the streams of whoever hasn't shown a node's certificate: each may make this node read 20 MiB.
	maxStrangeStreams = 16
	// maxQueuedStreams may wait for that, and as many for their first byte or handshake: all nodes of a large cluster may come at once.
	maxQueuedStreams = 256
)

// ListenGossip takes HOST:PORT; port 0 takes a free one. Unavailable: it can't be had.
func ListenGossip(on network.Network, addr string) (*GossipSockets, error) {
	_, port, err := splitAddress(addr)
	if err != nil {
		return nil, err
	}
	for try := 1; ; try++ {
		s, err := listenGossip(on, addr)
		if err == nil {
			return s, nil
		}
		if port != 0 || try == portTries {
			return nil, fault.Wrap(fault.Unavailable, err, "listening for gossip at %s", addr)
		}
	}
}

func listenGossip(on network.Network, addr string) (*GossipSockets, error) {
	tcp, err := on.Listen(addr)
	if err != nil {
		return nil, err
	}
	udp, err := on.ListenPacket(tcp.Addr().String())
	if err != nil {
		_ = tcp.Close()
		return nil, err
	}
	return &GossipSockets{net: on, tcp: tcp, udp: udp}, nil
}

// Secure has gossip take and make connections as mode says. Call it before the coordinator runs.
func (s *GossipSockets) Secure(store *certs.Store, mode certs.Mode, dialer *certs.Dialer) {
	s.certs, s.mode, s.dialer = store, mode, dialer
}

// Refused counts the streams and packets that weren't from a node of the cluster.
func (s *GossipSockets) Refused() uint64 { return s.refused.Load() }

// Advertise has peers told of another address than the one that gossip listens on, unless ip is nil. Call it before the coordinator runs.
func (s *GossipSockets) Advertise(ip net.IP) { s.advertised = ip }

// Addr is HOST:PORT as bound.
func (s *GossipSockets) Addr() string { return s.tcp.Addr().String() }

// TCPAddr is the same as an address.
func (s *GossipSockets) TCPAddr() *net.TCPAddr { return s.tcp.Addr().(*net.TCPAddr) }

// Close gives the port back. It may be called twice, and after Run, which does it too.
func (s *GossipSockets) Close() {
	_ = s.tcp.Close()
	_ = s.udp.Close()
}
