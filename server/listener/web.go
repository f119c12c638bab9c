package listener

import (
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/lifetime"
)

// webListener accepts both TLS connections, which support HTTP/2, and plaintext connections. A slow handshake does not delay other
// connections.
type webListener struct {
	net.Listener
	arrivals *certs.Arrivals
	conns    chan net.Conn
	once     sync.Once
	done     chan struct{}
}

// Web returns the listener for an HTTP server on tcp, which accepts both TLS and plaintext if there are certificates. Its goroutine belongs to
// scope and ends when tcp is closed.
func Web(tcp net.Listener, store *certs.Store, scope *lifetime.Scope) net.Listener {
	if store == nil {
		return tcp
	}
	l := &webListener{
		Listener: tcp, conns: make(chan net.Conn), done: make(chan struct{}),
		arrivals: &certs.Arrivals{TLS: store.Server(certs.ProtocolGRPC, certs.ProtocolHTTP), Limit: maxSilent, Timeout: greetingTimeout},
	}
	scope.Go(l.run)
	return l
}

// run greets connections until the port is closed.
func (l *webListener) run() {
	var greeting sync.WaitGroup
	defer greeting.Wait()
	defer l.arrivals.Close()
	for {
		c, err := l.Listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			l.Close()
			return
		}
		if err != nil { // out of file descriptors; wait for some to be closed
			time.Sleep(10 * time.Millisecond)
			continue
		}
		greeting.Go(func() {
			c, _, err := l.arrivals.Greet(c)
			if err != nil {
				return
			}
			select {
			case l.conns <- c:
			case <-l.done:
				c.Close()
			}
		})
	}
}

// Accept implements net.Listener.
func (l *webListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *webListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return Close(l.Listener)
}

// Close closes a listener that may be closed already.
func Close(l io.Closer) error {
	if err := l.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}
