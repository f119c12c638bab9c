package rabbitmq

import (
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/connect"
	amqp10 "github.com/millrace/millrace/connect/amqp"
	"github.com/millrace/millrace/internal/fault"
)

const compressedRemedy = "if producers compress their batches, add the option stream_port to the connection"

// annotationHeaders names the headers for what RabbitMQ adds to a message that was published with AMQP 0-9-1.
var annotationHeaders = map[string]string{"x-exchange": "exchange", "x-routing-key": "routing_key", "x-basic-type": "type"}

// native reports whether streams are read with the stream protocol instead of AMQP.
func (s *source) native() bool { return s.spec.Options.Has("stream_port") }

// readStream reads a stream from a position. The Place of its records is their offset.
func (r *reader) readStream(ctx context.Context, position string) error {
	place, err := r.begin(position)
	if err == nil {
		err = r.same(ctx)
	}
	if err != nil {
		return err
	}
	if r.empty {
		place = "first"
	}
	if r.native() {
		return r.readChunks(ctx, place, func(batch []connect.Record) error {
			r.to.Behind(r.queue, -1, 0)
			return r.sendFromStream(ctx, batch)
		})
	}
	if r.ch, r.messages, err = r.consume(r.conn, amqp.Table{streamOffset: place}, streamCredit); err != nil {
		return r.explain(err)
	}
	r.to.Behind(r.queue, -1, 0)
	return r.run(ctx)
}

// begin returns from where on a stream is read, as a consumer has to say it.
func (r *reader) begin(position string) (any, error) {
	if at, ok := strings.CutPrefix(position, fromTime); ok {
		n, err := strconv.ParseInt(at, 10, 64)
		return time.Unix(n, 0), err
	}
	offset, sum, _ := strings.Cut(position, " ")
	switch n, err := strconv.ParseInt(offset, 10, 64); {
	case err == nil:
		r.next, r.begun, r.sum = n, true, sum
		return n, nil
	case position != "" && !strings.Contains(position, "/"): // which would be of a queue that had this name
		return nil, fault.New(fault.Corrupted, "the position %q is not an offset", position)
	case r.start.Latest:
		// What comes while this node is away is read too, though nothing has come yet.
		r.to.Reached(r.queue, fromTime+strconv.FormatInt(time.Now().Unix(), 10))
		return "next", nil
	case !r.start.At.IsZero():
		return r.start.At, nil
	}
	return "first", nil
}

// readChunks passes batches of records to fn, starting with an empty one once it has subscribed. A chunk may start before the place.
func (r *reader) readChunks(ctx context.Context, place any, fn func([]connect.Record) error) error {
	c, err := dialStream(ctx, r.spec.Options, r.queue, place)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	var batch []connect.Record
	size := 0
	flush := func() error {
		full := batch
		batch, size = nil, 0
		return fn(full)
	}
	add := func(e entry) error {
		m := connect.Record{Value: e.data, Invalid: e.invalid}
		if e.invalid == nil {
			m = amqp10.Record(&r.spec, e.data, annotationHeaders)
		}
		if i := slices.IndexFunc(m.Headers, func(h connect.Header) bool { return h.Name == "group_id" }); i >= 0 {
			m.Headers[i].Name = "app_id" // as RabbitMQ translates it for AMQP 0-9-1
		}
		m.Place = e.offset
		if batch, size = append(batch, m), size+len(e.data); len(batch) < batchSize && size < batchBytes {
			return nil
		}
		return flush()
	}
	for {
		if err := flush(); err != nil {
			return err
		}
		chunk, err := c.nextChunk()
		if err == nil {
			err = readChunk(chunk, add)
		}
		if err != nil {
			return err
		}
	}
}

// sendFromStream sends the records that were not read before, and checks the gaps between their offsets.
func (r *reader) sendFromStream(ctx context.Context, batch []connect.Record) error {
	r.active.Store(true)
	out := make([]connect.Record, 0, len(batch))
	for _, m := range batch {
		switch {
		case m.Place < 0:
			return fault.New(fault.Corrupted, "RabbitMQ has sent a message of stream %s without its offset", r.queue)
		case r.empty && m.Place < r.next: // the next start can tell whether the stream was recreated
			return connect.ErrRestart
		case r.begun && m.Place < r.next:
			continue
		case (r.begun || r.start == connect.Start{}) && m.Place > r.next:
			dead, err := r.checkGap(ctx, m.Place)
			if err != nil {
				return err
			}
			out = append(out, dead...)
		}
		r.next, r.begun, r.empty = m.Place+1, true, false
		out = append(out, m)
	}
	if len(out) == 0 {
		return nil
	}
	if err := r.to.Send(ctx, out...); err != nil {
		return err
	}
	r.to.Reached(r.queue, r.streamPosition(out[len(out)-1].Value))
	return nil
}

