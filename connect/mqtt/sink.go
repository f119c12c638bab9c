package mqtt

import (
	"bytes"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

const (
	// window is how many messages may be on their way and not be acknowledged, if the broker takes as many.
	window = 4000
	// maxTopic is the protocol's bound for texts, in bytes, and packetRoom is what a packet has besides the message and the key.
	maxTopic, packetRoom = 65535, 1024
	// maxLevels is the depth of a topic above which Mosquitto closes the connection.
	maxLevels = 200
)

type sink struct {
	spec    connect.SinkSpec
	encoder *connect.Encoder
	topic   connect.Template
	retain  bool
	client  *client
}

func openSink(ctx context.Context, spec connect.SinkSpec) (connect.Sink, error) {
	s := &sink{spec: spec, encoder: connect.NewEncoder(spec), retain: spec.Options.Bool("retain")}
	var err error
	if s.topic, err = connect.NewTemplate(&spec, "topic", spec.Options.Text("topic")); err != nil {
		return nil, err
	}
	s.client, err = dial(ctx, spec.Options, paho.ClientConfig{}, &paho.Connect{CleanStart: true}, nil)
	return s, err
}

// Check implements connect.Sink.
func (s *sink) Check(context.Context) error {
	if topic, fixed := s.topic.Fixed(); fixed {
		if err := checkTopic(topic); err != nil {
			return &connect.OptionError{Option: "topic", Message: err.Error()}
		}
	}
	switch limits := s.client.limits; {
	case limits.MaximumQoS != nil && *limits.MaximumQoS == 0:
		return fault.New(fault.Unsupported, "the MQTT broker supports only QoS 0, which may lose messages; allow QoS 1 in its configuration")
	case s.retain && !limits.RetainAvailable:
		return &connect.OptionError{Option: "retain", Message: "the MQTT broker does not support retained messages", Hint: "enable them there, or remove the option retain"}
	}
	return nil
}

// Notice implements connect.Noticer.
func (s *sink) Notice() string {
	if s.retain && slices.ContainsFunc(s.spec.Key, func(col int) bool { return !s.topic.Has(col) }) {
		return "the topic lacks a key column, so several rows can share a topic, and the broker retains only the latest change of any of them"
	}
	return ""
}

// checkTopic rejects a topic for which a broker would close the connection.
func checkTopic(topic string) error {
	if topic == "" || len(topic) > maxTopic || strings.ContainsAny(topic, "+#") || !allowedText(topic) || strings.Count(topic, "/") >= maxLevels {
		return fmt.Errorf("%.100q is not an MQTT topic: it must have 1 to 65535 bytes, at most %d levels, and no +, # or control character", topic, maxLevels)
	}
	return nil
}

// checkRow rejects a row whose values would select a topic that is not its own.
func (s *sink) checkRow(row []record.Value, topic string) error {
	if s.topic.Prefix() == "" && strings.HasPrefix(topic, "$") {
		return fmt.Errorf("topic %.100q is reserved by the broker; start the option topic with a fixed level", topic)
	}
	for _, col := range s.spec.Key {
		v := row[col]
		if s.retain && s.topic.Has(col) && v.Type == record.Text && (v.Null || len(s.spec.Key) > 1 && bytes.ContainsRune(v.Bytes, '/')) {
			return fmt.Errorf("column %q is NULL or contains a slash, so topic %.100q could replace the retained message of another row", s.spec.Columns[col].Name, topic)
		}
	}
	return checkTopic(topic)
}

// Position implements connect.Sink.
func (s *sink) Position(context.Context) (uint64, bool, error) { return 0, false, nil }

// Write implements connect.Sink.
func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	defer context.AfterFunc(ctx, func() { _ = s.client.conn.Close() })() // a write blocks while the broker does not read
	return connect.Publish(ctx, c, s, window)
}

// Send implements connect.Broker.
func (s *sink) Send(ctx context.Context, m *paho.Publish) (func(context.Context) error, error) {
	packet := m.Packet()
	answer, err := s.client.session.AddToSession(ctx, packet) // waits while the broker's receive maximum is reached
	if err == nil {
		_, err = packet.WriteTo(s.client.conn)
	}
	if err != nil {
		return nil, s.lost(ctx, err)
	}
	return func(ctx context.Context) error { return s.acknowledged(ctx, answer) }, nil
}

// Encode implements connect.Broker.
func (s *sink) Encode(change *connect.Change) (*paho.Publish, int, error) {
	m, topic := s.encoder.Encode(change), s.topic.Of(change.Row)
	if err := s.checkRow(change.Row, topic); err != nil {
		return nil, 0, err
	}
	property, key := connect.KeyHeader, string(m.Key)
	if !allowedText(key) {
		property, key = escapedKey, url.PathEscape(key)
	}
	if size := len(m.Value) + len(key) + len(topic) + packetRoom; len(key) > maxTopic || s.client.largest > 0 && size > int(s.client.largest) {
		return nil, 0, fmt.Errorf("a message of %d bytes with a key of %d bytes is too large for the broker", len(m.Value), len(key))
	}
	about := &paho.PublishProperties{ContentType: "application/json"}
	about.User.Add("id", m.ID)
	if m.Key != nil {
		about.User.Add(property, key)
	}
	for _, h := range m.Headers {
		about.User.Add(h.Name, string(h.Value))
	}
	return &paho.Publish{QoS: 1, Retain: s.retain, Topic: topic, Payload: m.Value, Properties: about}, len(key) + len(m.Value), nil
}

// lost returns why the connection has ended.
func (s *sink) lost(ctx context.Context, err error) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case reason := <-s.client.ended:
		return reason
	default:
		return connect.Outage(err, "the connection to the MQTT broker has ended")
	}
}

// acknowledged waits until the broker has a message.
func (s *sink) acknowledged(ctx context.Context, answers <-chan packets.ControlPacket) error {
	var answer packets.ControlPacket
	select {
	case <-ctx.Done():
		return ctx.Err()
	case reason := <-s.client.ended:
		return reason
	case answer = <-answers:
	}
	topic, fixed := s.topic.Fixed()
	switch ack, ok := answer.Content.(*packets.Puback); {
	case !ok:
		return s.lost(ctx, fault.New(fault.Unavailable, "a message was not acknowledged"))
	case ack.ReasonCode == packets.PubackQuotaExceeded || ack.ReasonCode == packets.PubackUnspecifiedError:
		return connect.Full{Reason: fmt.Errorf("the MQTT broker is temporarily not accepting messages: %s", reason(ack.ReasonCode))}
	case ack.ReasonCode == packets.PubackNotAuthorized && fixed: // every row would be rejected
		return fault.New(fault.Invalid, "the user is not authorized to publish to topic %q; allow it in the MQTT broker", topic)
	case ack.ReasonCode >= 0x80:
		return connect.Rejected{Reason: fmt.Errorf("the MQTT broker rejected the message: %s", reason(ack.ReasonCode))}
	}
	return nil
}

// Close implements connect.Sink.
func (s *sink) Close() error { return s.client.close() }
