package brokers

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

func TestSystemActiveMQ(t *testing.T) {
	systems.RequireAll(t)
	server := systems.Start(t, "activemq")
	faults, address := proxied(t, server.Get("ACTIVEMQ_URL"))
	ctx := t.Context()
	var session *amqp.Session
	var receivers map[string]*amqp.Receiver
	connect := func() {
		conn, err := amqp.Dial(ctx, server.Get("ACTIVEMQ_URL"), &amqp.ConnOptions{SASLType: amqp.SASLTypeAnonymous()})
		must(t, err)
		t.Cleanup(func() { conn.Close() })
		session, err = conn.NewSession(ctx, nil)
		must(t, err)
		receivers = map[string]*amqp.Receiver{}
	}
	connect()
	publish := func(address string, messages ...message) {
		sender, err := session.NewSender(ctx, address, nil)
		must(t, err)
		for _, m := range messages {
			must(t, sender.Send(ctx, &amqp.Message{Header: &amqp.MessageHeader{Durable: true}, Value: m.body, ApplicationProperties: map[string]any{"key": m.key}}, nil))
		}
		must(t, sender.Close(ctx))
	}
	queues := endpoint{
		name: "queues", connection: fmt.Sprintf("type = 'activemq', url = '%s'", address), source: option("queue = '%s'"), sink: option("queue = '%s'"),
		create: func(string) {}, publish: publish,
		watch: func(topic string) func() []message {
			var all []message
			return func() []message {
				if receivers[topic] == nil {
					receiver, err := session.NewReceiver(ctx, topic, &amqp.ReceiverOptions{Credit: 500})
					must(t, err)
					receivers[topic] = receiver
				}
				for {
					wait, cancel := context.WithTimeout(ctx, 50*time.Millisecond) // the oracle asks again if a message is missing
					m, err := receivers[topic].Receive(wait, nil)
					cancel()
					if err != nil {
						return all
					}
					must(t, receivers[topic].AcceptMessage(ctx, m))
					key, _ := m.ApplicationProperties["key"].(string)
					body, _ := m.Value.(string)
					all = append(all, message{key, body})
				}
			}
		},
	}
	topics := queues
	topics.name, topics.source = "topics", option("topic = '%s'")
	topics.publish = func(topic string, messages ...message) {
		if topic == "topics_stream" || topic == "topics_table" {
			topic = "topic://" + topic
		}
		publish(topic, messages...)
	}
	restart := func() error {
		defer connect()
		return server.Restart()
	}
	runOracle(t, faults, restart, &queues, &topics)
}

func TestSystemMapMessages(t *testing.T) {
	systems.RequireAll(t)
	server, node := systems.Start(t, "activemq"), process.Start(t)
	process.Output(t, "java", "-cp", server.Get("ACTIVEMQ_CLASSPATH"), "../../kit/systems/activemq/Maps.java", server.Get("ACTIVEMQ_OPENWIRE_URL"))
	node.SQL("CREATE STREAM maps (n INT, grade TEXT) WITH (connector = 'activemq', url = '%s', queue = 'maps')", server.Get("ACTIVEMQ_URL"))
	node.Await("SELECT count(*), count(DISTINCT n), max(grade) FROM maps", "[[20 20 A]]")
}
