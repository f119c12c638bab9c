package agent

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/leodido/go-syslog/v4"
	"github.com/leodido/go-syslog/v4/rfc3164"
	"github.com/leodido/go-syslog/v4/rfc5424"
)

// syslogServer takes messages over UDP or TCP.
type syslogServer struct {
	SyslogInput
	agent *Config
	out   *output
}

func (in *syslogServer) run(ctx context.Context) error {
	var err error
	if network, addr := in.split(); network == udp {
		p := newSyslogParser()
		err = serveDatagrams(ctx, addr, func(message []byte, from string) { in.take(ctx, p, message, from) })
	} else {
		err = in.serveConns(ctx, in.out.log, in.serve)
	}
	if err != nil {
		return fmt.Errorf("syslog: %w", err)
	}
	return nil
}

// serve takes the messages of a connection: each with its length before it, or what ends it behind it.
func (in *syslogServer) serve(ctx context.Context, conn net.Conn) {
	p := newSyslogParser()
	end := -1 // it isn't known yet
	next := func(r *bufio.Reader) ([]byte, error) {
		if end < 0 {
			end = endOfMessages(r)
		}
		return frame(r, byte(end))
	}
	serveMessages(ctx, conn, in.out.log, next, func(message []byte) { in.take(ctx, p, message, hostOf(conn.RemoteAddr())) })
}

func (in *syslogServer) take(ctx context.Context, p *syslogParser, message []byte, from string) {
	if message = bytes.TrimRight(message, "\r\n\x00"); len(message) > 0 {
		in.out.put(ctx, [][]byte{p.record(message, in.agent.sender(from), time.Now())}, nil)
	}
}

// endOfMessages tells by what has come first how a sender ends its messages: with a newline, or with a zero byte, as Python's SysLogHandler does, whose texts may have
// several lines.
func endOfMessages(r *bufio.Reader) int {
	_, _ = r.Peek(1) // it waits; what is wrong is told when the message is read
	if first, _ := r.Peek(r.Buffered()); bytes.IndexByte(first, 0) >= 0 {
		return 0
	}
	return '\n'
}

// frame reads a message, by RFC 6587.
func frame(r *bufio.Reader, end byte) ([]byte, error) {
	digits, err := lengthPrefix(r)
	if err != nil || digits == "" {
		return readUntil(r, end, maxRecord)
	}
	size, _ := strconv.Atoi(digits) // lengthPrefix bounds the digits
	if size > maxRecord {
		return nil, fmt.Errorf("a message has %d bytes, and the limit is %d", size, maxRecord)
	}
	if _, err := r.Discard(len(digits) + 1); err != nil {
		return nil, err
	}
	message := make([]byte, size)
	n, err := io.ReadFull(r, message)
	return message[:n], err
}

// lengthPrefix returns the length that precedes the next message, without consuming it. It returns "" for a line that merely begins with digits.
func lengthPrefix(r *bufio.Reader) (string, error) {
	const maxDigits = 9
	for n := 0; n <= maxDigits; n++ {
		head, err := r.Peek(n + 1)
		if err != nil {
			return "", err
		}
		if c := head[n]; c == ' ' {
			return string(head[:n]), nil
		} else if c < '0' || c > '9' || n == 0 && c == '0' {
			break
		}
	}
	return "", nil
}

// syslogParser makes records of messages of both forms. It isn't for use by several goroutines.
type syslogParser struct{ old, structured syslog.Machine }

func newSyslogParser() *syslogParser {
	return &syslogParser{
		old: rfc3164.NewParser(rfc3164.WithBestEffort(), rfc3164.WithYear(rfc3164.CurrentYear{}), rfc3164.WithRFC3339(), rfc3164.WithSecondFractions(),
			rfc3164.WithLocaleTimezone(time.Local)),
		structured: rfc5424.NewParser(rfc5424.WithBestEffort()),
	}
}

// record makes one of a message, whatever can be read of it. from is who sent it.
func (p *syslogParser) record(message []byte, from string, now time.Time) []byte {
	var base syslog.Base
	var data map[string]map[string]string
	var text string
	var err error
	priority, rest, ok := bytes.Cut(message[:min(len(message), 6)], []byte(">"))
	if ok = ok && message[0] == '<'; !ok {
		priority, rest = nil, message
	}
	if ok && len(rest) > 0 && rest[0] == '1' {
		var m syslog.Message
		if m, err = p.structured.Parse(message); m != nil { // with an error: what stands before it is there
			m := m.(*rfc5424.SyslogMessage)
			base, text = m.Base, deref(m.Message)
			if m.StructuredData != nil {
				data = *m.StructuredData
			}
		}
	} else {
		base, text, err = p.oldForm(message)
	}
	if text == "" && err != nil {
		text = string(message)
		if ok {
			text = text[len(priority)+1:]
		}
	}
	var o object
	at := now
	if base.Timestamp != nil {
		at = *base.Timestamp
		if at.After(now.Add(24 * time.Hour)) { // of last December, without its year
			at = at.AddDate(-1, 0, 0)
		}
	}
	o.time("time", at)
	if s := base.SeverityShortLevel(); s != nil {
		o.text("severity", *s)
	}
	o.text("service", deref(base.Appname))
	o.text("host", orElse(deref(base.Hostname), from))
	o.value("message", textValue(strings.TrimPrefix(text, "\ufeff")))
	attributes := []string{"syslog.facility", deref(base.FacilityLevel()), "syslog.procid", deref(base.ProcID), "syslog.msgid", deref(base.MsgID)}
	for id, params := range data {
		for name, value := range params {
			attributes = append(attributes, id+"."+name, value)
		}
	}
	o.object("attributes", attributes...)
	return o.end()
}

// errUnread is the error of a message of which nothing but its severity could be read.
var errUnread = errors.New("it is not a syslog message")

// oldForm reads a message of RFC 3164. The text may have several lines and colours, at which the parser would stop: it gets a message without, which says where the text is.
func (p *syslogParser) oldForm(message []byte) (base syslog.Base, text string, err error) {
	printable := message
	for i, c := range message {
		if c < ' ' && c != '\t' || c == 0x7f {
			if &printable[0] == &message[0] {
				printable = bytes.Clone(message)
			}
			printable[i] = '.'
		}
	}
	m, err := p.old.Parse(printable)
	if m == nil {
		return base, "", errUnread
	}
	base = m.(*rfc3164.SyslogMessage).Base
	text = deref(base.Message)
	if text == "" && base.Timestamp == nil {
		return base, "", errUnread
	}
	before, ok := bytes.CutSuffix(printable, []byte(text))
	if !ok {
		return base, text, err
	}
	text = string(message[len(before):])
	if base.Appname != nil && !bytes.HasSuffix(bytes.TrimRight(before, " "), []byte(":")) { // it is the text's own beginning
		base.Appname = nil
	}
	return base, text, err
}

func deref(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
