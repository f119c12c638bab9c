package rabbitmq

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"strconv"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

import amqp "github.com/rabbitmq/amqp091-go"

// Commands of RabbitMQ's stream protocol. A response has the key of its request with responseBit set.
const (
	keySubscribe        = 0x07
	keyDeliver          = 0x08
	keyCredit           = 0x09
	keyPeerProperties   = 0x11
	keySASLHandshake    = 0x12
	keySASLAuthenticate = 0x13
	keyTune             = 0x14
	keyOpen             = 0x15
	keyHeartbeat        = 0x17
	responseBit         = 0x8000
)

const (
	responseOK = 0x01
	// chunkCredit is how many chunks the server may send ahead. They wait in the socket.
	chunkCredit = 10
	// maxChunkBytes bounds a frame, and a batch after decompression.
	maxChunkBytes = 256 << 20
)

// permanentResponses describes the response codes that a retry does not change.
var permanentResponses = map[uint16]string{
	0x02: "the stream does not exist", 0x07: "the login mechanism is not supported", 0x08: "the login was rejected", 0x0b: "the user may connect only from localhost",
	0x0c: "the user may not access the virtual host", 0x10: "the user may not read the stream",
}

// streamConn is a connection of the stream protocol with one subscription. Unlike AMQP, that protocol delivers compressed batches.
type streamConn struct{ net.Conn }

// dialStream subscribes to a stream from a place, which has the form of the argument x-stream-offset.
func dialStream(ctx context.Context, o connect.Options, stream string, place any) (*streamConn, error) {
	return dialAny(ctx, o, func(ctx context.Context, server *connect.Server, auth amqp.Authentication) (*streamConn, error) {
		address := net.JoinHostPort(server.URL.Hostname(), strconv.Itoa(o.Int("stream_port")))
		conn, err := server.Dial(ctx, address)
		if err == nil {
			c, stop := &streamConn{conn}, context.AfterFunc(ctx, func() { _ = conn.Close() })
			if err = c.login(auth, virtualHost(server)); err == nil {
				err = c.subscribe(stream, place)
			}
			if stop(); err == nil {
				return c, nil
			}
			_ = conn.Close()
		}
		return nil, explain(err, "RabbitMQ's stream protocol at "+address)
	})
}

func (c *streamConn) login(auth amqp.Authentication, vhost string) error {
	if err := c.call(keyPeerProperties, uint32(1), "product", "Millrace"); err != nil {
		return err
	}
	if err := c.call(keySASLHandshake); err != nil {
		return err
	}
	if err := c.call(keySASLAuthenticate, auth.Mechanism(), uint32(len(auth.Response())), []byte(auth.Response())); err != nil {
		return err
	}
	limits, err := c.receive(keyTune, 4)
	if err != nil {
		return err
	}
	// There are no heartbeats, because the source stops reading under backpressure. TCP keepalives detect a lost server.
	if err := c.send(keyTune, limits[:4], uint32(0)); err != nil {
		return err
	}
	return c.call(keyOpen, vhost)
}

func (c *streamConn) subscribe(stream string, place any) error {
	fields := []any{uint8(0), stream}
	switch place := place.(type) {
	case string:
		fields = append(fields, map[string]uint16{"first": 1, "last": 2, "next": 3}[place])
	case int64:
		fields = append(fields, uint16(4), place)
	case time.Time:
		fields = append(fields, uint16(5), place.UnixMilli())
	}
	return c.call(keySubscribe, append(fields, uint16(chunkCredit))...)
}

// nextChunk waits for a chunk of messages, and asks for another.
func (c *streamConn) nextChunk() ([]byte, error) {
	body, err := c.receive(keyDeliver, 1+chunkHeaderBytes)
	if err == nil {
		err = c.send(keyCredit, uint8(0), uint16(1))
	}
	if err != nil {
		return nil, explain(err, "RabbitMQ's stream protocol")
	}
	return body[1:], nil
}

// call sends a request and checks its response. Requests do not overlap, so they all have the same correlation ID.
func (c *streamConn) call(key uint16, fields ...any) error {
	if err := c.send(key, append([]any{uint32(1)}, fields...)...); err != nil {
		return err
	}
	body, err := c.receive(key|responseBit, 6)
	if err != nil {
		return err
	}
	switch code := binary.BigEndian.Uint16(body[4:]); {
	case permanentResponses[code] != "":
		return fault.New(fault.Invalid, "RabbitMQ at %s: %s", c.RemoteAddr(), permanentResponses[code])
	case code != responseOK:
		return fault.New(fault.Unavailable, "the stream is not available at %s (response code %d)", c.RemoteAddr(), code)
	}
	return nil
}

// send writes a command of version 1. Its fields are strings, raw bytes and integers of fixed sizes.
func (c *streamConn) send(key uint16, fields ...any) (err error) {
	frame := make([]byte, 4)
	for _, field := range append([]any{key, uint16(1)}, fields...) {
		if text, ok := field.(string); ok {
			frame = append(binary.BigEndian.AppendUint16(frame, uint16(len(text))), text...)
		} else if frame, err = binary.Append(frame, binary.BigEndian, field); err != nil {
			return err
		}
	}
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	_, err = c.Write(frame)
	return err
}

// receive returns the body of the next frame, which must have the given key and minimum size.
func (c *streamConn) receive(key uint16, least int) ([]byte, error) {
	for {
		var header struct {
			Size         uint32
			Key, Version uint16
		}
		if err := binary.Read(c, binary.BigEndian, &header); err != nil {
			return nil, err
		}
		switch size := int(header.Size) - 4; {
		case header.Key == keyHeartbeat && size == 0:
		case header.Key == key && size >= least && size <= maxChunkBytes:
			body := make([]byte, size)
			_, err := io.ReadFull(c, body)
			return body, err
		case key == keyDeliver && header.Key != key:
			return nil, fault.New(fault.Unavailable, "RabbitMQ ended the subscription: the stream was deleted or is moving to another node")
		default:
			return nil, fault.New(fault.Unavailable, "%s sent an unexpected frame of %d bytes; check that stream_port is the port of the stream protocol", c.RemoteAddr(), size)
		}
	}
}
