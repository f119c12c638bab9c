package nats

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

const (
	// window is how many messages may be unacknowledged.
	window = 4000
	// maxSubject leaves room in the protocol line, whose default limit is 4096 bytes. The server closes a connection that exceeds it.
	maxSubject = 3900
	// maxKey leaves room in JetStream's 64 KiB for headers.
	maxKey = 63 << 10
	// storeFailed is the error code of a stream that is at a limit and discards new messages.
	storeFailed jetstream.ErrorCode = 10077
)

type sink struct {
	spec    connect.SinkSpec
	encoder *connect.Encoder
	subject connect.Template
	conn    *nats.Conn
	js      jetstream.JetStream
	closed  chan struct{} // closed with the connection
}

func openSink(ctx context.Context, spec connect.SinkSpec) (connect.Sink, error) {
	s := &sink{spec: spec, encoder: connect.NewEncoder(spec)}
	var err error
	if s.subject, err = connect.NewTemplate(&spec, "subject", spec.Options.Text("subject")); err != nil {
		return nil, err
	}
	if s.conn, s.js, err = dial(ctx, spec.Options, "sink "+spec.Name); err != nil {
		return nil, err
	}
	s.closed = make(chan struct{})
	s.conn.SetClosedHandler(func(*nats.Conn) { close(s.closed) })
	return s, nil
}

// Check implements connect.Sink.
func (s *sink) Check(ctx context.Context) error {
	if subject, fixed := s.subject.Fixed(); fixed {
		if err := checkSubject(subject); err != nil {
			return &connect.OptionError{Option: "subject", Message: err.Error()}
		}
	}
	streams, err := streamsOf(ctx, s.js, s.pattern())
	if err == nil && len(streams) == 0 {
		return s.noStream()
	}
	return err
}

func (s *sink) noStream() error {
	return &connect.OptionError{Option: "subject", Message: fmt.Sprintf("no JetStream stream stores subject %q", s.pattern()), Hint: "create one with nats stream add"}
}

// pattern returns a filter that matches all subjects of the sink.
func (s *sink) pattern() string {
	if subject, fixed := s.subject.Fixed(); fixed {
		return subject
	}
	prefix := s.subject.Prefix()
	return prefix[:strings.LastIndexByte(prefix, '.')+1] + ">"
}

// Identity implements connect.Identified. A sink whose subjects may belong to several streams has none.
func (s *sink) Identity(ctx context.Context) (string, error) {
	streams, err := streamsOf(ctx, s.js, s.pattern())
	if err != nil {
		return "", err
	}
	if len(streams) != 1 {
		return "", fault.New(fault.Unsupported, "%d streams store subject %q", len(streams), s.pattern())
	}
	stream, err := s.js.Stream(ctx, streams[0])
	if err != nil {
		return "", explain(err)
	}
	return streams[0] + " " + stream.CachedInfo().Created.UTC().Format(time.RFC3339Nano), nil
}

// Filled implements connect.Identified. Writing all rows again does no harm.
func (s *sink) Filled(context.Context) (bool, error) { return false, nil }

// checkSubject refuses what can't be published to.
func checkSubject(subject string) error {
	if len(subject) > maxSubject {
		return fmt.Errorf("subject %.100q has %d bytes, but NATS accepts %d", subject, len(subject), maxSubject)
	}
	for token := range strings.SplitSeq(subject, ".") {
		if token == "" || strings.ContainsAny(token, " \t\r\n\f*>\x00") {
			return fmt.Errorf("%.200q is not a NATS subject: each token between dots must be non-empty and contain no white space, * or >", subject)
		}
	}
	return nil
}

// Position implements connect.Sink.
func (s *sink) Position(context.Context) (uint64, bool, error) { return 0, false, nil }

// Write implements connect.Sink.
func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	return connect.Publish(ctx, c, s, window)
}

