package network

import "net"

// SegmentCounter is a connection that counts its own segments, as a simulated one does.
type SegmentCounter interface {
	Segments() (sent, lost uint32)
}

// Segments returns how many TCP segments with data a connection has sent, and how many of them were lost. The counts wrap around. ok is false if the
// connection is closed, or has no counts.
func Segments(c net.Conn) (sent, lost uint32, ok bool) {
	switch c := c.(type) {
	case SegmentCounter:
		sent, lost = c.Segments()
		return sent, lost, true
	case interface{ NetConn() net.Conn }:
		return Segments(c.NetConn())
	}
	return socketSegments(c)
}
