// Package mqtt subscribes to topics of an MQTT 5 broker, and publishes to them. The broker keeps the messages of a subscription while nobody is connected, and
// each until the cluster has it for good: it comes at least once, if it was published with QoS 1 or 2.
package mqtt

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	"github.com/eclipse/paho.golang/paho/session/state"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

const (
	// patience is how long the broker may take to answer.
	patience = 10 * time.Second
	// keepAlive is how often something is sent at least, in seconds.
	keepAlive = 20
)

// Connector returns that of MQTT.
func Connector() *connect.Connector {
	return &connect.Connector{
		Type: "mqtt", Example: "url = 'mqtts://app@broker:8883', password = SECRET mqtt_pw",
		Connection: connect.ServerOptions("mqtts://app@broker:8883"),
		Source: []connect.Option{
			{Name: "topic", Aliases: []string{"topics"}, Kind: connect.List, Required: true, Help: "the topics to subscribe to: topic = 'sensors/+/temperature, alarms/#'"},
			{Name: "client_id", Help: "the client ID that identifies the session at the broker; by default, derived from the cluster's and the stream's IDs"},
			{Name: "session_expiry", Kind: connect.Duration, Default: "7 days", Help: "how long the broker keeps messages while the source is disconnected"},
			{Name: "prefetch", Kind: connect.Number, Default: "5000", Help: "the maximum number of unacknowledged messages, 1 to 65535"},
		},
		Sink: append([]connect.Option{
			{Name: "topic", Required: true, Help: "the topic to publish to, which can contain key columns: 'rooms/{room}'"},
			{Name: "retain", Kind: connect.Bool, Help: "whether the broker retains the last message of each topic; deleting a row deletes its retained message"},
		}, connect.MessageOptions...),
		Check: func(ctx context.Context, o connect.Options) error {
			c, err := dial(ctx, o, paho.ClientConfig{}, &paho.Connect{CleanStart: true}, nil)
			if err != nil {
				return err
			}
			return c.close()
		},
		OpenSource: openSource,
		OpenSink:   openSink,
	}
}

// client is a connection to a broker.
type client struct {
	*paho.Client
	conn    net.Conn // may be written to by several at once
	session session
	ended   chan error // why it ended
	present bool       // the broker has known the session
	largest uint32     // packet that it takes; 0: any
	limits  paho.ConnackProperties
}

// session is that of the protocol, in which a message is acknowledged when the cluster has it, not when the library has handed it over.
type session struct{ *state.State }

// Ack is called by the library.
func (s session) Ack(*packets.Publish) error { return nil }

// Acknowledge tells the broker that it can forget a message. They are acknowledged in their order.
func (s session) Acknowledge(m *packets.Publish) error { return s.State.Ack(m) }

// dial connects and logs in. gate may be nil.
func dial(ctx context.Context, o connect.Options, config paho.ClientConfig, hello *paho.Connect, gate *connect.Gate) (*client, error) {
	servers, err := connect.ParseServers(o, connect.Scheme{Name: "mqtt", Port: "1883"}, connect.Scheme{Name: "mqtts", Port: "8883", TLS: true},
		connect.Scheme{Name: "tcp", Port: "1883"}, connect.Scheme{Name: "ssl", Port: "8883", TLS: true})
	if err != nil {
		return nil, err
	}
	return connect.DialAny(ctx, servers, patience, func(ctx context.Context, server *connect.Server) (*client, error) {
		return dialServer(ctx, server, config, hello, gate)
	})
}

