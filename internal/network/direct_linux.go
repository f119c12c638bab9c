//go:build !race

package network

import (
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// Go announces each system call to its scheduler, in case the call blocks. In a process that was idle, that wakes the runtime's monitor thread,
// which then polls every 20 µs. Between nodes that exchange small messages, this costs more than the calls, although a socket never blocks.

const (
	// announceEvery is how often a connection still announces a call. The monitor also preempts goroutines, so it must not sleep through the
	// work that a message starts.
	announceEvery = 10 * time.Millisecond
	// maxDirectBytes bounds the data of a call that is not announced, which cannot be preempted.
	maxDirectBytes = 64 << 10
)

// Direct returns a connection that reads and writes with less help from the scheduler. It returns any other than a *net.TCPConn unchanged.
func Direct(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	return &directConn{Conn: c, raw: raw}
}

type directConn struct {
	net.Conn
	raw syscall.RawConn
}

// NetConn returns the underlying connection.
func (c *directConn) NetConn() net.Conn { return c.Conn }

var (
	began     = time.Now()
	announced atomic.Int64 // when the last call of any connection was, as a time.Duration since began
)

// call reads or writes. It reports errno EAGAIN if the socket is not ready.
func call(trap, fd uintptr, p []byte) (int, syscall.Errno) {
	for {
		var n uintptr
		var errno syscall.Errno
		if now := time.Since(began); now-time.Duration(announced.Load()) >= announceEvery || trap == syscall.SYS_WRITE && len(p) > maxDirectBytes {
			announced.Store(int64(now))
			n, _, errno = syscall.Syscall(trap, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
		} else {
			n, _, errno = syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
		}
		if errno == 0 {
			return int(n), 0
		} else if errno != syscall.EINTR {
			return 0, errno
		}
	}
}

func (c *directConn) Read(p []byte) (n int, err error) {
	if len(p) == 0 {
		return c.Conn.Read(p)
	}
	var errno syscall.Errno
	err = c.raw.Read(func(fd uintptr) bool {
		n, errno = call(syscall.SYS_READ, fd, p)
		return errno != syscall.EAGAIN
	})
	if err == nil && errno == 0 && n == 0 {
		return 0, io.EOF
	}
	return n, c.failure("read", err, errno)
}

func (c *directConn) Write(p []byte) (n int, err error) {
	var errno syscall.Errno
	err = c.raw.Write(func(fd uintptr) bool {
		for errno = 0; n < len(p) && errno == 0; {
			var more int
			more, errno = call(syscall.SYS_WRITE, fd, p[n:])
			n += more
		}
		return errno != syscall.EAGAIN
	})
	return n, c.failure("write", err, errno)
}

// failure returns the error that package net would.
func (c *directConn) failure(op string, err error, errno syscall.Errno) error {
	if err != nil || errno == 0 {
		return err
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, errno)}
}
