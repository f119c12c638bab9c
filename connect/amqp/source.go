package amqp

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/millrace/millrace/connect"
)

const (
	// firstCredit is how many messages are asked for while their size isn't known; then it is as many as readAhead bytes hold, up to the option prefetch.
	firstCredit, readAhead = 50, 16 << 20
	// batchSize bounds how many messages are handed over at once.
	batchSize = 1000
)

type source struct {
	spec       connect.SourceSpec
	name, kind string
	conn       *amqp.Conn
	receiver   *amqp.Receiver
	session    string // in positions: a message's number means nothing on another connection

	mu      sync.Mutex
	pending []delivery // sent to the stream and not accepted, in their order
	first   uint64     // number of the first of them
}

// delivery is a message that the broker keeps until it is settled.
type delivery struct {
	*amqp.Message
	oversized bool
}

func openSource(ctx context.Context, spec connect.SourceSpec) (connect.Source, error) {
	s := &source{spec: spec, session: strconv.FormatInt(time.Now().UnixNano(), 36) + "/"}
	var err error
	if s.name, s.kind, err = address(spec.Options); err != nil {
		return nil, err
	}
	client := "millrace/" + spec.ID
	if strings.HasSuffix(spec.ID, "/new") { // concurrent CREATE statements share this ID, and a broker admits each client once
		client += "/" + rand.Text()
	}
	s.conn, err = dial(ctx, spec.Options, client)
	return s, err
}

// attach begins to read, without a message on its way yet. The subscription of a topic stays when the connection ends, unless it is only to be tried.
func (s *source) attach(ctx context.Context, keep bool) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	session, err := s.conn.NewSession(ctx, nil)
	if err == nil {
		o := &amqp.ReceiverOptions{Credit: -1, Name: "millrace", SourceCapabilities: []string{s.kind}}
		o.RequestedSenderSettleMode = amqp.SenderSettleModeUnsettled.Ptr() // otherwise the broker may forget a message when it sends it
		if s.kind == "topic" && keep {
			o.SourceDurability, o.SourceExpiryPolicy = amqp.DurabilityUnsettledState, amqp.ExpiryPolicyNever
		}
		s.receiver, err = session.NewReceiver(ctx, target(s.conn, s.name, s.kind), o)
	}
	return explain(err, "the broker, "+s.kind+" "+s.name)
}

// Describe implements connect.Source.
func (s *source) Describe(ctx context.Context) (*connect.Description, error) {
	if err := s.attach(ctx, false); err != nil {
		return nil, err
	}
	return &connect.Description{Splits: 1, Notice: "messages are delivered at least once: some may be repeated after a failure"}, nil
}

// Read implements connect.Source. The only split is the queue or topic.
func (s *source) Read(ctx context.Context, _ connect.Positions, to connect.Intake) error {
	if err := s.attach(ctx, true); err != nil {
		return err
	}
	to.Behind(s.name, -1, 0)
	most := min(firstCredit, max(1, s.spec.Options.Int("prefetch")))
	credit := 0 // messages that may still come
	for {
		if credit <= most/2 {
			if err := s.receiver.IssueCredit(uint32(most - credit)); err != nil {
				return explain(err, "the broker")
			}
			credit = most
		}
		m, err := s.receiver.Receive(ctx, nil)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return explain(err, "the broker, "+s.kind+" "+s.name)
		}
		var batch []connect.Record
		size := 1
		for ; m != nil; m = s.receiver.Prefetched() {
			r := Record(&s.spec, bytes.Join(m.Data, nil), nil) // see rawConn
			r.Consumed = true
			m.Data = nil // it is kept until it is accepted
			batch, size = append(batch, r), size+len(r.Value)
			s.mu.Lock()
			s.pending = append(s.pending, delivery{m, connect.Oversized(to, &r)})
			s.mu.Unlock()
			if len(batch) == batchSize || size > readAhead/4 {
				break
			}
		}
		credit -= len(batch)
		most = min(max(1, s.spec.Options.Int("prefetch")), max(1, readAhead*len(batch)/size))
		if err := to.Send(ctx, batch...); err != nil {
			return err
		}
		s.mu.Lock()
		last := s.first + uint64(len(s.pending))
		s.mu.Unlock()
		to.Reached(s.name, s.session+strconv.FormatUint(last, 10))
	}
}

