package discovery

import (
	"context"
	"net"
	"slices"

	"github.com/miekg/dns"
)

// lastResponse keeps what a net.Resolver has received on its last connection. It is for lookups that send one query at a time.
type lastResponse struct {
	dial     func(ctx context.Context, network, address string) (net.Conn, error) // may be nil
	received []byte                                                               // at most one message of 64 KiB
	prefix   int                                                                  // the bytes of its length, which TCP sends first
}

func (l *lastResponse) connect(ctx context.Context, network, address string) (net.Conn, error) {
	dial := l.dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	l.received, l.prefix = nil, 0
	c, err := dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	if udp, ok := c.(*net.UDPConn); ok { // the resolver recognizes it by its methods
		return recordedUDP{udp, l}, nil
	}
	l.prefix = 2
	return recordedTCP{c, l}, nil
}

type recordedUDP struct {
	*net.UDPConn
	into *lastResponse
}

// Read keeps a datagram until the next read, which follows if the resolver finds that it does not answer the query.
func (c recordedUDP) Read(p []byte) (int, error) {
	n, err := c.UDPConn.Read(p)
	c.into.received = slices.Clone(p[:n])
	return n, err
}

type recordedTCP struct {
	net.Conn
	into *lastResponse
}

func (c recordedTCP) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.into.received = append(c.into.received, p[:n]...)
	return n, err
}

// answers returns the records of a type, if the response reports success.
func (l *lastResponse) answers(typ uint16) ([]dns.RR, error) {
	var m dns.Msg
	if err := m.Unpack(l.received[min(l.prefix, len(l.received)):]); err != nil || m.Rcode != dns.RcodeSuccess {
		return nil, err
	}
	return slices.DeleteFunc(m.Answer, func(r dns.RR) bool { return r.Header().Rrtype != typ }), nil
}
