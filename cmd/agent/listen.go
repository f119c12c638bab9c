package agent

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/millrace/millrace/internal/retry"
)

const (
	// maxDatagram is the largest that UDP has.
	maxDatagram = 64 << 10
	// datagramBuffer is how much may lie in the system's buffer of a port, which the system may make less: a burst comes faster than anybody reads.
	datagramBuffer = 8 << 20
	// maxConns bounds the connections to a port.
	maxConns = 1000
	// greetTime is how long a sender may take to begin, TLS included.
	greetTime = 30 * time.Second
	// connIdle is how long a connection may be silent: senders that vanish don't end theirs.
	connIdle = time.Hour
)

// serveMessages takes the messages of a connection, which next reads, until it ends. What it had sent before an error is taken too.
func serveMessages(ctx context.Context, conn net.Conn, log *slog.Logger, next func(*bufio.Reader) ([]byte, error), take func(message []byte)) {
	r := bufio.NewReaderSize(conn, 64<<10)
	for first := true; ctx.Err() == nil; first = false {
		if err := conn.SetReadDeadline(time.Now().Add(connIdle)); err != nil {
			return
		}
		var message []byte
		var err error
		if first {
			err = checkPlain(r)
		}
		if err == nil {
			message, err = next(r)
			take(message)
		}
		if err != nil {
			if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
				log.Warn("a connection ended", "to", conn.LocalAddr().String(), "from", conn.RemoteAddr().String(), "error", err)
			}
			return
		}
	}
}

// serveDatagrams takes what comes to a port until ctx ends. A message is valid until take returns.
func serveDatagrams(ctx context.Context, addr string, take func(message []byte, from string)) error {
	var l net.ListenConfig
	conn, err := l.ListenPacket(ctx, "udp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if u, ok := conn.(*net.UDPConn); ok {
		for size := datagramBuffer; size >= maxDatagram && u.SetReadBuffer(size) != nil; size /= 2 { // some systems refuse what is more than they allow
		}
	}
	buf := make([]byte, maxDatagram)
	for ctx.Err() == nil {
		n, from, err := conn.ReadFrom(buf)
		if err != nil {
			_ = retry.Pause(ctx, firstPause)
			continue
		}
		take(buf[:n], hostOf(from))
	}
	return nil
}

// sender is what a record calls the machine at an address, where its message doesn't say: this one by its name.
func (c *Config) sender(addr string) string {
	if net.ParseIP(addr).IsLoopback() {
		return orElse(c.Host, addr)
	}
	return addr
}

func hostOf(a net.Addr) string {
	host, _, err := net.SplitHostPort(a.String())
	if err != nil {
		return a.String()
	}
	return host
}
