package mqtt

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"

	"github.com/millrace/millrace/connect"
)

const (
	split = "messages"
	// batchSize and batchBytes bound the messages between two positions.
	batchSize, batchBytes = 1000, 4 << 20
	// quietAfter is how long no message comes until there is none.
	quietAfter = 100 * time.Millisecond
)

type source struct {
	spec     connect.SourceSpec
	id       string
	filters  []string
	client   *client
	session  string // in positions: a message's number means nothing on another connection
	messages chan *paho.Publish
	over     chan struct{} // closed with the source
	gate     *connect.Gate

	mu      sync.Mutex
	pending []packets.Publish // sent to the stream and not acknowledged, in their order
	first   uint64            // number of the first of them
}

func openSource(ctx context.Context, spec connect.SourceSpec) (connect.Source, error) {
	o := spec.Options
	s := &source{
		spec: spec, id: o.Text("client_id"), filters: o.List("topic"), session: strconv.FormatInt(time.Now().UnixNano(), 36) + "/",
		messages: make(chan *paho.Publish), over: make(chan struct{}), gate: connect.NewGate(),
	}
	prefetch := o.Int("prefetch")
	if prefetch < 1 || prefetch > 65535 {
		return nil, &connect.OptionError{Option: "prefetch", Message: "option prefetch is out of range", Hint: "write 1 to 65535"}
	}
	for _, f := range s.filters {
		if err := checkFilter(f); err != nil { // brokers only hang up
			return nil, &connect.OptionError{Option: "topic", Message: err.Error(), Hint: "write 'sensors/+/temperature' or 'alarms/#'"}
		}
	}
	if s.id == "" {
		s.id = "millrace-" + strings.ReplaceAll(spec.ID, "/", "-")
	}
	var err error
	brief := strings.HasSuffix(spec.ID, "/new")
	if brief {
		s.id += "-" + strings.TrimSuffix(s.session, "/")
	}
	s.client, err = s.dial(ctx, brief)
	return s, err
}

// checkFilter refuses what isn't a topic filter (MQTT 5, section 4.7.1).
func checkFilter(filter string) error {
	levels := strings.Split(filter, "/")
	for i, l := range levels {
		if len(l) > 1 && strings.ContainsAny(l, "+#") || l == "#" && i < len(levels)-1 || !allowedText(l) {
			return fmt.Errorf("%q is not a valid MQTT topic filter; + matches one level, and a final # matches all remaining levels", filter)
		}
	}
	if len(filter) > maxTopic {
		return fmt.Errorf("the topic filter %.50q... is too long", filter)
	}
	return nil
}

// dial connects to the session that the broker keeps, or in its place to one that ends with the connection.
func (s *source) dial(ctx context.Context, briefly bool) (*client, error) {
	o := s.spec.Options
	most, expiry := uint16(o.Int("prefetch")), uint32(min(o.Duration("session_expiry")/time.Second, 1<<32-1))
	hello := &paho.Connect{ClientID: s.id, Properties: &paho.ConnectProperties{ReceiveMaximum: &most, SessionExpiryInterval: &expiry}}
	if briefly {
		expiry, hello.CleanStart = 0, true
	}
	return dial(ctx, o, paho.ClientConfig{
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(p paho.PublishReceived) (bool, error) {
			select {
			case s.messages <- p.Packet:
			case <-s.over:
			}
			return true, nil
		}},
	}, hello, s.gate)
}

// subscribe tells the broker which topics are wanted. Messages that it has kept come before it answers.
func (s *source) subscribe(ctx context.Context) error {
	request := &paho.Subscribe{}
	for _, f := range s.filters {
		request.Subscriptions = append(request.Subscriptions, paho.SubscribeOptions{Topic: f, QoS: 1, RetainHandling: 1}) // 1: retained ones come with the first subscription alone
	}
	answer, err := s.client.Subscribe(ctx, request)
	if answer == nil {
		return connect.Outage(err, "the MQTT broker is not responding")
	}
	for i, code := range answer.Reasons {
		if code >= 0x80 && i < len(s.filters) {
			return &connect.OptionError{Option: "topic", Message: fmt.Sprintf("the broker rejected the subscription to %q: %s", s.filters[i], reason(code))}
		}
		if code == 0 && i < len(s.filters) {
			return &connect.OptionError{Option: "topic", Message: fmt.Sprintf("the broker grants only QoS 0 for %q, which may lose messages", s.filters[i]), Hint: "allow QoS 1 in its configuration"}
		}
	}
	return nil
}

// discard takes messages that nobody wants, until the source is closed: the library waits for that.
func (s *source) discard() {
	for {
		select {
		case <-s.messages:
		case <-s.over:
			return
		}
	}
}