func dialServer(ctx context.Context, server *connect.Server, config paho.ClientConfig, hello *paho.Connect, gate *connect.Gate) (*client, error) {
	what := "the MQTT broker at " + server.URL.Host
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", server.URL.Host)
	if err == nil && gate != nil {
		conn = gate.Conn(conn)
	}
	if err == nil && server.TLS != nil {
		secure := tls.Client(conn, server.TLS)
		if err = secure.HandshakeContext(ctx); err != nil {
			err = errors.Join(err, conn.Close())
		}
		conn = secure
	}
	if err != nil {
		return nil, connect.Outage(err, "%s cannot be reached", what)
	}
	c := &client{conn: packets.NewThreadSafeConn(conn), session: session{state.NewInMemory()}, ended: make(chan error, 1)}
	end := func(err error) {
		select {
		case c.ended <- err:
		default: // the first reason counts
		}
	}
	config.Conn, config.Session, config.PacketTimeout = c.conn, c.session, patience
	config.OnClientError = func(err error) { end(connect.Outage(err, "%s closed the connection", what)) }
	config.OnServerDisconnect = func(d *paho.Disconnect) {
		end(fault.New(fault.Unavailable, "%s closed the connection: %s", what, reason(d.ReasonCode)))
	}
	hello.KeepAlive = keepAlive
	hello.Username, hello.UsernameFlag = server.User, server.User != ""
	hello.Password, hello.PasswordFlag = []byte(server.Password), server.Password != ""
	c.Client = paho.NewClient(config)
	answer, err := c.Connect(ctx, hello)
	if answer != nil {
		c.present = answer.SessionPresent
		if c.limits.RetainAvailable = true; answer.Properties != nil {
			c.limits = *answer.Properties
		}
		if c.limits.MaximumPacketSize != nil {
			c.largest = *c.limits.MaximumPacketSize
		}
	}
	if err == nil {
		return c, nil
	}
	err = errors.Join(err, c.session.Close())
	if answer == nil && ctx.Err() != nil {
		return nil, connect.Outage(ctx.Err(), "%s is not responding", what)
	}
	if answer == nil {
		return nil, connect.Outage(err, "%s did not respond like an MQTT 5 broker", what)
	}
	switch answer.ReasonCode {
	case packets.ConnackServerUnavailable, packets.ConnackServerBusy, packets.ConnackQuotaExceeded, packets.ConnackConnectionRateExceeded, packets.ConnackUnspecifiedError:
		return nil, fault.New(fault.Unavailable, "%s: %s", what, reason(answer.ReasonCode))
	}
	return nil, fault.New(fault.Invalid, "%s rejected the login: %s", what, reason(answer.ReasonCode))
}

func (c *client) close() error {
	err := c.Disconnect(&paho.Disconnect{})
	return errors.Join(c.session.Close(), ignoreClosed(err))
}

// ignoreClosed leaves out that a connection was gone before it was closed.
func ignoreClosed(err error) error {
	if lost := new(net.OpError); errors.Is(err, net.ErrClosed) || errors.As(err, &lost) {
		return nil
	}
	return err
}

// escapedKey is the user property that holds a key with percent-encoding, instead of connect.KeyHeader, if the key is not allowed in an MQTT string.
const escapedKey = "key_escaped"

// allowedText reports whether text has none of the characters for which a broker may close the connection (MQTT 5, section 1.5.4).
func allowedText(text string) bool {
	return utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return unicode.IsControl(r) || unicode.Is(unicode.Noncharacter_Code_Point, r) })
}

// reasons are the codes of MQTT 5 (section 2.4) that people see.
var reasons = map[byte]string{
	0x84: "the broker does not support MQTT 5", 0x01: "the broker does not support MQTT 5", 0x85: "the client id is not valid", 0x86: "wrong user or password", 0x87: "not authorized", 0x88: "the broker is unavailable",
	0x89: "the broker is busy", 0x8a: "the client is banned", 0x8b: "the broker is shutting down", 0x8d: "the keep-alive timed out", 0x8e: "the subscription was taken over by another connection",
	0x8f: "the topic filter is not valid", 0x90: "the topic is not valid", 0x93: "too many unacknowledged messages", 0x95: "a message is too large", 0x97: "a quota is exceeded",
	0x9a: "retained messages are not supported", 0x9e: "shared subscriptions are not supported", 0xa2: "wildcard subscriptions are not supported",
}

func reason(code byte) string {
	if text, ok := reasons[code]; ok {
		return text
	}
	return "MQTT reason code " + string(connect.HeaderText(code))
}
