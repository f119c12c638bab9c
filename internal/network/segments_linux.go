package network

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// Segments returns how many TCP segments with data a connection has sent, and how many of them were lost. The counts wrap around. ok is false if the
// connection is closed, or is not a socket.
func Segments(c net.Conn) (sent, lost uint32, ok bool) {
	for {
		wrapper, wraps := c.(interface{ NetConn() net.Conn })
		if !wraps {
			break
		}
		c = wrapper.NetConn()
	}
	socket, ok := c.(syscall.Conn)
	if !ok {
		return 0, 0, false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0, 0, false
	}
	var info *unix.TCPInfo
	if raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) }) != nil || err != nil {
		return 0, 0, false
	}
	// A busy peer acknowledges late, which causes retransmissions without loss. It reports those as duplicates.
	return info.Data_segs_out, info.Total_retrans - min(info.Dsack_dups, info.Total_retrans), true
}
