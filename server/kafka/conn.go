package kafka

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
)

const (
	readBuffer = 16 << 10
	// maxPending is how many requests of a connection may wait for their answers to be sent. Clients have five or so.
	maxPending = 128
	// bodyTimeout is how long the rest of a request may take, once it has begun.
	bodyTimeout = time.Minute
	// goneAfter is how long a request that waits goes on after its client has closed the connection: what it asked for may still be wanted.
	goneAfter = time.Second
	// writeAtOnce is how much a client must take within Config.WriteTimeout.
	writeAtOnce = 1 << 20
)

// conn is one connection. One goroutine reads requests and begins to serve them, another sends the answers in the requests' order.
type conn struct {
	connState
	srv *Server
	// net is what requests and answers go over: the socket, or TLS. encrypted, for writing, is nil without that.
	net       net.Conn
	encrypted *bufio.Writer
	in        *bufio.Reader
	ctx       context.Context // ends with the connection, and with the server
	end       context.CancelFunc

	who      *client   // of the last request
	admitted *identity // from which who was made
	last     *answer   // of the last request but for Produce
	answers  chan *answer
	waiting  atomic.Int32 // answers that aren't sent yet
	served   bool         // see markServed; only the sending goroutine sets it

	identity atomic.Pointer[identity]
	expelled atomic.Bool // the client may no longer be here
	loginBy  time.Time   // while it hasn't logged in
	login    *login      // under way; nil: none
	leaves   bool        // after the answer that is made now
}

// answer is what is sent for one request.
type answer struct {
	ready  chan struct{} // closed when the rest is set
	parts  net.Buffers   // none: the request wants no answer
	free   func()        // gives back what the parts hold, when they are sent; may be nil
	finish func()        // sets the rest, when it is to be sent; may be nil
	fatal  error         // ends the connection

	handshake bool // the request negotiates versions or authenticates
}

func newConn(s *Server, nc net.Conn) *conn {
	c := &conn{srv: s, net: nc, in: bufio.NewReaderSize(nc, readBuffer), answers: make(chan *answer, maxPending)}
	c.turn, c.socket, c.eof = s.turns.Add(1), nc, make(chan struct{})
	c.ctx, c.end = context.WithCancel(access.With(s.ctx, access.Identity{})) // the server's own may do everything
	host, _, err := net.SplitHostPort(nc.RemoteAddr().String())
	if err != nil {
		host = nc.RemoteAddr().String()
	}
	c.who = &client{connState: &c.connState, view: s.view, audit: s.audit, host: host, ctx: c.ctx}
	c.identity.Store(&identity{})
	return c
}

// errGone ends a connection in order: the client has closed it, or the server stops.
var errGone = errors.New("the connection is closed")

// serve reads requests until the client has enough or does what can't be answered, and returns when all that it asked is answered.
func (c *conn) serve() {
	err := c.greet()
	defer func() { c.close(err) }()
	defer c.end()
	if err != nil {
		c.complain(err)
		return
	}
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		c.send()
	}()
	err = c.read()
	close(c.eof)
	close(c.answers)
	defer time.AfterFunc(goneAfter, c.end).Stop()
	c.complain(err, "id", c.who.id)
	<-sent
	c.fetches.Close()
	c.srv.parts.shareFetches.endShareSessions(c.turn, c.srv.ctx.Err() != nil)
}

// complain says why a connection had to be closed.
func (c *conn) complain(err error, more ...any) {
	if err == nil || errors.Is(err, errGone) {
		return
	}
	c.srv.stats.broken.Add(1)
	if fault.KindOf(err) == fault.Unauthenticated {
		c.srv.log.strangers.Do(func() {
			c.srv.log.Warn("closed a Kafka connection before its client authenticated; similar messages may be suppressed", "client", c.socket.RemoteAddr(), "err", err)
		})
		return
	}
	c.srv.log.complain("closed a Kafka connection", append([]any{"client", c.socket.RemoteAddr(), "err", err}, more...)...)
}

// read takes requests in until the connection has to end.
func (c *conn) read() error {
	for !c.leaves {
		if c.login != nil && c.login.bare {
			if err := c.bareMessage(); err != nil {
				return err
			}
			continue
		}
		length, produce, err := c.next()
		if err != nil {
			return err
		}
		free := func() {}
		if produce || length > claimedBytes {
			size := int64(length)
			if !produce {
				size *= decodedSize
			}
			if free, err = c.srv.appender.Claim(c.ctx, c.socket.RemoteAddr().String(), size); err != nil {
				return errGone
			}
		}
		r, err := c.readBody(length, produce)
		if err == nil {
			err = c.begin(r, free)
		} else {
			free()
		}
		if err != nil {
			return err
		}
	}
	return errGone
}

