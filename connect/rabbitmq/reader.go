package rabbitmq

import (
	"context"
	"runtime"
	"strconv"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

const (
	// quiet is how long no message comes until there is none.
	quiet = 50 * time.Millisecond
	// fromTime begins the position in a stream that was read from its end on, before anything has come.
	fromTime = "time "
	// manyDeliveries is half of the default delivery limit of a quorum queue.
	manyDeliveries = 10
)

// reader takes the messages of one consumer.
type reader struct {
	*source
	to       connect.Intake
	ch       *amqp.Channel
	messages <-chan amqp.Delivery

	stream bool
	next   int64 // offset in the stream; before begun unknown
	begun  bool
	empty  bool   // the stream had no messages, so it is not known yet whether it is the same stream
	sum    string // checksum of the message before next, or empty. AMQP has no other means to recognize a recreated stream.

	batch   []connect.Record
	size    int
	last    uint64 // the batch's last delivery
	asked   uint64 // of a stream the last delivery that was acknowledged
	askedAt time.Time

	active atomic.Bool // a stream has delivered messages since lag last looked
	warned bool        // about the delivery limit
}

func (r *reader) run(ctx context.Context) error {
	ended, cancelled := r.ch.NotifyClose(make(chan *amqp.Error, 1)), r.ch.NotifyCancel(make(chan string, 1))
	idle := time.NewTimer(quiet)
	defer idle.Stop()
	go r.lag(ctx)
	for {
		idle.Reset(quiet)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-idle.C:
			r.gate.Idle()
			if err := r.acknowledge(); err != nil {
				return err
			}
		case d, ok := <-r.messages:
			if ok {
				ok = r.gather(d)
			}
			if !ok { // what was gathered comes again
				return r.why(ended, cancelled)
			}
			if err := r.hand(ctx); err != nil {
				return err
			}
		}
	}
}

// why returns the reason for which a consumer has ended.
func (r *reader) why(ended <-chan *amqp.Error, cancelled <-chan string) error {
	select {
	case err := <-ended:
		if err != nil && r.stream && err.Code == amqp.InternalError { // as RabbitMQ 3 reports a compressed batch
			return fault.New(fault.Unavailable, "RabbitMQ cannot deliver stream %s from offset %d on: %s; %s", r.queue, r.next, err.Reason, compressedRemedy)
		}
		if err != nil {
			return explain(err, "RabbitMQ, queue "+r.queue)
		}
	case _, ok := <-cancelled: // closed with the channel
		if ok {
			return fault.New(fault.Unavailable, "RabbitMQ canceled the consumer of %s: the queue was deleted or is moving to another node", r.queue)
		}
	}
	return fault.New(fault.Unavailable, "the connection to RabbitMQ has ended")
}

// gather takes a message and those that are there behind it. It returns false when the consumer has ended.
func (r *reader) gather(d amqp.Delivery) bool {
	r.batch, r.size = r.batch[:0], 0
	for {
		r.batch, r.last = append(r.batch, r.record(&d)), d.DeliveryTag
		if added := &r.batch[len(r.batch)-1]; !r.stream && connect.Oversized(r.to, added) {
			added.Consumed = true
			r.mu.Lock()
			r.oversized = append(r.oversized, d.DeliveryTag)
			r.mu.Unlock()
		}
		if count, _ := d.Headers["x-delivery-count"].(int64); count >= manyDeliveries && !r.warned {
			r.warned = true
			connect.Warn(r.to, "a message of queue %s was delivered %d times, and a quorum queue drops a message at its delivery limit; "+
				"give the queue a dead letter exchange, or the delivery limit -1", r.queue, count)
		}
		if r.size += len(d.Body); len(r.batch) == batchSize || r.size >= batchBytes {
			return true
		}
		runtime.Gosched() // the library hands over one at a time
		select {
		case next, ok := <-r.messages:
			if !ok {
				return false
			}
			d = next
		default:
			return true
		}
	}
}

// hand gives the batch to the stream.
func (r *reader) hand(ctx context.Context) error {
	if r.stream {
		if err := r.sendFromStream(ctx, r.batch); err != nil {
			return err
		}
	} else {
		if err := r.to.Send(ctx, r.batch...); err != nil {
			return err
		}
		r.to.Reached(r.queue, r.session+strconv.FormatUint(r.last, 10))
	}
	r.gate.Took(r.size)
	clear(r.batch) // bodies needn't stay until the next batch is as long
	return r.acknowledge()
}

// acknowledge asks a stream for more messages once a quarter of the credit is used. It also does so every second, to stay within the broker's consumer_timeout.
// The position does not depend on it.
func (r *reader) acknowledge() error {
	if !r.stream || r.last == r.asked || r.last-r.asked < streamCredit/4 && time.Since(r.askedAt) < time.Second {
		return nil
	}
	r.asked, r.askedAt = r.last, time.Now()
	if err := r.ch.Ack(r.last, true); err != nil {
		return explain(err, "RabbitMQ, stream "+r.queue)
	}
	return nil
}

// lag reports how many messages wait, until ctx or the connection ends. The answer stands behind messages that are on their way, which run takes meanwhile.
func (r *reader) lag(ctx context.Context) {
	every := time.NewTicker(r.lagEvery)
	defer every.Stop()
	for checked := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-every.C:
		}
		ch, err := r.conn.Channel()
		if err != nil { // the consumer hears of it too
			return
		}
		if q, err := ch.QueueDeclarePassive(r.queue, false, false, false, false, nil); err == nil && !r.stream {
			r.to.Behind(r.queue, int64(q.Messages), 0)
		} else if err == nil && !r.active.Swap(false) && q.Messages != checked && q.Messages > 1 { // a stream reports its length, with an entry of its own
			checked = q.Messages
			r.checkEnd(ctx)
		}
		_ = ch.Close()
	}
}

// record makes the record of a message: what it says of itself are headers.
func (r *reader) record(d *amqp.Delivery) connect.Record {
	headers := make([]connect.Header, 0, len(d.Headers)+4)
	for _, h := range []struct{ name, value string }{
		{"exchange", d.Exchange}, {"routing_key", d.RoutingKey}, {"message_id", d.MessageId}, {"correlation_id", d.CorrelationId}, {"reply_to", d.ReplyTo},
		{"type", d.Type}, {"app_id", d.AppId}, {"content_type", d.ContentType}, {"content_encoding", d.ContentEncoding},
	} {
		if h.value != "" {
			headers = append(headers, connect.Header{Name: h.name, Value: []byte(h.value)})
		}
	}
	var key []byte
	for name, value := range d.Headers {
		text := connect.HeaderText(value)
		if name == connect.KeyHeader {
			key = text
		} else if name != streamOffset {
			headers = append(headers, connect.Header{Name: name, Value: text})
		}
	}
	m := r.spec.Received(key, d.Body, headers, d.Timestamp)
	m.Place = -1
	if offset, ok := d.Headers[streamOffset].(int64); ok {
		m.Place = offset
	}
	return m
}
