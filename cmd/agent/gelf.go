package agent

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"

	"github.com/millrace/millrace/record/autoschema"
)

// gelfServer takes messages in Graylog's format, GELF: over UDP in chunks and compressed, over TCP with a zero byte behind each.
type gelfServer struct {
	GELFInput
	agent *Config
	out   *output
}

func (in *gelfServer) run(ctx context.Context) error {
	var err error
	if network, addr := in.split(); network == udp {
		var c chunks
		err = serveDatagrams(ctx, addr, func(message []byte, from string) {
			if message = c.add(message, from, time.Now()); message != nil {
				in.take(ctx, inflated(message), from)
			}
			if c.lost > 0 {
				in.out.lose(c.lost, errors.New("chunks of a message did not arrive"))
				c.lost = 0
			}
		})
	} else {
		err = in.serveConns(ctx, in.out.log, in.serve)
	}
	if err != nil {
		return fmt.Errorf("gelf: %w", err)
	}
	return nil
}

// serve takes the messages of a connection.
func (in *gelfServer) serve(ctx context.Context, conn net.Conn) {
	next := func(r *bufio.Reader) ([]byte, error) { return readUntil(r, 0, maxEvent) }
	serveMessages(ctx, conn, in.out.log, next, func(message []byte) {
		if message = bytes.Trim(message, "\x00\r\n "); len(message) > 0 {
			in.take(ctx, message, hostOf(conn.RemoteAddr()))
		}
	})
}

func (in *gelfServer) take(ctx context.Context, message []byte, from string) {
	e := gelfEvent(message, in.agent.sender(from), time.Now())
	in.out.put(ctx, [][]byte{e.record(in.Format)}, nil)
}

// severities are syslog's, by their numbers.
var severities = []string{"emerg", "alert", "crit", "err", "warning", "notice", "info", "debug"}

// gelfEvent reads a message. One that isn't GELF is a text.
func gelfEvent(message []byte, from string, now time.Time) *event {
	e := &event{at: now, from: from}
	text := e.text
	members, err := membersOf(message)
	if err != nil {
		text("message", string(message))
		return e
	}
	short, full := "", ""
	for _, m := range members {
		switch m.name {
		case "version":
		case "timestamp":
			if seconds, err := strconv.ParseFloat(plainValue(m.value), 64); err == nil && seconds > 0 && seconds < 1<<40 {
				e.at = time.UnixMicro(int64(math.Round(seconds * 1e6)))
			}
		case "level":
			if n, err := strconv.Atoi(string(m.value)); err == nil && n >= 0 && n < len(severities) {
				text("severity", severities[n])
				continue
			}
			e.members = append(e.members, m)
		case "short_message":
			short = plainValue(m.value)
		case "full_message":
			full = strings.TrimRight(plainValue(m.value), "\r\n")
		default: // a sender's own begin with _
			e.members = append(e.members, member{strings.TrimPrefix(m.name, "_"), m.value})
		}
	}
	if full != "" && !strings.HasPrefix(full, short) { // else it is the same, with a stack trace for example
		text("full_message", full)
		full = ""
	}
	text("message", orElse(full, short))
	return e
}

// text adds a member that is a text.
func (e *event) text(name, value string) {
	e.members = append(e.members, member{name, appendText(nil, value)})
}

// membersOf reads a JSON object.
func membersOf(object []byte) ([]member, error) {
	dec := jsontext.NewDecoder(bytes.NewBuffer(autoschema.RepairJSON(object)), jsontext.AllowDuplicateNames(true))
	if dec.PeekKind() != '{' {
		return nil, errors.New("it is not a JSON object")
	}
	if _, err := dec.ReadToken(); err != nil {
		return nil, err
	}
	var out []member
	for dec.PeekKind() == '"' {
		name, err := dec.ReadToken()
		if err != nil {
			return nil, err
		}
		text := name.String() // which the next read takes back
		value, err := dec.ReadValue()
		if err != nil {
			return nil, err
		}
		out = append(out, member{text, bytes.Clone(value)})
	}
	_, err := dec.ReadToken()
	return out, err
}

// inflated decompresses a message, if it is compressed.
func inflated(message []byte) []byte {
	var r io.Reader
	var err error
	switch {
	case bytes.HasPrefix(message, []byte("\x1f\x8b")):
		r, err = gzip.NewReader(bytes.NewReader(message))
	case len(message) > 1 && message[0] == 0x78 && (int(message[0])<<8|int(message[1]))%31 == 0: // the head of zlib, RFC 1950
		r, err = zlib.NewReader(bytes.NewReader(message))
	}
	if r == nil || err != nil {
		return message
	}
	out, err := io.ReadAll(io.LimitReader(r, maxEvent))
	if err != nil {
		return message
	}
	return out
}

const (
	// chunkWait is how long the rest of a message may take: Graylog's is the same.
	chunkWait = 5 * time.Second
	// maxChunked bounds the messages of which some chunks are missing, and maxChunkedBytes what they take.
	maxChunked      = 1000
	maxChunkedBytes = 64 << 20
	// maxChunks bounds those of a message.
	maxChunks = 128
)

// chunks puts messages together that came in several datagrams. It isn't for use by several goroutines.
type chunks struct {
	begun   map[string]*chunked
	size    int // bytes
	lost    int // incomplete messages that were discarded and have not been reported
	cleaned time.Time
}

// chunked is a message of which some parts have come.
type chunked struct {
	at    time.Time
	parts [][]byte
	came  int
	size  int // bytes
}

// add takes a datagram, and returns the message that is whole with it; nil: there is none yet.
func (c *chunks) add(datagram []byte, from string, now time.Time) []byte {
	const head = 12 // 1e 0f, 8 bytes of an id, which part it is, of how many
	if !bytes.HasPrefix(datagram, []byte{0x1e, 0x0f}) || len(datagram) < head {
		return datagram
	}
	number, count := int(datagram[10]), int(datagram[11])
	if number >= count || count > maxChunks {
		return nil
	}
	id := from + string(datagram[2:10])
	m := c.begun[id]
	if m == nil {
		if c.full() || now.Sub(c.cleaned) > chunkWait {
			c.clean(now)
		}
		m = &chunked{at: now, parts: make([][]byte, count)}
		c.begun[id] = m
	}
	if len(m.parts) != count || m.parts[number] != nil {
		return nil
	}
	m.parts[number] = bytes.Clone(datagram[head:])
	m.size, c.size = m.size+len(datagram)-head, c.size+len(datagram)-head
	if m.came++; m.came < count {
		return nil
	}
	c.forget(id)
	return bytes.Join(m.parts, nil)
}

func (c *chunks) full() bool {
	return c.begun == nil || len(c.begun) >= maxChunked || c.size >= maxChunkedBytes
}

func (c *chunks) forget(id string) {
	c.size -= c.begun[id].size
	delete(c.begun, id)
}

// clean forgets the messages whose rest doesn't come any more, or all where that makes no room.
func (c *chunks) clean(now time.Time) {
	for id, m := range c.begun {
		if now.Sub(m.at) > chunkWait {
			c.forget(id)
			c.lost++
		}
	}
	if c.cleaned = now; c.full() {
		c.lost += len(c.begun)
		c.begun, c.size = map[string]*chunked{}, 0
	}
}
