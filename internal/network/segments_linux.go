package network

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

func socketSegments(c net.Conn) (sent, lost uint32, ok bool) {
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
