// Package network is a node's access to the network. A node listens and dials only through a Network, so that a simulation can replace the
// machine's own with one that it can cut.
package network

import (
	"context"
	"net"
	"time"

	"github.com/millrace/millrace/internal/silence"
)

// Network binds and dials addresses of the form HOST:PORT. Its listeners and connections have a *net.TCPAddr, and its packets a *net.UDPAddr.
type Network interface {
	// Listen binds a TCP port.
	Listen(addr string) (net.Listener, error)
	// ListenPacket binds a UDP port.
	ListenPacket(addr string) (net.PacketConn, error)
	// Dial opens a TCP connection, which fails once sent data has stayed unacknowledged for limit; 0 selects the system's default. The error
	// is syscall.ECONNREFUSED if the machine is up and nothing listens on the port.
	Dial(ctx context.Context, addr string, limit time.Duration) (net.Conn, error)
}

// System is the machine's own network.
type System struct{}

// keepalive detects within half a minute that a client has vanished, for example because its machine lost power or a firewall dropped the
// connection.
var keepalive = net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3}

// packetBuffer is the size of the kernel's receive buffer for a UDP port, in bytes.
const packetBuffer = 1 << 20

// Listen implements Network. The listener leaves the Reserve of file descriptors free.
func (System) Listen(addr string) (net.Listener, error) {
	config := net.ListenConfig{KeepAliveConfig: keepalive}
	l, err := config.Listen(context.Background(), "tcp", addr)
	if err != nil {
		return nil, err
	}
	return Peers.Limit(l, nil), nil
}

// ListenPacket implements Network.
func (System) ListenPacket(addr string) (net.PacketConn, error) {
	at, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return nil, err
	}
	udp, err := net.ListenUDP("udp", at)
	if err != nil {
		return nil, err
	}
	_ = udp.SetReadBuffer(packetBuffer) // a smaller buffer loses packets under load, which gossip tolerates
	return udp, nil
}

// Dial implements Network.
func (System) Dial(ctx context.Context, addr string, limit time.Duration) (net.Conn, error) {
	return (&net.Dialer{Control: silence.Control(limit)}).DialContext(ctx, "tcp", addr)
}
