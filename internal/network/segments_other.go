//go:build !linux

package network

import "net"

// socketSegments is available only on Linux.
func socketSegments(net.Conn) (sent, lost uint32, ok bool) { return 0, 0, false }
