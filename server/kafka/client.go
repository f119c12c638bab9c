package kafka

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/millrace/millrace/server/kafka/fetch"
)

// client is the sender of a request, as the handlers see it. It is immutable. Its methods in rights.go authorize the request.
type client struct {
	*connState
	view  *clusterView
	audit Auditor

	id      string          // the client ID of the request: any text, or none
	host    string          // its IP address
	is      identity        // as of the arrival of the request
	ctx     context.Context // the connection's context, with that identity
	request int16           // the request's API key
	rule    rule            // the privileges that the request needs
}

// connState is the part of a connection that handlers may use.
type connState struct {
	turn   uint64        // increases with each connection
	socket net.Conn      // as it was accepted
	inside bool          // the node itself has opened it; see Server.Dial
	eof    chan struct{} // closed when no more requests arrive

	fetches  fetch.Conn
	widening atomic.Uint64 // the last widening of a table that the client was notified of; see widenedError
}
