package pgwire

import (
	"bufio"
	"container/list"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/xdg-go/scram"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
)

// conn is one client's connection. All of it belongs to the goroutine that runs serve, but for what mu guards.
type conn struct {
	srv    *Server
	from   string // the client's address
	net    net.Conn
	tls    *tls.Conn // the same; nil: plaintext
	in     *bufio.Reader
	frames *frames           // of in
	codec  *pgproto3.Backend // reads only, and ahead: there is none before the greeting is over
	out    []byte            // to be sent
	outErr error             // the first failure to send: the connection is lost
	greets *list.Element     // among the server's greeting ones
	id     uint32
	secret [secretBytes]byte
	ctx    context.Context
	end    context.CancelCauseFunc
	sess   Session

	deadlineSet time.Time // see renewWriteDeadline

	step       context.Context // see beginStep
	cancelStep context.CancelCauseFunc

	binding scram.ChannelBinding // of a login to TLS; the zero value: none
	who     access.Identity      // as the client has logged in; guarded by srv.mu until then

	statements map[string]*prepared
	portals    map[string]*portal // of the extended protocol
	cursors    map[string]*portal // of DECLARE
	skipping   bool               // after an error, until Sync
	ahead      *aheadMessage      // the next one, if it was read already
	reported   map[string]string  // settings that the client was told
	reportedAt uint64             // State.SettingChanges at that time
	text       int                // bytes of the text that is being run
	pumped     atomic.Int64       // bytes of rows that its portals hold
	watcher    watcher
	changes    int // statements that may have changed what queries read

	mu      sync.Mutex
	running context.CancelCauseFunc // ends the statement that runs; nil: none does
	rests   bool                    // it waits for the client to ask for something, and sends notifications as they come
	roused  bool                    // by one, which has ended that wait
}

func newConn(s *Server, nc net.Conn) *conn {
	c := &conn{srv: s, from: nc.RemoteAddr().String(), net: nc, in: bufio.NewReaderSize(nc, readBuffer)}
	c.ctx, c.end = context.WithCancelCause(s.ctx)
	c.statements, c.portals, c.cursors, c.reported = map[string]*prepared{}, map[string]*portal{}, map[string]*portal{}, map[string]string{}
	return c
}

// serve speaks with the client until one of both has enough.
func (c *conn) serve() {
	defer func() { c.net.Close() }()
	defer c.end(errGone)
	defer func() {
		if p := recover(); p != nil {
			c.srv.log.Error("internal error in a connection; please report it", "panic", p, "stack", string(debug.Stack()))
			c.fatal(fault.New(fault.Internal, "internal error (%v); the node's log says where", p))
		}
	}()
	greeting, err := c.enter()
	c.srv.greeted(c)
	if err != nil || greeting == nil {
		c.fatal(err)
		return
	}
	if err := c.srv.register(c, greeting.Who); err != nil {
		c.fatal(err)
		return
	}
	defer c.srv.unregister(c)
	defer c.closeAll()
	if err := c.begin(greeting); err != nil {
		c.fatal(err)
		return
	}
	defer func() { c.sess.Close() }()
	c.fatal(c.loop())
}