// Send implements connect.Broker.
func (s *sink) Send(_ context.Context, m *nats.Msg) (func(context.Context) error, error) {
	// The library sets the reply subject, and rejects a message that already has one.
	future, err := s.js.PublishMsgAsync(&nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data}, jetstream.WithRetryAttempts(0))
	if errors.Is(err, nats.ErrMaxPayload) {
		return nil, connect.Rejected{Reason: err}
	}
	return func(ctx context.Context) error { return s.stored(ctx, future) }, explain(err)
}

// Encode implements connect.Broker.
func (s *sink) Encode(change *connect.Change) (*nats.Msg, int, error) {
	m := s.encoder.Encode(change)
	out := &nats.Msg{Subject: s.subject.Of(change.Row), Data: m.Value, Header: nats.Header{"Content-Type": {"application/json"}}}
	for _, h := range m.Headers {
		out.Header[h.Name] = []string{string(h.Value)}
	}
	key := escape(string(m.Key))
	if m.Key != nil {
		out.Header[connect.KeyHeader] = []string{key}
		m.ID += "/" + strconv.FormatInt(s.spec.Epoch, 10) // a later writer may resend an older change first, and this one must then follow it again
	}
	out.Header[jetstream.MsgIDHeader] = []string{m.ID}
	switch {
	case len(key) > maxKey:
		return nil, 0, fmt.Errorf("the key has %d bytes, but a header of JetStream holds %d", len(key), maxKey)
	case s.subject.Prefix() == "" && (strings.HasPrefix(out.Subject, "$") || strings.HasPrefix(out.Subject, nats.InboxPrefix)):
		// A message to $JS.API.STREAM.DELETE.name would delete that stream.
		return nil, 0, fmt.Errorf("subject %.200q is reserved by NATS; start the option subject with a fixed token", out.Subject)
	}
	return out, len(key) + len(m.Value), checkSubject(out.Subject)
}

// stored waits until a message is in its stream.
func (s *sink) stored(ctx context.Context, f jetstream.PubAckFuture) (err error) {
	if len(f.Ok()) > 0 { // an acknowledgment counts even if the connection has closed since
		return nil
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-s.closed:
		return connect.Outage(cmp.Or(s.conn.LastError(), nats.ErrConnectionClosed), "NATS has closed the connection")
	case <-f.Ok():
		return nil
	case err = <-f.Err():
	}
	var refused *jetstream.APIError
	switch {
	case errors.Is(err, jetstream.ErrNoStreamResponse), errors.Is(err, nats.ErrNoResponders):
		if err := s.checkUnstored(ctx, f.Msg().Subject); err != nil {
			return err
		}
		return connect.Rejected{Reason: fmt.Errorf("no JetStream stream stores subject %q", f.Msg().Subject)}
	case errors.Is(err, jetstream.ErrStreamMessageExceedsMaximum):
		return connect.Rejected{Reason: err}
	case errors.As(err, &refused) && (refused.ErrorCode == storeFailed || refused.Code == http.StatusTooManyRequests):
		return connect.Full{Reason: fmt.Errorf("the JetStream stream is full: %s", refused.Description)}
	}
	return explain(cmp.Or(s.conn.LastError(), err)) // a denied publication is only reported to the connection
}

// checkUnstored returns an error unless the row's own subject is the reason why no stream answered. A stream without a leader does not answer either.
func (s *sink) checkUnstored(ctx context.Context, subject string) error {
	streams, err := streamsOf(ctx, s.js, subject)
	if err != nil {
		return err
	}
	if len(streams) > 0 {
		return fault.New(fault.Unavailable, "JetStream stream %s is not responding", streams[0])
	}
	if streams, err = streamsOf(ctx, s.js, s.pattern()); err == nil && len(streams) == 0 {
		return s.noStream()
	}
	return err
}

// Close implements connect.Sink.
func (s *sink) Close() error {
	s.conn.Close()
	return nil
}
