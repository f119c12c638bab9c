package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

const (
	// window is how many messages may be on their way and not be confirmed.
	window = 2000
	// maxName and maxKey bound in bytes what the protocol has room for: a routing key, and a header within a frame.
	maxName = 255
	maxKey  = 64 << 10
)

type sink struct {
	spec      connect.SinkSpec
	encoder   *connect.Encoder
	exchange  string // empty: the routing key is the queue's name
	key       connect.Template
	mandatory bool
	maxBody   int // the broker's max_message_size; 0 until a message has exceeded it

	conn     *amqp.Connection
	ch       *amqp.Channel
	returned chan amqp.Return
	unrouted map[string]bool  // the IDs of the outstanding messages that were returned
	ended    chan *amqp.Error // why the channel was closed
	// full is why RabbitMQ takes no messages: it is short of memory or disk.
	full atomic.Pointer[string]
}

func openSink(ctx context.Context, spec connect.SinkSpec) (connect.Sink, error) {
	o := spec.Options
	s := &sink{spec: spec, encoder: connect.NewEncoder(spec), exchange: o.Text("exchange"), mandatory: o.Bool("mandatory")}
	option := "queue"
	switch {
	case s.exchange == "" && !o.Has("queue"):
		return nil, &connect.OptionError{Option: "queue", Message: "either option queue or option exchange is required", Hint: "write queue = 'orders', or exchange = 'events', routing_key = '...'"}
	case s.exchange != "" && o.Has("queue"):
		return nil, &connect.OptionError{Option: "queue", Message: "the options queue and exchange cannot be used together", Hint: "an exchange selects its queues by the routing_key"}
	case s.exchange == "" && o.Has("routing_key"):
		return nil, &connect.OptionError{Option: "routing_key", Message: "option routing_key needs an exchange", Hint: "a queue is addressed by its name"}
	case s.exchange != "":
		option = "routing_key"
	}
	var err error
	if s.key, err = connect.NewTemplate(&spec, option, o.Text(option)); err != nil {
		return nil, err
	}
	if s.conn, err = dial(ctx, o, "sink "+spec.Name, nil); err != nil {
		return nil, err
	}
	go s.watch(s.conn.NotifyBlocked(make(chan amqp.Blocking, 1)))
	if err := s.openChannel(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *sink) openChannel() error {
	ch, err := s.conn.Channel()
	if err == nil {
		s.ch, s.returned, s.ended = ch, ch.NotifyReturn(make(chan amqp.Return, window)), ch.NotifyClose(make(chan *amqp.Error, 1))
		s.unrouted = map[string]bool{}
		err = ch.Confirm(false)
	}
	if err != nil {
		return s.explain(err)
	}
	return nil
}

// watch ends the connection when RabbitMQ stops to read from it: a write would wait for as long as that lasts, and nobody would see why. It ends with the
// connection.
func (s *sink) watch(blocked <-chan amqp.Blocking) {
	for b := range blocked {
		if b.Active {
			s.full.Store(&b.Reason)
			_ = s.conn.CloseDeadline(time.Now()) // the write under way tells it
		}
	}
}

func (s *sink) explain(err error) error {
	if reason := s.full.Load(); reason != nil {
		return fault.New(fault.Unavailable, "RabbitMQ accepts no messages at present: %s", *reason)
	}
	if errors.Is(err, amqp.ErrClosed) && s.ended != nil {
		select {
		case reason := <-s.ended:
			if reason != nil {
				err = reason
			}
		case <-time.After(time.Second):
		}
	}
	return explain(err, "RabbitMQ")
}

// Check implements connect.Sink.
func (s *sink) Check(context.Context) error {
	ch, err := s.conn.Channel() // a refusal ends it
	if err != nil {
		return s.explain(err)
	}
	option, name := "exchange", s.exchange
	if s.exchange != "" {
		err = ch.ExchangeDeclarePassive(s.exchange, amqp.ExchangeDirect, false, false, false, false, nil)
	} else {
		option = "queue"
		fixed := false
		if name, fixed = s.key.Fixed(); fixed {
			_, err = ch.QueueDeclarePassive(name, false, false, false, false, nil)
		}
	}
	if refused := new(amqp.Error); errors.As(err, &refused) && refused.Code == amqp.NotFound && !passes(refused) {
		return &connect.OptionError{Option: option, Message: fmt.Sprintf("RabbitMQ has no %s %q", option, name), Hint: "declare it in RabbitMQ, or specify another one"}
	}
	if err != nil {
		return s.explain(err)
	}
	return ch.Close()
}

// Position implements connect.Sink.
func (s *sink) Position(context.Context) (uint64, bool, error) { return 0, false, nil }

// tooLarge matches the reason with which RabbitMQ closes a channel. AMQP 0-9-1 has no other way to learn the size limit.
var tooLarge = regexp.MustCompile(`message size \d+ is larger than (?:configured )?max size (\d+)`)

// Write implements connect.Sink.
func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	defer context.AfterFunc(ctx, func() { _ = s.conn.CloseDeadline(time.Now()) })() // a write can wait for the server
	err := connect.Publish(ctx, c, s, window)
	if err == nil {
		return nil
	}
	match := tooLarge.FindStringSubmatch(err.Error())
	if match == nil {
		return err
	}
	s.maxBody, _ = strconv.Atoi(match[1]) // the limit is at most 512 MiB
	if err := s.openChannel(); err != nil {
		return err
	}
	return connect.Publish(ctx, c, s, window)
}