// enter is all that a client does before it may ask for anything; a nil greeting: it only wanted to cancel.
func (c *conn) enter() (*Greeting, error) {
	m, err := c.greet()
	if err != nil || m == nil {
		return nil, err
	}
	// Nobody can be let in, or turned away, by a node that doesn't know yet who there is.
	if err := c.srv.logins.Ready(); err != nil {
		return nil, err
	}
	g, unknown := greetingOf(m)
	if m.ProtocolVersion > pgproto3.ProtocolVersion30 || len(unknown) > 0 {
		// The field holds the whole version, whatever its name says: libpq takes 0 for a version before 3.0, and gives up.
		c.send(&pgproto3.NegotiateProtocolVersion{NewestMinorProtocol: pgproto3.ProtocolVersion30, UnrecognizedOptions: unknown})
	}
	c.frames = &frames{in: c.in, max: c.srv.cfg.MaxMessageBytes}
	c.codec = pgproto3.NewBackend(c.frames, io.Discard)
	c.codec.SetMaxBodyLen(maxLoginBytes)
	if g.Who, err = c.login(g.User); err != nil {
		return nil, err
	}
	if c.tls != nil {
		state := c.tls.ConnectionState()
		g.TLS = &state
	}
	c.codec.SetMaxBodyLen(c.srv.cfg.MaxMessageBytes)
	if c.deadlineSet = (time.Time{}); c.net.SetDeadline(time.Time{}) != nil {
		return nil, errGone
	}
	return &g, nil
}

// loop answers messages. It returns nil when the client ended the connection.
func (c *conn) loop() error {
	for {
		msg, err := c.next()
		if err != nil {
			return err
		}
		if err := c.rise(); err != nil {
			return err
		}
		if c.skipping {
			switch msg.(type) {
			case *pgproto3.Sync, *pgproto3.Terminate:
			default:
				continue
			}
		}
		if _, ends := msg.(*pgproto3.Terminate); ends {
			return nil
		}
		if err := c.answer(msg); err != nil {
			return err
		}
		if c.outErr != nil {
			return errGone
		}
	}
}

// aheadMessage is one that was read before its turn, or why there is none.
type aheadMessage struct {
	msg pgproto3.FrontendMessage
	err error
}

// next returns the next message.
func (c *conn) next() (pgproto3.FrontendMessage, error) {
	if m := c.ahead; m != nil {
		c.ahead = nil
		return m.msg, m.err
	}
	for {
		msg, err := c.receive()
		if !errors.Is(err, errWoken) {
			return msg, err
		}
		// By a notification, or what came too late for a statement that is over.
		if err := c.sleepOn(); err != nil {
			return nil, err
		}
		c.tellNotified()
	}
}

// followed tells whether another message than Sync comes next. It waits for that message, which takes the place of the one at hand: clients send
// it without waiting for an answer, as none is sent before a Sync or Flush.
func (c *conn) followed() bool {
	if c.ahead == nil {
		msg, err := c.next()
		c.ahead = &aheadMessage{msg, err}
	}
	_, last := c.ahead.msg.(*pgproto3.Sync)
	return c.ahead.err == nil && !last
}

// answer does what one message asks for. An error it returns ends the connection; others are told to the client.
func (c *conn) answer(msg pgproto3.FrontendMessage) error {
	var err error
	switch msg := msg.(type) {
	case *pgproto3.Query:
		c.simpleQuery(msg.String)
		c.ready() // not deferred: before the error of a panic, it would tell the client that the query has succeeded
		return c.ctxErr()
	case *pgproto3.Parse:
		err = c.parse(msg)
	case *pgproto3.Bind:
		err = c.bind(msg)
	case *pgproto3.Describe:
		err = c.describe(msg)
	case *pgproto3.Execute:
		err = c.execute(msg)
	case *pgproto3.Close:
		err = c.closeNamed(msg)
	case *pgproto3.Flush:
		c.flush()
	case *pgproto3.Sync:
		c.skipping = false
		c.settle(c.beginStep())
		c.setRunning(nil)
		if c.sess.Status() == 'I' {
			c.closePortals() // their transaction ends here
		}
		c.ready()
	case *pgproto3.CopyData, *pgproto3.CopyDone, *pgproto3.CopyFail: // of a COPY that has failed
	case *tooLong:
		switch msg.kind {
		case 'Q', 'F': // whose answers end by themselves
			c.fail(msg.err())
			c.ready()
		case 'd': // of a COPY that has failed
		default:
			err = msg.err()
		}
	case *pgproto3.FunctionCall:
		c.fail(fault.SQL(fault.Unsupported, "0A000", "the protocol's FunctionCall message is not supported; call the function in a query"))
		c.ready()
	default:
		return protocolError("unexpected message %T", msg)
	}
	if err != nil {
		c.fail(err)
		c.skipping = true
		c.flush()
	}
	return c.ctxErr()
}