// next waits for a request and returns its length. It stays in the buffer.
func (c *conn) next() (length int, produce bool, err error) {
	var first []byte
	for _, want := range []int{lengthBytes, lengthBytes + keyBytes} {
		for {
			until := time.Now().Add(c.srv.config.IdleTimeout)
			if !c.known() && c.loginBy.Before(until) {
				until = c.loginBy
			}
			if err := c.net.SetReadDeadline(until); err != nil || c.over() {
				return 0, false, errGone
			}
			if first, err = c.in.Peek(want); err == nil {
				break
			}
			if !errors.Is(err, os.ErrDeadlineExceeded) || len(first) > 0 || c.waiting.Load() == 0 || c.over() || !c.known() {
				return 0, false, gone(err, len(first))
			}
		}
		length = int(int32(binary.BigEndian.Uint32(first)))
		if length < keyBytes || length > c.srv.config.MaxRequestBytes {
			return 0, false, errors.New(notKafka(first, c.srv.config.MaxRequestBytes))
		}
	}
	produce = int16(binary.BigEndian.Uint16(first[lengthBytes:])) == kmsg.Produce.Int16()
	if length > maxLoginBytes && !c.known() {
		if err := c.identify(); err != nil {
			return 0, false, err
		}
	}
	if !produce && length > maxOtherBytes {
		return 0, false, fmt.Errorf("a request of %d bytes is over the limit of %d", length, maxOtherBytes)
	}
	return length, produce, nil
}

// gone tells why no request came.
func gone(err error, had int) error {
	if had > 0 && errors.Is(err, io.EOF) {
		return errShort
	}
	return errGone
}

// readBody reads the request that next has found. It leaves most of a Produce request for the reader to receive.
func (c *conn) readBody(length int, produce bool) (*reader, error) {
	if _, err := c.in.Discard(lengthBytes); err != nil {
		return nil, errGone
	}
	if c.in.Buffered() < length {
		if err := c.net.SetReadDeadline(time.Now().Add(bodyTimeout)); err != nil || c.over() {
			return nil, errGone
		}
	}
	arrived := 0
	r := &reader{unread: length, receive: func(b []byte) error {
		n, err := io.ReadFull(c.in, b)
		switch arrived += n; {
		case errors.Is(err, os.ErrDeadlineExceeded) && !c.over():
			return fmt.Errorf("timed out reading a request of %d bytes: only %d arrived within %s", length, arrived, bodyTimeout)
		case err != nil:
			return errGone
		case arrived == length:
			c.srv.stats.in.Add(uint64(length + lengthBytes))
		}
		return nil
	}}
	if produce {
		r.need(keyBytes)
	} else {
		r.need(length)
	}
	return r, r.err
}

// begin serves a request. free gives back what it holds of the node's memory.
func (c *conn) begin(r *reader, free func()) error {
	key := int16(binary.BigEndian.Uint16(r.b))
	api, ok := c.srv.handlers[key]
	if !ok || api.rule == (rule{}) {
		free()
		return fmt.Errorf("request type %d (%s) is not supported", key, keyName(key))
	}
	if !api.rule.before {
		if err := c.identify(); err != nil {
			free()
			return err
		}
	}
	head, err := parseHead(r)
	var p *produced
	if err == nil && key == kmsg.Produce.Int16() && head.version >= api.min && head.version <= api.max {
		p = &produced{s: c.srv.parts.produce, version: head.version}
		err = p.parse(r) // before anything that can wait, because bodyTimeout is running
	}
	if err != nil {
		free()
		return cmp.Or(r.err, err)
	}
	came := time.Now()
	if is := c.identity.Load(); string(head.clientID) != c.who.id || is != c.admitted || key != c.who.request {
		c.admitted, is = is, &identity{prolonged(is.Identity, expiryGrace), is.certificate}
		c.who = &client{
			connState: &c.connState, view: c.srv.view, audit: c.srv.audit,
			id: string(head.clientID), host: c.who.host, is: *is, ctx: access.With(c.ctx, is.Identity), request: key, rule: api.rule,
		}
	}
	a := &answer{ready: make(chan struct{}), handshake: api.rule.before}
	switch {
	case head.key == kmsg.ApiVersions.Int16() && (head.version < api.min || head.version > api.max):
		a.parts, a.free = encode(head.correlation, c.srv.olderVersion())
		close(a.ready)
		free()
		c.line(a)
		return nil
	case head.version < api.min || head.version > api.max:
		err = fmt.Errorf("%s is supported in versions %d to %d, not %d", keyName(head.key), api.min, api.max, head.version)
	case !api.rule.before:
		err = c.srv.parts.registration.admit(c.ctx)
	}
	if err != nil {
		free()
		return err
	}
	done := func() {
		c.srv.metrics.KafkaServed(keyName(head.key), time.Since(came))
		close(a.ready)
	}
	if p != nil {
		c.line(a)
		c.produce(head, p, a, func() { free(); done() })
		return nil
	}
	return c.handle(api, head, r.b, a, func() { free(); done() })
}