// routed is a message with its routing key.
type routed struct {
	key string
	amqp.Publishing
}

// Encode implements connect.Broker.
func (s *sink) Encode(change *connect.Change) (*routed, int, error) {
	m, key := s.encoder.Encode(change), s.key.Of(change.Row)
	switch {
	case len(key) > maxName || len(m.Key) > maxKey:
		return nil, 0, fmt.Errorf("the name of %d or key of %d bytes is too long for RabbitMQ", len(key), len(m.Key))
	case s.maxBody > 0 && len(m.Value) > s.maxBody:
		return nil, 0, fmt.Errorf("the message has %d bytes, but RabbitMQ accepts %d; raise its max_message_size", len(m.Value), s.maxBody)
	}
	return &routed{key, s.message(&m, change.Tick)}, len(m.Key) + len(m.Value), nil
}

// Send implements connect.Broker.
func (s *sink) Send(_ context.Context, m *routed) (func(context.Context) error, error) {
	confirmation, err := s.ch.PublishWithDeferredConfirm(s.exchange, m.key, s.mandatory, false, m.Publishing)
	if err != nil {
		return nil, s.explain(err)
	}
	return func(ctx context.Context) error { return s.confirmed(ctx, m, confirmation) }, nil
}

func (s *sink) message(m *connect.Message, tick uint64) amqp.Publishing {
	headers := amqp.Table{}
	for _, h := range m.Headers {
		headers[h.Name] = string(h.Value)
	}
	if m.Key != nil {
		headers[connect.KeyHeader] = string(m.Key)
	}
	return amqp.Publishing{
		Headers: headers, ContentType: "application/json", DeliveryMode: amqp.Persistent, MessageId: m.ID, Timestamp: time.UnixMicro(int64(tick)), Body: m.Value,
	}
}

// confirmed waits until RabbitMQ has a message on disk.
func (s *sink) confirmed(ctx context.Context, m *routed, confirmation *amqp.DeferredConfirmation) error {
	switch ok, err := confirmation.WaitContext(ctx); {
	case err != nil:
		return err
	case !ok && (s.ch.IsClosed() || s.conn.IsClosed()):
		return s.explain(amqp.ErrClosed)
	case !ok:
		return connect.Full{Reason: errors.New("RabbitMQ temporarily rejected a message: the queue is full or not writable")}
	}
	for len(s.returned) > 0 { // a message that reaches no queue is returned before it is confirmed
		s.unrouted[(<-s.returned).MessageId] = true
	}
	if !s.unrouted[m.MessageId] {
		return nil
	}
	delete(s.unrouted, m.MessageId)
	if name, fixed := s.key.Fixed(); fixed && s.exchange == "" {
		return fault.New(fault.NotFound, "RabbitMQ has no queue %q", name)
	}
	return connect.Rejected{Reason: fmt.Errorf("no queue is bound to exchange %q with routing key %q", s.exchange, m.key)}
}

// Close implements connect.Sink.
func (s *sink) Close() error {
	if err := s.conn.CloseDeadline(time.Now().Add(time.Second)); err != nil && !errors.Is(err, amqp.ErrClosed) {
		return err
	}
	return nil
}
