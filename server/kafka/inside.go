package kafka

import (
	"errors"
	"net"
	"strconv"
)

// maxInside is how many connections without a socket there may be, besides Config.MaxConnections: clients can't take the node's own tasks their place.
const maxInside = 10_000

// Dial returns a connection to this server that has no socket: for what nodes do by themselves, wherever the server listens. name tells in the log who
// it is. It may do everything, and it alone may use the names that begin with ownPrefix.
func (s *Server) Dial(name string) (net.Conn, error) {
	here, there := net.Pipe()
	// Each has an address of its own, by which what it holds of the node's memory is counted.
	c := s.enter(insideConn{there, insideAddr(name + "#" + strconv.FormatUint(s.dialed.Add(1), 10))}, true)
	if c == nil {
		here.Close()
		return nil, errors.New("this node is not accepting more Kafka connections")
	}
	go s.attend(c)
	return here, nil
}

// insideConn is the server's end of a connection without a socket.
type insideConn struct {
	net.Conn
	addr insideAddr
}

// RemoteAddr implements net.Conn.
func (c insideConn) RemoteAddr() net.Addr { return c.addr }

type insideAddr string

func (insideAddr) Network() string  { return "inside" }
func (a insideAddr) String() string { return string(a) }

// ownPrefix begins the names of groups and transactional ids that are the cluster's own.
const ownPrefix = "_source/"
