package amqp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// window is how many messages may be on their way and not be accepted.
const window = 1000

type sink struct {
	encoder *connect.Encoder
	name    string
	conn    *amqp.Conn
	sender  *amqp.Sender
}

func openSink(ctx context.Context, spec connect.SinkSpec) (connect.Sink, error) {
	name, kind, err := address(spec.Options)
	if err != nil {
		return nil, err
	}
	s := &sink{encoder: connect.NewEncoder(spec), name: name}
	if s.conn, err = dial(ctx, spec.Options, ""); err != nil {
		return nil, err
	}
	wait, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	session, err := s.conn.NewSession(wait, nil)
	if err == nil {
		s.sender, err = session.NewSender(wait, target(s.conn, name, kind), &amqp.SenderOptions{TargetCapabilities: []string{kind}})
	}
	if err != nil {
		return nil, errors.Join(explain(err, "the broker, "+kind+" "+name), s.Close())
	}
	return s, nil
}

// Check implements connect.Sink: the broker has taken the address, or made it.
func (s *sink) Check(context.Context) error { return nil }

// Position implements connect.Sink.
func (s *sink) Position(context.Context) (uint64, bool, error) { return 0, false, nil }

// Write implements connect.Sink.
func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	return connect.Publish(ctx, c, s, window)
}

// Send implements connect.Broker.
func (s *sink) Send(ctx context.Context, m *amqp.Message) (func(context.Context) error, error) {
	receipt, err := s.sender.SendWithReceipt(ctx, m, nil)
	if large := new(amqp.Error); errors.As(err, &large) && large.Condition == amqp.ErrCondMessageSizeExceeded {
		return nil, connect.Rejected{Reason: errors.New(large.Description)}
	}
	return func(ctx context.Context) error { return accepted(ctx, receipt) }, explain(err, "the broker")
}

// Encode implements connect.Broker. The row is a text, which JMS reads as a TextMessage.
func (s *sink) Encode(c *connect.Change) (*amqp.Message, int, error) {
	m := s.encoder.Encode(c)
	properties := map[string]any{}
	for _, h := range m.Headers {
		properties[h.Name] = string(h.Value)
	}
	if m.Key != nil {
		properties[connect.KeyHeader] = string(m.Key)
	}
	kind, at := "application/json", time.UnixMicro(int64(c.Tick))
	return &amqp.Message{
		Header: &amqp.MessageHeader{Durable: true}, Properties: &amqp.MessageProperties{MessageID: m.ID, ContentType: &kind, CreationTime: &at},
		ApplicationProperties: properties, Value: string(m.Value),
	}, len(m.Key) + len(m.Value), nil
}

// accepted waits until the broker has a message.
func accepted(ctx context.Context, receipt amqp.SendReceipt) error {
	state, err := receipt.Wait(ctx)
	if err != nil {
		return explain(err, "the broker")
	}
	switch state := state.(type) {
	case *amqp.StateAccepted:
		return nil
	case *amqp.StateRejected:
		if blamesMessage(state.Error) {
			return connect.Rejected{Reason: fmt.Errorf("the broker rejects the message (%s): %s", state.Error.Condition, state.Error.Description)}
		}
		if err = rejection(state.Error); connect.IsOutage(err) {
			return connect.Full{Reason: err}
		}
		return err
	}
	return fault.New(fault.Unavailable, "the broker did not accept a message; check that the queue exists and is not full")
}

// blamesMessage reports whether a rejection is about the message itself. Brokers also reject messages when a queue is full or their store fails, and those
// messages must be sent again.
func blamesMessage(e *amqp.Error) bool {
	return e != nil && slices.Contains([]amqp.ErrCond{amqp.ErrCondDecodeError, amqp.ErrCondInvalidField, amqp.ErrCondMessageSizeExceeded}, e.Condition)
}

func rejection(e *amqp.Error) error {
	if e == nil {
		return fault.New(fault.Unavailable, "the broker rejects messages without a reason; check whether the queue is full")
	}
	return explain(e, "the broker rejects messages")
}

// Close implements connect.Sink.
func (s *sink) Close() error {
	if err := s.conn.Close(); err != nil {
		if lost := new(amqp.ConnError); !errors.As(err, &lost) {
			return err
		}
	}
	return nil
}
