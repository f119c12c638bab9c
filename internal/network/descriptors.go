package network

import "net"

// A store that cannot open a file stops its node, so clients must not be able to use up the process's file descriptors. The kernel always assigns
// the lowest free descriptor. Refusing the connections that get a high one therefore keeps all higher ones free, whatever uses the others.

// Rank says in which order connections are refused as descriptors run out, so that one port cannot lock out the more important ones.
type Rank int

// The ranks, from the last to be refused.
const (
	Peers   Rank = iota // gRPC, Raft and gossip
	Probes              // HTTP, which has the health checks
	Clients             // PostgreSQL and Kafka
	Idle                // HTTP connections between requests
)

// maxReserve is more than two stores and the connections to other nodes ever need.
const maxReserve = 6000

// Reserve returns how many descriptors no accepted connection may use.
func Reserve() int { return min(descriptorLimit()/3, maxReserve) }

// Crowds reports whether too few descriptors were left for a rank when a connection was accepted.
func (r Rank) Crowds(c net.Conn) bool {
	fd, ok := descriptorOf(c)
	return ok && fd >= descriptorLimit()-Reserve()-int(r)*Reserve()/8
}

// Limit returns a listener that closes the new connections for which too few descriptors are left. It calls accepted, which may be nil, with the others.
func (r Rank) Limit(l net.Listener, accepted func(net.Conn)) net.Listener {
	return limitedListener{l, r, accepted}
}

type limitedListener struct {
	net.Listener
	rank     Rank
	accepted func(net.Conn)
}

// Accept implements net.Listener.
func (l limitedListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if !l.rank.Crowds(c) {
			if l.accepted != nil {
				l.accepted(c)
			}
			return c, nil
		}
		_ = c.Close()
	}
}