// handle begins to serve a request, once the one before is done.
func (c *conn) handle(api api, head requestHead, body []byte, a *answer, done func()) error {
	req := kmsg.RequestForKey(head.key)
	req.SetVersion(head.version)
	if err := req.ReadFrom(body); err != nil {
		done()
		return fmt.Errorf("%s, version %d: %w", keyName(head.key), head.version, err)
	}
	if c.last != nil {
		<-c.last.ready
	}
	c.last = a
	c.line(a)
	who := c.who
	run := func() {
		defer done()
		defer c.rescue(a)
		resp := api.run(who.ctx, c, who, req)
		if resp == nil {
			a.fatal = errGone
			return
		}
		resp.SetVersion(head.version)
		a.parts, a.free = encode(head.correlation, resp)
		if !api.rule.sql && who.is.How == access.Unasked && c.srv.view.Policy().Standing(who.is.Identity) != nil {
			a.fatal = errGone // the cluster has closed meanwhile: the client asks again with its login, rather than hear that it lacks rights
		}
	}
	if api.rule.before {
		run() // the next request is for who has logged in by this one
	} else {
		go run()
	}
	return nil
}

// produce starts the appends of a request, and returns before they are durable. The answer waits for that.
func (c *conn) produce(head requestHead, p *produced, a *answer, done func()) {
	a.finish = func() {
		resp := p.response()
		if p.acks == 0 {
			// There is no response that could report the error. A closed connection makes the client refresh its metadata.
			if p.misplaced() {
				a.fatal = errGone
			}
			return
		}
		a.parts, a.free = encode(head.correlation, resp)
	}
	p.start(c.who, done)
}

// rescue keeps a defect of a handler from ending more than its connection.
func (c *conn) rescue(a *answer) {
	if p := recover(); p != nil {
		c.srv.log.defect(p)
		a.parts, a.fatal = nil, errGone
	}
}

// parted is an answer that isn't one piece of memory.
type parted interface {
	// AppendParts returns the answer, which begins with dst, and what gives back the memory that it holds.
	AppendParts(dst []byte) (net.Buffers, func())
}

// encode returns an answer as it is sent.
func encode(correlation int32, resp kmsg.Response) (parts net.Buffers, free func()) {
	b := appendHead(nil, correlation, resp)
	if p, ok := resp.(parted); ok {
		parts, free = p.AppendParts(b)
	} else {
		parts = net.Buffers{resp.AppendTo(b)}
	}
	n := -lengthBytes
	for _, p := range parts {
		n += len(p)
	}
	binary.BigEndian.PutUint32(parts[0], uint32(n))
	return parts, free
}

// line puts an answer in line behind those of the requests before.
func (c *conn) line(a *answer) {
	c.waiting.Add(1)
	c.answers <- a
}

// send sends the answers. When the client is gone, or takes nothing, they are dropped.
func (c *conn) send() {
	var lost bool
	for a := range c.answers {
		<-a.ready
		if a.finish != nil {
			func() {
				defer c.rescue(a)
				a.finish()
			}()
		}
		if !lost {
			err := a.fatal
			if err == nil && !a.handshake && c.lapsed() {
				err = errGone
			}
			if err == nil {
				err = c.write(a.parts)
			}
			if lost = err != nil; lost {
				c.complain(err)
				c.end()
				c.close(err) // ends the reader too
			} else if !a.handshake {
				c.markServed()
			}
		}
		if a.free != nil {
			a.free()
		}
		c.waiting.Add(-1)
	}
}

// write sends parts, in pieces that a slow client can take in time.
func (c *conn) write(parts net.Buffers) error {
	for len(parts) > 0 {
		n, size := 0, 0
		for ; n < len(parts) && (n == 0 || size+len(parts[n]) <= writeAtOnce); n++ {
			size += len(parts[n])
		}
		piece := parts[:n:n]
		parts = parts[n:]
		if err := c.net.SetWriteDeadline(time.Now().Add(c.srv.config.WriteTimeout)); err != nil {
			return errGone
		}
		if err := c.put(piece); errors.Is(err, os.ErrDeadlineExceeded) {
			return fmt.Errorf("the client did not read its response for %s", c.srv.config.WriteTimeout)
		} else if err != nil {
			return errGone
		}
		c.srv.stats.out.Add(uint64(size))
	}
	return nil
}

// put writes parts to the client.
func (c *conn) put(parts net.Buffers) error {
	if c.encrypted == nil {
		_, err := parts.WriteTo(c.net)
		return err
	}
	for _, p := range parts {
		if _, err := c.encrypted.Write(p); err != nil {
			return err
		}
	}
	return c.encrypted.Flush()
}

// wake ends a wait for the client's next request. The connection is over before.
func (c *conn) wake() { _ = c.socket.SetReadDeadline(time.Unix(1, 0)) } // fails only on a closed connection, which waits for nothing