// ctxErr is why the connection has to end, or nil.
func (c *conn) ctxErr() error {
	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	return nil
}

// receive reads the next message.
func (c *conn) receive() (pgproto3.FrontendMessage, error) {
	idle := c.sess.Status() != 'I' && c.sess.IdleTimeout() > 0
	if idle {
		if err := c.net.SetReadDeadline(time.Now().Add(c.sess.IdleTimeout())); err != nil {
			return nil, errGone
		}
		if err := c.ctxErr(); err != nil {
			return nil, err
		}
	}
	msg, err := c.codec.Receive()
	if err == nil {
		if idle {
			if err := c.net.SetReadDeadline(time.Time{}); err != nil {
				return nil, errGone
			}
		}
		if err := c.ctxErr(); err != nil {
			return nil, err
		}
		if long := c.frames.passed(); long != nil {
			msg = long
		}
		return msg, c.permit(msg)
	}
	var long *pgproto3.ExceededMaxBodyLenErr
	switch {
	case c.ctx.Err() != nil:
		return nil, context.Cause(c.ctx)
	case errors.Is(err, os.ErrDeadlineExceeded) && idle:
		return nil, errIdle
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, errWoken
	case errors.As(err, &long):
		return nil, fault.SQL(fault.TooLarge, "54000", "message of %d bytes is over the limit of %d bytes", long.ActualBodyLen, long.MaxExpectedBodyLen)
	case lost(err):
		return nil, errGone
	}
	return nil, protocolError("%v", err)
}

// lost tells whether an error of reading says that the connection is.
func lost(err error) bool {
	var ne net.Error
	return errors.As(err, &ne) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed)
}

// dismiss ends the connection, whatever it does.
func (c *conn) dismiss(why error) {
	c.end(why)
	c.wake()
}

// terminateGrace is how long a terminated connection waits for a client that does not read.
const terminateGrace = 500 * time.Millisecond

// Cancel implements Client.
func (c *conn) Cancel() { c.cancelStatement(errCanceled) }

// Terminate implements Client.
func (c *conn) Terminate() {
	c.dismiss(errTerminated)
	_ = c.net.SetWriteDeadline(time.Now().Add(terminateGrace)) // fails only on a closed connection
}

// wake ends a wait for the client's next message. The connection's context has ended before, or what waits looks again.
func (c *conn) wake() { _ = c.net.SetReadDeadline(time.Unix(1, 0)) } // fails only on a closed connection, which waits for nothing

// send puts a message in line.
func (c *conn) send(m pgproto3.BackendMessage) {
	out, err := m.Encode(c.out)
	if err != nil {
		c.outErr = errors.Join(c.outErr, err)
		return
	}
	c.out = out
	c.flushFull()
}

// flushFull sends what is in line once it is worth it.
func (c *conn) flushFull() {
	if len(c.out) >= writeBuffer {
		c.flush()
	}
}

// flush sends what is in line. A client that takes nothing for long loses the connection.
func (c *conn) flush() {
	if c.outErr != nil || len(c.out) == 0 {
		c.out = c.out[:0]
		return
	}
	if err := c.renewWriteDeadline(); err != nil {
		c.outErr = err
	} else if _, err := c.net.Write(c.out); err != nil {
		c.outErr = err
	}
	if cap(c.out) > 4*writeBuffer {
		c.out = make([]byte, 0, writeBuffer)
	}
	c.out = c.out[:0]
}

