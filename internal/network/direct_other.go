//go:build !linux || race

package network

import "net"

// Direct returns the connection. The race detector needs to see the ordinary reads and writes.
func Direct(c net.Conn) net.Conn { return c }
