//go:build !linux

package network

import "net"

// Segments is available only on Linux.
func Segments(net.Conn) (sent, lost uint32, ok bool) { return 0, 0, false }
