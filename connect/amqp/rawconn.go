package amqp

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
)

const (
	frameHeaderBytes = 8
	// maxFrameBytes is far above the frame size that the library negotiates.
	maxFrameBytes = 16 << 20
	// The descriptors of a transfer frame and of a message's data section.
	transferCode, dataCode = 0x14, 0x75
)

// rawConn keeps the library from decoding messages. The library closes the link at a message with a type that it lacks, and the broker would deliver that message
// forever. rawConn wraps the payload of each transfer frame in a data section, so the Data of a received message is its encoding, which Record reads.
type rawConn struct {
	net.Conn
	in     *bufio.Reader
	buffer []byte
	unread []byte // of the current frame
}

func newRawConn(c net.Conn) *rawConn { return &rawConn{Conn: c, in: bufio.NewReaderSize(c, 64<<10)} }

func (c *rawConn) Read(p []byte) (n int, err error) {
	if len(c.unread) == 0 {
		if err := c.readFrame(); err != nil {
			return 0, err
		}
	}
	n = copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func (c *rawConn) readFrame() error {
	header, err := c.in.Peek(frameHeaderBytes)
	if err != nil {
		return err
	}
	size := int(binary.BigEndian.Uint32(header))
	if string(header[:4]) == "AMQP" { // the protocol header, which precedes the login and the connection
		size = frameHeaderBytes
	}
	if size < frameHeaderBytes || size > maxFrameBytes {
		return errors.New("the response is not AMQP 1.0; if the broker requires TLS, write amqps:// in the url")
	}
	c.buffer = slices.Grow(c.buffer[:0], size)[:size]
	if _, err := io.ReadFull(c.in, c.buffer); err != nil {
		return err
	}
	if payload := payloadBytes(c.buffer); payload > 0 {
		section := binary.BigEndian.AppendUint32([]byte{codeDescribed, codeSmallUlong, dataCode, codeBinary32}, uint32(payload))
		c.buffer = slices.Insert(c.buffer, size-payload, section...)
		binary.BigEndian.PutUint32(c.buffer, uint32(len(c.buffer)))
	}
	c.unread = c.buffer
	return nil
}

// payloadBytes returns the size of the part of a message with which a transfer frame ends, and 0 for other frames.
func payloadBytes(frame []byte) int {
	r := &valueReader{rest: frame}
	r.take(4 * int(frame[4]))
	if r.code() != codeDescribed || !bytes.HasSuffix(r.content(r.code()), []byte{transferCode}) {
		return 0
	}
	r.content(r.code())
	return len(r.rest)
}