// Describe implements connect.Source.
func (s *source) Describe(ctx context.Context) (*connect.Description, error) {
	go s.discard()
	if err := s.subscribe(ctx); err != nil {
		return nil, err
	}
	notice := "messages are delivered at least once: some may be repeated after a failure. A broker silently drops messages beyond its queue limit " +
		"(Mosquitto: max_queued_messages, 1000 by default)"
	return &connect.Description{Splits: 1, Notice: notice}, nil
}

// Read implements connect.Source. All topics are one split.
func (s *source) Read(ctx context.Context, from connect.Positions, to connect.Intake) error {
	if from[split] != "" && !s.client.present {
		connect.Warn(to, "the MQTT broker has lost the subscription %s, so the messages since the last connection are missing; enable "+
			"the broker's persistence, and check that session_expiry covers an outage", s.id)
	}
	if granted, asked := s.client.limits.SessionExpiryInterval, s.spec.Options.Duration("session_expiry"); granted != nil && int64(*granted) < int64(asked/time.Second) {
		s.spec.Log.Warn("the MQTT broker keeps the session for less time than session_expiry", "seconds", *granted)
	}
	subscribed := make(chan error, 1)
	go func() { subscribed <- s.subscribe(ctx) }()
	quiet := time.NewTimer(quietAfter)
	defer quiet.Stop()
	for {
		quiet.Reset(quietAfter)
		select {
		case <-quiet.C:
			s.gate.Idle()
		case <-ctx.Done():
			return ctx.Err()
		case err := <-s.client.ended:
			return err
		case err := <-subscribed:
			if err != nil {
				return err
			}
			// Only now is the source running: the broker keeps nothing for it before the subscription. The position tells the next source that there was one.
			to.Behind(split, -1, 0)
			to.Reached(split, s.position())
		case m := <-s.messages:
			if err := s.hand(ctx, m, to); err != nil {
				return err
			}
		}
	}
}

// hand gives a message to the stream, and those that are there behind it.
func (s *source) hand(ctx context.Context, m *paho.Publish, to connect.Intake) error {
	var batch []connect.Record
	size := 0
	s.mu.Lock()
	for m != nil {
		if batch = append(batch, s.record(m)); m.QoS > 0 {
			s.pending = append(s.pending, packets.Publish{PacketID: m.PacketID, QoS: m.QoS})
		}
		size += len(m.Payload)
		m = nil
		if len(batch) < batchSize && size < batchBytes {
			select {
			case m = <-s.messages:
			default:
			}
		}
	}
	s.mu.Unlock()
	if err := to.Send(ctx, batch...); err != nil {
		return err
	}
	to.Reached(split, s.position())
	s.gate.Took(size)
	return nil
}

// position is behind all messages that were sent to the stream.
func (s *source) position() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.session + strconv.FormatUint(s.first+uint64(len(s.pending)), 10)
}

// Confirm implements connect.Source: the broker forgets what the cluster has.
func (s *source) Confirm(_ context.Context, done connect.Positions) error {
	text, ours := strings.CutPrefix(done[split], s.session)
	if !ours {
		return nil
	}
	last, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if last <= s.first {
		return nil
	}
	n := last - s.first
	for i := range n {
		if err := s.client.session.Acknowledge(&s.pending[i]); err != nil {
			return connect.Outage(err, "the connection to the MQTT broker has ended")
		}
	}
	s.pending, s.first = s.pending[n:], last
	return nil
}

// Close implements connect.Source.
func (s *source) Close() error {
	close(s.over)
	return s.client.close()
}

// Drop implements connect.Dropper: it ends the session, for which the broker would keep all messages.
func (s *source) Drop(ctx context.Context) error {
	c, err := s.dial(ctx, true)
	if err != nil {
		return err
	}
	return c.close()
}

// record makes the record of a message. Without a key of its own it has its topic, so that the messages of a topic keep their order.
func (s *source) record(m *paho.Publish) connect.Record {
	headers, key := []connect.Header{{Name: "topic", Value: []byte(m.Topic)}}, []byte(m.Topic)
	if m.Retain {
		headers = append(headers, connect.Header{Name: "retain", Value: []byte("true")})
	}
	if p := m.Properties; p != nil {
		for _, h := range []struct{ name, value string }{
			{"content_type", p.ContentType}, {"reply_to", p.ResponseTopic}, {"correlation_id", string(p.CorrelationData)},
		} {
			if h.value != "" {
				headers = append(headers, connect.Header{Name: h.name, Value: []byte(h.value)})
			}
		}
		for _, u := range p.User {
			if u.Key == connect.KeyHeader {
				key = []byte(u.Value)
			} else if text, err := url.PathUnescape(u.Value); u.Key == escapedKey && err == nil {
				key = []byte(text)
			} else {
				headers = append(headers, connect.Header{Name: u.Key, Value: []byte(u.Value)})
			}
		}
	}
	r := s.spec.Received(key, m.Payload, headers, time.Time{})
	r.Consumed = true
	return r
}
