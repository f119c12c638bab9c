package agent

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/eclipse/paho.golang/autopaho"
	"github.com/eclipse/paho.golang/paho"
)

// sessionKept is how long the broker keeps what comes while the agent is away, in seconds.
const sessionKept = 7 * 24 * 3600

// retainedOnce asks for retained messages only when a subscription is new, and not after every reconnection.
const retainedOnce = 1

// maxMessage bounds a message in bytes. A much larger one would exceed the size of an entry in the buffer.
const maxMessage = 8 << 20

// subscriber takes the messages of an MQTT broker, of version 5. It confirms each once it is on disk here.
type subscriber struct {
	MQTTInput
	agent *Config
	out   *output
}

func (in *subscriber) run(ctx context.Context) error {
	u, err := url.Parse(in.URL)
	if err != nil {
		return err
	}
	var password []byte
	if in.PasswordFile != "" {
		text, err := os.ReadFile(in.PasswordFile)
		if err != nil {
			return fmt.Errorf("mqtt: %w", err)
		}
		password = []byte(strings.TrimRight(string(text), "\r\n"))
	}
	subscriptions := make([]paho.SubscribeOptions, len(in.Topics))
	for i, t := range in.Topics {
		subscriptions[i] = paho.SubscribeOptions{Topic: t, QoS: 1, RetainHandling: retainedOnce}
	}
	cfg := autopaho.ClientConfig{
		ServerUrls: []*url.URL{u}, KeepAlive: 30, SessionExpiryInterval: sessionKept, ConnectUsername: in.User, ConnectPassword: password,
		TlsCfg:           &tls.Config{ServerName: u.Hostname(), MinVersion: tls.VersionTLS12},
		ReconnectBackoff: func(int) time.Duration { return time.Second },
		OnConnectError:   func(err error) { in.out.log.Warn("the broker cannot be reached", "url", in.URL, "error", err) },
		OnConnectionUp: func(m *autopaho.ConnectionManager, _ *paho.Connack) {
			in.out.log.Info("connected to the broker", "url", in.URL)
			go func() { // it must not block
				if _, err := m.Subscribe(ctx, &paho.Subscribe{Subscriptions: subscriptions}); err != nil && ctx.Err() == nil {
					in.out.log.Error("the broker rejected the subscription", "topics", in.Topics, "error", err)
				}
			}()
		},
		ClientConfig: paho.ClientConfig{ClientID: in.ClientID, EnableManualAcknowledgment: true, OnPublishReceived: []func(paho.PublishReceived) (bool, error){
			func(m paho.PublishReceived) (bool, error) { return true, in.take(ctx, m) },
		}},
	}
	m, err := autopaho.NewConnection(ctx, cfg)
	if err != nil {
		return fmt.Errorf("mqtt: %w", err)
	}
	<-m.Done()
	return nil
}

// take puts a message into the queue. It waits for room: the broker keeps what isn't taken.
func (in *subscriber) take(ctx context.Context, m paho.PublishReceived) error {
	if size := len(m.Packet.Payload); size == 0 || size > maxMessage {
		if size > 0 {
			in.out.lose(1, fmt.Errorf("a message on topic %q has %d bytes, and the limit is %d", m.Packet.Topic, size, maxMessage))
		}
		return m.Client.Ack(m.Packet)
	}
	from := source{format: in.Format, host: in.agent.Host, attributes: []string{"mqtt.topic", m.Packet.Topic}}
	return in.out.q.put(ctx, [][]byte{from.record(m.Packet.Payload, time.Now())}, nil, true, func() {
		if err := m.Client.Ack(m.Packet); err != nil && ctx.Err() == nil {
			in.out.log.Warn("could not acknowledge a message; it will be redelivered", "error", err)
		}
	})
}
