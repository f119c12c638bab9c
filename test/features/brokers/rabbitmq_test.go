package brokers

import (
	"context"
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
	"github.com/millrace/millrace/test/kit/systems"
)

func TestSystemRabbitMQ(t *testing.T) {
	t.Parallel()
	r := startRabbit(t)
	amqp10 := r.endpoint("amqp10", "quorum")
	amqp10.connection = fmt.Sprintf("type = 'amqp', url = '%s'", r.proxied)
	amqp10.source, amqp10.sink = option("queue = '/queues/%s'"), option("queue = '/queues/%s'")
	runOracle(t, r.faults, r.restart, r.endpoint("classic", "classic"), r.endpoint("quorum", "quorum"), r.endpoint("log", "stream"), amqp10)
}

func TestSystemRabbitMQ3(t *testing.T) {
	systems.RequireAll(t)
	r := startRabbit(t, "VERSION=debian")
	runOracle(t, r.faults, r.restart, r.endpoint("classic", "classic"), r.endpoint("quorum", "quorum"), r.endpoint("log", "stream"))
}

type rabbit struct {
	t       *testing.T
	server  *systems.Server
	faults  *proxy.Proxy
	proxied string
	conn    *amqp.Connection
	ch      *amqp.Channel
}

func startRabbit(t *testing.T, env ...string) *rabbit {
	r := &rabbit{t: t, server: systems.Start(t, "rabbitmq", env...)}
	r.faults, r.proxied = proxied(t, r.server.Get("RABBITMQ_URL"))
	r.connect()
	return r
}

func (r *rabbit) connect() {
	conn, err := amqp.Dial(r.server.Get("RABBITMQ_URL"))
	must(r.t, err)
	r.t.Cleanup(func() { conn.Close() })
	r.conn = conn
	r.ch, err = conn.Channel()
	must(r.t, err)
	must(r.t, r.ch.Confirm(false))
}

func (r *rabbit) restart() error {
	defer r.connect()
	return r.server.Restart()
}

// endpoint has sources that read queues of a type. Its sinks write classic queues, from which basic.get reads quickly.
func (r *rabbit) endpoint(name, kind string) *endpoint {
	e := &endpoint{
		name: name, connection: fmt.Sprintf("type = 'rabbitmq', url = '%s'", r.proxied), source: option("queue = '%s'"), sink: option("queue = '%s'"),
		exactSource: kind == "stream", publish: r.publish, watch: r.watch,
		create: func(topic string) {
			args := amqp.Table{"x-queue-type": kind}
			switch {
			case strings.HasSuffix(topic, "_trimmed"):
				args["x-max-length-bytes"], args["x-stream-max-segment-size-bytes"] = 20_000, 10_000
			case strings.HasSuffix(topic, "_rows"), strings.HasSuffix(topic, "_events"):
				args["x-queue-type"] = "classic"
			case kind == "quorum":
				args["x-delivery-limit"] = 1_000_000 // each fault returns the unacknowledged messages to the queue
			}
			_, err := r.ch.QueueDeclare(topic, true, false, false, false, args)
			must(r.t, err)
		},
	}
	if kind == "stream" {
		e.trim = r.trim
		e.remove = func(topic string) {
			_, err := r.ch.QueueDelete(topic, false, false, false)
			must(r.t, err)
		}
	}
	return e
}

func (r *rabbit) publish(topic string, messages ...message) {
	var sent []*amqp.DeferredConfirmation
	for _, m := range messages {
		c, err := r.ch.PublishWithDeferredConfirm("", topic, true, false, amqp.Publishing{Body: []byte(m.body), Headers: amqp.Table{"key": m.key}, DeliveryMode: amqp.Persistent})
		must(r.t, err)
		sent = append(sent, c)
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), process.Timeout)
	defer cancel()
	for _, c := range sent {
		if ok, err := c.WaitContext(ctx); !ok {
			r.t.Fatalf("a message for %s was not confirmed: %v", topic, err)
		}
	}
}

func (r *rabbit) watch(topic string) func() []message {
	var all []message
	return func() []message {
		for {
			d, ok, err := r.ch.Get(topic, true)
			must(r.t, err)
			if !ok {
				return all
			}
			key, _ := d.Headers["key"].(string)
			all = append(all, message{key, amqpValue(d)})
		}
	}
}

// amqpValue returns the body. RabbitMQ leaves a string that was sent with AMQP 1.0 in its encoding: a section descriptor, a type and a length.
func amqpValue(d amqp.Delivery) string {
	switch body := string(d.Body); {
	case strings.HasPrefix(body, "\x00\x53\x77\xa1"):
		return body[5:]
	case strings.HasPrefix(body, "\x00\x53\x77\xb1"):
		return body[8:]
	}
	return string(d.Body)
}

// trim publishes filler until retention has deleted the first segments.
func (r *rabbit) trim(topic string) {
	process.Eventually(r.t, func() error {
		r.publish(topic, message{"k", `{"n":-1}` + strings.Repeat(" ", 11_000)})
		ch, err := r.conn.Channel()
		must(r.t, err)
		defer ch.Close()
		must(r.t, ch.Qos(1, 0, false))
		deliveries, err := ch.Consume(topic, "", false, false, false, false, amqp.Table{"x-stream-offset": "first"})
		must(r.t, err)
		if first, _ := (<-deliveries).Headers["x-stream-offset"].(int64); first < 8 {
			return fmt.Errorf("%s starts at offset %d", topic, first)
		}
		return nil
	})
}
