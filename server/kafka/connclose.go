package kafka

import (
	"errors"
	"net"
)

// Clients interpret an orderly close before the first response as a wrong TLS or SASL setting, and franz-go then fails its buffered records. They retry
// after a TCP reset. A new connection therefore ends with a reset, also if the process is killed, unless the client itself is at fault.

// errNotServing ends a connection to a node that is starting or stopping.
var errNotServing = errors.New("this node is not serving Kafka clients at the moment")

// resetOnClose sets whether closing a socket sends a reset, which discards unsent data.
func resetOnClose(socket net.Conn, reset bool) {
	linger := -1
	if reset {
		linger = 0
	}
	if tcp, ok := socket.(*net.TCPConn); ok {
		_ = tcp.SetLinger(linger) // fails only if the socket is closed
	}
}

// markServed records that a response other than those of the handshake has been sent.
func (c *conn) markServed() {
	if !c.served {
		c.served = true
		resetOnClose(c.socket, false)
	}
}

// close closes the connection because of err.
func (c *conn) close(err error) {
	if !c.served && (c.srv.ctx.Err() != nil || errors.Is(err, errNotServing)) {
		c.socket.Close() // without the TLS alert, which signals an orderly close
		return
	}
	resetOnClose(c.socket, false)
	c.net.Close()
}
