package amqp

import (
	"context"
	"errors"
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

// message is one that is on its way.
type message struct {
	change connect.ChangeID
	amqp.SendReceipt
}

// Write implements connect.Sink.
func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	changes, err := s.encoder.Due(c)
	if err != nil {
		return err
	}
	var refused connect.Refusals
	var sent []message // not accepted yet, in their order
	for change, err := range changes {
		if err != nil {
			return err
		}
		receipt, err := s.sender.SendWithReceipt(ctx, s.message(change), nil)
		switch large := new(amqp.Error); {
		case err == nil:
			sent = append(sent, message{change.ID(), receipt})
		case errors.As(err, &large) && large.Condition == amqp.ErrCondMessageSizeExceeded:
			refused.Add(change.ID(), fault.New(fault.TooLarge, "%s", large.Description))
		default:
			return explain(err, "the broker")
		}
		if len(sent) == window {
			if err := accepted(ctx, sent[:window/2], &refused); err != nil {
				return err
			}
			sent = append(sent[:0], sent[window/2:]...)
		}
	}
	if err := accepted(ctx, sent, &refused); err != nil {
		return err
	}
	return refused.Report(c)
}

// message has the row as a text, which JMS takes for a TextMessage.
func (s *sink) message(c *connect.Change) *amqp.Message {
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
	}
}

// accepted waits until the broker has these messages, and notes those that it refuses.
func accepted(ctx context.Context, sent []message, refused *connect.Refusals) error {
	for _, m := range sent {
		state, err := m.Wait(ctx)
		if err != nil {
			return explain(err, "the broker")
		}
		switch state := state.(type) {
		case *amqp.StateAccepted:
		case *amqp.StateRejected:
			if !blamesMessage(state.Error) {
				return rejection(state.Error)
			}
			refused.Add(m.change, fault.New(fault.Invalid, "the broker rejects the message (%s): %s", state.Error.Condition, state.Error.Description))
		default:
			return fault.New(fault.Unavailable, "the broker did not accept a message; check that the queue exists and is not full")
		}
	}
	return nil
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