// Confirm implements connect.Source: the broker forgets what the cluster has.
func (s *source) Confirm(ctx context.Context, done connect.Positions) error {
	text, ours := strings.CutPrefix(done[s.name], s.session)
	if !ours {
		return nil
	}
	last, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return err
	}
	s.mu.Lock()
	n := max(last, s.first) - s.first
	accept := s.pending[:n]
	s.pending, s.first = s.pending[n:], s.first+n
	s.mu.Unlock()
	for _, m := range accept {
		if m.oversized { // the broker moves it to its dead letter queue
			err = s.receiver.RejectMessage(ctx, m.Message, &amqp.Error{Condition: amqp.ErrCondMessageSizeExceeded, Description: "the message exceeds Millrace's limit for a record"})
		} else {
			err = s.receiver.AcceptMessage(ctx, m.Message)
		}
		if err != nil {
			return explain(err, "the broker")
		}
	}
	return nil
}

// Close implements connect.Source. It leaves the receiver as it is: to close it would end the subscription of a topic.
func (s *source) Close() error {
	if err := s.conn.Close(); err != nil {
		if lost := new(amqp.ConnError); !errors.As(err, &lost) {
			return err
		}
	}
	return nil
}

// Drop implements connect.Dropper: it ends the subscription of a topic, for which the broker would keep all messages.
func (s *source) Drop(ctx context.Context) error {
	if s.kind != "topic" {
		return nil
	}
	if err := s.attach(ctx, true); err != nil {
		return err
	}
	return explain(s.receiver.Close(ctx), "the broker")
}

// Record returns the record for an encoded AMQP 1.0 message. Its properties become headers, as do the annotations for which a header's name is given. A message
// that cannot be decoded becomes a dead letter.
func Record(spec *connect.SourceSpec, encoded []byte, annotations map[string]string) connect.Record {
	m, err := decode(encoded)
	if err != nil {
		return connect.Record{Value: encoded, Invalid: err}
	}
	var headers []connect.Header
	add := func(name string, value any) {
		if text := connect.HeaderText(value); text != nil {
			headers = append(headers, connect.Header{Name: name, Value: text})
		}
	}
	for annotation, header := range annotations {
		if value := m.Annotations[annotation]; value != "" {
			add(header, value)
		}
	}
	var at time.Time
	if p := m.Properties; p != nil {
		add("message_id", p.MessageID)
		add("correlation_id", p.CorrelationID)
		for _, h := range []struct {
			name  string
			value *string
		}{{"subject", p.Subject}, {"reply_to", p.ReplyTo}, {"content_type", p.ContentType}, {"content_encoding", p.ContentEncoding}, {"group_id", p.GroupID}} {
			if h.value != nil {
				add(h.name, *h.value)
			}
		}
		if p.CreationTime != nil {
			at = *p.CreationTime
		}
	}
	var key []byte
	for name, value := range m.ApplicationProperties {
		if name == connect.KeyHeader {
			key = connect.HeaderText(value)
		} else {
			add(name, value)
		}
	}
	body := bytes.Join(m.Data, nil)
	switch {
	case m.Value != nil: // a text or map of JMS
		body = connect.HeaderText(m.Value)
	case len(m.Sequence) == 1:
		body = connect.HeaderText(m.Sequence[0])
	case len(m.Sequence) > 1:
		body = connect.HeaderText(m.Sequence)
	}
	return spec.Received(key, body, headers, at)
}
