package httpsql

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"time"
)

// serveDetached serves a response that may last for days. handle returns false to abort it.
//
// For HTTP/1.1 it takes the connection from net/http, whose buffers and stack would double the memory of an idle subscriber.
func (s *Server) serveDetached(w http.ResponseWriter, r *http.Request, handle func(http.ResponseWriter, *http.Request) bool) {
	var conn net.Conn
	if r.ProtoMajor == 1 && r.ProtoMinor == 1 && r.ContentLength == 0 {
		conn, _, _ = http.NewResponseController(w).Hijack() // if it fails, w is still usable
	}
	if conn == nil {
		if !handle(w, r) {
			panic(http.ErrAbortHandler)
		}
		return
	}
	ctx, cancel := context.WithCancel(s.cfg.Scope.Serving())
	context.AfterFunc(ctx, func() { conn.Close() })
	s.cfg.Scope.Go(func() {
		defer cancel()
		_, _ = conn.Read(make([]byte, 1)) // returns when the client disconnects
	})
	detached := r.WithContext(ctx)
	s.cfg.Scope.Go(func() {
		defer cancel()
		out := &chunkedResponse{Conn: conn, header: http.Header{}, status: http.StatusOK}
		if handle(out, detached) && conn.SetWriteDeadline(time.Now().Add(writeTimeout)) == nil {
			_, _ = out.Write(nil) // an empty chunk ends the response
		}
	})
}

// chunkedResponse is an unbuffered http.ResponseWriter for the last response on a connection.
type chunkedResponse struct {
	net.Conn
	header http.Header // nil once it has been sent
	status int
	buf    []byte // reused for small chunks
}

func (c *chunkedResponse) Header() http.Header { return c.header }

func (c *chunkedResponse) WriteHeader(status int) { c.status = status }

func (c *chunkedResponse) Flush() {}

func (c *chunkedResponse) Write(p []byte) (int, error) {
	buf := c.buf[:0]
	if c.header != nil {
		buf, c.header = c.responseHead(), nil
	}
	buf = append(strconv.AppendInt(buf, int64(len(p)), 16), "\r\n"...)
	if buf = append(append(buf, p...), "\r\n"...); cap(buf) <= keptBytes {
		c.buf = buf
	}
	if _, err := c.Conn.Write(buf); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (c *chunkedResponse) responseHead() []byte {
	var buf bytes.Buffer
	fmt.Fprintf(&buf, "HTTP/1.1 %d %s\r\nDate: %s\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n",
		c.status, http.StatusText(c.status), time.Now().UTC().Format(http.TimeFormat))
	_ = c.header.Write(&buf) // a buffer cannot fail
	return append(buf.Bytes(), "\r\n"...)
}
