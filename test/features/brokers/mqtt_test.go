package brokers

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// mqttClient publishes, and receives the sinks' topics in a session that survives a restart of the broker.
type mqttClient struct {
	t *testing.T
	*paho.Client
	mu       sync.Mutex
	received map[string][]message
}

func (c *mqttClient) connect(address string) {
	conn, err := net.Dial("tcp", strings.TrimPrefix(address, "mqtt://"))
	must(c.t, err)
	c.t.Cleanup(func() { conn.Close() })
	c.Client = paho.NewClient(paho.ClientConfig{
		Conn: packets.NewThreadSafeConn(conn), PacketTimeout: process.Timeout, OnPublishReceived: []func(paho.PublishReceived) (bool, error){c.receive},
	})
	expiry := uint32(3600)
	_, err = c.Connect(c.t.Context(), &paho.Connect{ClientID: "oracle", Properties: &paho.ConnectProperties{SessionExpiryInterval: &expiry}})
	must(c.t, err)
}

func (c *mqttClient) receive(p paho.PublishReceived) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	escaped, _ := url.PathUnescape(p.Packet.Properties.User.Get("key_escaped"))
	c.received[p.Packet.Topic] = append(c.received[p.Packet.Topic], message{p.Packet.Properties.User.Get("key") + escaped, string(p.Packet.Payload)})
	return true, nil
}

func (c *mqttClient) publish(topic string, messages ...message) {
	for _, m := range messages {
		key := paho.UserProperty{Key: "key", Value: m.key}
		if strings.ContainsAny(m.key, "\n\x7f") {
			key = paho.UserProperty{Key: "key_escaped", Value: url.PathEscape(m.key)}
		}
		_, err := c.Publish(c.t.Context(), &paho.Publish{Topic: topic, QoS: 1, Payload: []byte(m.body), Properties: &paho.PublishProperties{User: paho.UserProperties{key}}})
		must(c.t, err)
	}
}

func (c *mqttClient) watch(topic string) func() []message {
	_, err := c.Subscribe(c.t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: topic, QoS: 1}}})
	must(c.t, err)
	return func() []message {
		c.mu.Lock()
		defer c.mu.Unlock()
		return slices.Clone(c.received[topic])
	}
}

func TestSystemMQTT(t *testing.T) {
	t.Parallel()
	server := systems.Start(t, "mqtt")
	faults, address := proxied(t, server.Get("MQTT_URL"))
	c := &mqttClient{t: t, received: map[string][]message{}}
	c.connect(server.Get("MQTT_URL"))
	// Mosquitto acknowledges a message before it is on disk, so SIGKILL would lose messages whatever a client does.
	restart := func() error {
		file := filepath.Join(server.Dir(), "pid")
		text, err := os.ReadFile(file)
		must(t, err)
		pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
		must(t, err)
		must(t, syscall.Kill(pid, syscall.SIGTERM))
		process.Eventually(t, func() error {
			if _, err := os.Stat(filepath.Join(server.Dir(), "supervisor")); err == nil {
				return fmt.Errorf("process %d has not exited", pid)
			}
			return nil
		})
		defer c.connect(server.Get("MQTT_URL"))
		return server.Restart()
	}
	runOracle(t, faults, restart, &endpoint{
		name: "mqtt", connection: fmt.Sprintf("type = 'mqtt', url = '%s'", address), source: option("topic = '%s'"), sink: option("topic = '%s'"),
		create: func(string) {}, publish: c.publish, watch: c.watch,
	})
}