// renewWriteDeadline gives the next write about WriteTimeout. Setting a deadline costs as much as reading a row, so a recent one is kept.
func (c *conn) renewWriteDeadline() error {
	limit := c.srv.cfg.WriteTimeout
	if time.Since(c.deadlineSet) < limit/16 && c.ctx.Err() == nil {
		return nil
	}
	c.deadlineSet = time.Now()
	return c.net.SetWriteDeadline(c.deadlineSet.Add(limit))
}

// ready says that the next query may come.
func (c *conn) ready() {
	c.reportSettings()
	c.sendNotified()
	c.send(&pgproto3.ReadyForQuery{TxStatus: c.sess.Status()})
	c.flush()
	c.rest()
}

// fail tells an error, which fails an open transaction.
func (c *conn) fail(err error) {
	c.sess.Fail()
	c.send(errorResponse("ERROR", err))
}

// fatal tells why the connection ends.
func (c *conn) fatal(err error) {
	if err == nil || errors.Is(err, errGone) {
		return
	}
	c.send(errorResponse("FATAL", err))
	c.flush()
}

func (c *conn) notice(severity, code, message string) {
	if least, _ := c.sess.Setting("client_min_messages"); strings.EqualFold(least, "error") || strings.EqualFold(least, "warning") && severity == "NOTICE" {
		return
	}
	c.send(&pgproto3.NoticeResponse{Severity: severity, SeverityUnlocalized: severity, Code: code, Message: oneLine(message)})
}

// reportedSettings are those whose changes the client is told, by the names that drivers know.
var reportedSettings = []string{
	"server_version", "server_encoding", "client_encoding", "application_name", "default_transaction_read_only", "in_hot_standby",
	"is_superuser", "session_authorization", "DateStyle", "IntervalStyle", "TimeZone", "integer_datetimes", "standard_conforming_strings",
}

// derivedSettings are the reported settings that can change without SET.
var derivedSettings = []string{"is_superuser"}

func (c *conn) reportSettings() {
	names := derivedSettings
	if n := c.sess.SettingChanges(); n != c.reportedAt || len(c.reported) == 0 {
		names, c.reportedAt = reportedSettings, n
	}
	for _, name := range names {
		v, ok := c.sess.Setting(strings.ToLower(name))
		if old, told := c.reported[name]; ok && (!told || old != v) {
			c.reported[name] = v
			c.send(&pgproto3.ParameterStatus{Name: name, Value: oneLine(v)})
		}
	}
}

// statement returns the context of a statement, which a cancel request ends. Call done when it is over.
func (c *conn) statement() (ctx context.Context, done func()) {
	ctx, cancel := context.WithCancelCause(c.ctx)
	c.setRunning(cancel)
	return ctx, func() {
		c.setRunning(nil)
		cancel(nil)
	}
}

// beginStep is statement for work that needs no cancellation when it ends. Such steps share a context until a cancel request ends it, because a
// new context costs as much as a lookup. Call setRunning(nil) afterwards.
func (c *conn) beginStep() context.Context {
	if c.step == nil || c.step.Err() != nil {
		c.step, c.cancelStep = context.WithCancelCause(c.ctx)
	}
	c.setRunning(c.cancelStep)
	return c.step
}

func (c *conn) setRunning(cancel context.CancelCauseFunc) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running = cancel
}

func (c *conn) cancelStatement(why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running != nil {
		c.running(why)
	}
}

// sendRows sends whole DataRow messages that were encoded before.
func (c *conn) sendRows(b []byte) error {
	c.out = append(c.out, b...)
	if c.flushFull(); c.outErr != nil {
		return errGone
	}
	return nil
}

// commandComplete ends a statement's answer.
func (c *conn) commandComplete(tag string) {
	c.out = binary.BigEndian.AppendUint32(append(c.out, 'C'), uint32(4+len(tag)+1))
	c.out = append(append(c.out, tag...), 0)
	c.flushFull()
}

// dataRowLength returns the length of the message that b begins with.
func dataRowLength(b []byte) int { return 1 + int(binary.BigEndian.Uint32(b[1:])) }
