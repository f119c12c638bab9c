package machine

import (
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

// maxUnread bounds the bytes that one end of a connection has not read. A write beyond it resets the connection instead of blocking: callers
// write with a mutex held, and a goroutine that waits for a mutex stops the bubble's clock.
const maxUnread = 64 << 20

// conn is one end of a TCP connection.
type conn struct {
	owner *Process
	at    netip.AddrPort
	peer  *conn
	limit time.Duration // how long sent data may stay unacknowledged; 0: indefinitely
	wake  chan struct{} // tells the reader that something has changed

	segments      []segment // that the peer has sent
	unread        int       // their bytes
	sent, lost    uint32    // segments
	closed, reset bool
	readBy        time.Time
	writeBy       time.Time
	stalled       time.Time // since when sent data has been unable to reach the peer; zero: it can
}

type segment struct {
	data    []byte
	arrives time.Time
}

func (c *conn) Read(b []byte) (int, error) {
	for {
		c.owner.net.mu.Lock()
		n, retry, err := c.tryRead(b)
		c.owner.net.mu.Unlock()
		if n > 0 || err != nil || len(b) == 0 {
			if err != nil {
				ring(c.wake) // another goroutine may be reading too
			}
			return n, err
		}
		if retry.IsZero() {
			<-c.wake
			continue
		}
		timer := time.NewTimer(time.Until(retry))
		select {
		case <-c.wake:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// tryRead reads what has arrived. If nothing has, it returns the time at which that changes without a wakeup, or zero.
func (c *conn) tryRead(b []byte) (n int, retry time.Time, err error) {
	now, network := time.Now(), c.owner.net
	if network.reaches(c.owner.ip, c.peer.owner.ip) {
		c.stalled = time.Time{}
	}
	retry = c.readBy
	switch {
	case c.closed:
		return 0, retry, opError("read", net.ErrClosed)
	case c.reset || c.owner.dead:
		return 0, retry, opError("read", syscall.ECONNRESET)
	case !c.readBy.IsZero() && !now.Before(c.readBy):
		return 0, retry, opError("read", os.ErrDeadlineExceeded)
	case c.limit > 0 && !c.stalled.IsZero():
		giveUp := c.stalled.Add(c.limit)
		if !now.Before(giveUp) {
			c.reset = true
			return 0, retry, opError("read", syscall.ETIMEDOUT)
		}
		retry = earlier(retry, giveUp)
	}
	if !network.reaches(c.peer.owner.ip, c.owner.ip) {
		return 0, retry, nil
	}
	for len(c.segments) > 0 && n < len(b) && !c.segments[0].arrives.After(now) {
		first := &c.segments[0]
		copied := copy(b[n:], first.data)
		n, c.unread = n+copied, c.unread-copied
		if first.data = first.data[copied:]; len(first.data) == 0 {
			first.data, c.segments = nil, c.segments[1:]
		}
	}
	switch {
	case n > 0:
		return n, retry, nil
	case len(c.segments) > 0:
		return 0, earlier(retry, c.segments[0].arrives), nil
	case c.peer.owner.dead || c.peer.reset:
		return 0, retry, opError("read", syscall.ECONNRESET)
	case c.peer.closed:
		return 0, retry, io.EOF
	}
	return 0, retry, nil
}

// earlier returns the earlier of two times, of which the first may be zero for never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

func (c *conn) Write(b []byte) (int, error) {
	network := c.owner.net
	network.mu.Lock()
	defer network.mu.Unlock()
	reaches := network.reaches(c.owner.ip, c.peer.owner.ip)
	if c.peer.unread+len(b) > maxUnread {
		c.reset, c.peer.reset = true, true
		network.wakeAll()
	}
	switch {
	case c.closed:
		return 0, opError("write", net.ErrClosed)
	case c.reset || c.owner.dead || reaches && c.endHasArrived():
		return 0, opError("write", syscall.EPIPE)
	case !c.writeBy.IsZero() && !time.Now().Before(c.writeBy):
		return 0, opError("write", os.ErrDeadlineExceeded)
	case len(b) == 0:
		return 0, nil
	case !reaches && c.stalled.IsZero():
		c.stalled = time.Now()
		ring(c.wake)
	}
	arrives := network.arrival()
	if c.sent++; network.transmit(c.owner.ip, c.peer.owner.ip, len(b)) {
		c.lost, arrives = c.lost+1, arrives.Add(retransmitAfter)
	}
	c.peer.segments = append(c.peer.segments, segment{slices.Clone(b), arrives})
	c.peer.unread += len(b)
	if len(c.peer.segments) == 1 { // otherwise the reader already waits for an earlier segment
		ring(c.peer.wake)
	}
	return len(b), nil
}

// retransmitAfter is the shortest retransmission timeout of Linux.
const retransmitAfter = 200 * time.Millisecond

// Segments implements network.SegmentCounter.
func (c *conn) Segments() (sent, lost uint32) {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	return c.sent, c.lost
}

// endHasArrived reports whether the peer is gone, and this end can know that. A write must not fail while a read still waits for the peer's last
// data: gRPC retries without a pause until its reader has failed too, which would stop the bubble's clock.
func (c *conn) endHasArrived() bool {
	inTransit := slices.ContainsFunc(c.segments, func(s segment) bool { return s.arrives.After(time.Now()) })
	return (c.peer.closed || c.peer.owner.dead) && !inTransit && c.owner.net.reaches(c.peer.owner.ip, c.owner.ip)
}

func (c *conn) Close() error {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	if c.closed {
		return opError("close", net.ErrClosed)
	}
	c.close()
	return nil
}

func (c *conn) close() {
	c.closed, c.segments = true, nil
	delete(c.owner.net.conns, c)
	ring(c.wake)
	ring(c.peer.wake)
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.at) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.at) }

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetWriteDeadline(t) // never fails
	return c.SetReadDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	c.readBy = t
	ring(c.wake)
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	c.writeBy = t
	return nil
}