// checkGap handles the offsets before a message that were not delivered. It returns an error if retention has deleted them. Otherwise they are entries in which
// the broker tracks other clients, or compressed batches. AMQP omits both and cannot distinguish them, so the source reports the gap and continues.
func (r *reader) checkGap(ctx context.Context, offset int64) (dead []connect.Record, err error) {
	if !r.begun {
		r.checkStart(offset)
		return nil, nil
	}
	switch oldest, err := r.firstFrom(ctx, "first"); {
	case err != nil:
		return nil, err
	case oldest == nil:
		return nil, fault.New(fault.Unavailable, "RabbitMQ did not report the first offset of stream %s", r.queue)
	case oldest.Place == r.next+1:
		// A segment usually starts with an entry of the broker. That is certain if the segment existed before its first message.
		if !r.empty {
			connect.Warn(r.to, "the oldest message of stream %s follows offset %d, which was not read; that is usually the broker's own entry, but may be an expired message", r.queue, r.next)
		}
		return nil, nil
	case oldest.Place > r.next:
		return nil, r.spec.Gone(fmt.Sprintf("offsets %d to %d of stream %s", r.next, min(oldest.Place, offset)-1, r.queue))
	case r.native():
		return nil, nil
	}
	reason := fmt.Errorf("RabbitMQ did not deliver offsets %d to %d of stream %s, which hold the broker's own entries or compressed messages; %s",
		r.next, offset-1, r.queue, compressedRemedy)
	if offset == r.next+1 { // an entry of the broker takes one offset, and a batch seldom does
		connect.Warn(r.to, "%v", reason)
		return nil, nil
	}
	return []connect.Record{{Value: []byte{}, Invalid: reason}}, nil
}

// checkStart warns if the first message that AMQP delivers is not the first that the stream has had.
func (r *reader) checkStart(offset int64) {
	if !r.native() {
		connect.Warn(r.to, "RabbitMQ did not deliver offsets 0 to %d of stream %s, which have expired or hold compressed messages; %s", offset-1, r.queue, compressedRemedy)
	}
}

// checkEnd warns if AMQP delivers nothing of a stream's last chunk. No later message reveals that gap.
func (r *reader) checkEnd(ctx context.Context) {
	if last, err := r.firstFrom(ctx, "last"); last == nil && err == nil {
		connect.Warn(r.to, "RabbitMQ does not deliver the last offsets of stream %s; %s", r.queue, compressedRemedy)
	}
}

// same checks that the stream still has the message that was read last, or only later ones. Otherwise it is a recreated stream, whose first messages would be
// skipped. Retention can also delete all messages, and then the next one decides.
func (r *reader) same(ctx context.Context) error {
	if !r.begun || r.next == 0 {
		return nil
	}
	oldest, err := r.firstFrom(ctx, "first")
	if r.empty = oldest == nil; r.empty || oldest.Place >= r.next {
		return err
	}
	m, err := r.firstFrom(ctx, r.next-1)
	if err != nil || m != nil && m.Place >= r.next {
		return err
	}
	if m != nil && len(r.sum) != len(r.checksum(m.Value)) { // the position is from an earlier release, or from the other protocol
		r.to.Reached(r.queue, r.streamPosition(m.Value))
	} else if m == nil || r.sum != r.checksum(m.Value) {
		return r.spec.Anew("stream "+r.queue, fmt.Sprint("offset ", r.next-1))
	}
	return nil
}

// streamPosition returns the position after the message with this body.
func (r *reader) streamPosition(body []byte) string {
	return strconv.FormatInt(r.next, 10) + " " + r.checksum(body)
}

// checksum marks its protocol, because the two return different bodies for some messages.
func (r *reader) checksum(body []byte) string {
	sum := fmt.Sprintf("%08x", crc32.ChecksumIEEE(body))
	if r.native() {
		return "s" + sum
	}
	return sum
}

// firstFrom returns the stream's first message from a place on, or nil if none arrives. It uses another connection, because on this one the answer would wait
// behind messages that are not being received.
func (r *reader) firstFrom(ctx context.Context, place any) (*connect.Record, error) {
	if r.native() {
		return r.firstInChunks(ctx, place)
	}
	conn, err := dial(ctx, r.spec.Options, "source "+r.spec.Name, nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.CloseDeadline(time.Now().Add(time.Second)) }()
	_, messages, err := r.consume(conn, amqp.Table{streamOffset: place}, 1)
	if err != nil {
		return nil, r.explain(err)
	}
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(r.probeWait):
		return nil, nil
	case d, ok := <-messages:
		if !ok {
			return nil, fault.New(fault.Unavailable, "RabbitMQ closed the connection while reading stream %s near offset %v; %s", r.queue, place, compressedRemedy)
		}
		return new(r.record(&d)), nil
	}
}

func (r *reader) firstInChunks(ctx context.Context, place any) (first *connect.Record, err error) {
	probe, stop := context.WithCancel(ctx)
	defer stop()
	from, _ := place.(int64)
	subscribed := sync.OnceFunc(func() { time.AfterFunc(r.probeWait, stop) })
	err = r.readChunks(probe, place, func(batch []connect.Record) error {
		subscribed()
		if i := slices.IndexFunc(batch, func(m connect.Record) bool { return m.Place >= from }); i >= 0 {
			first = &batch[i]
			stop()
		}
		return probe.Err()
	})
	if probe.Err() != nil {
		return first, ctx.Err()
	}
	return nil, err
}
