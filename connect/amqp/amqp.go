// Package amqp reads queues and topics of brokers that speak AMQP 1.0, ActiveMQ and Amazon MQ first, and writes to them. Messages are accepted when the cluster
// has them for good: each comes at least once.
package amqp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// patience is how long the broker may take to answer.
const patience = 10 * time.Second

// destination are the options that say where messages are.
var destination = []connect.Option{
	{Name: "queue", Help: "the name of a queue: queue = 'orders'"},
	{Name: "topic", Help: "the name of a topic"},
}

// Connector returns that of AMQP 1.0.
func Connector() *connect.Connector {
	return &connect.Connector{
		Type: "amqp", Aliases: []string{"activemq", "amazonmq", "artemis"}, Example: "url = 'amqps://app@mq:5671', password = SECRET mq_pw",
		Connection: connect.ServerOptions("amqps://app@mq:5671"),
		Source: append([]connect.Option{
			{Name: "prefetch", Kind: connect.Number, Default: "5000", Help: "the maximum number of unacknowledged messages"},
		}, destination...),
		Sink: append(destination, connect.MessageOptions...),
		Check: func(ctx context.Context, o connect.Options) error {
			c, err := dial(ctx, o, "")
			if err != nil {
				return err
			}
			return c.Close()
		},
		OpenSource: openSource,
		OpenSink:   openSink,
	}
}

// address returns what the options say, and its kind as brokers know it: a capability of the link.
func address(o connect.Options) (name, kind string, err error) {
	queue, topic := o.Text("queue"), o.Text("topic")
	switch {
	case queue != "" && topic != "":
		return "", "", &connect.OptionError{Option: "topic", Message: "the options queue and topic cannot be used together"}
	case queue != "":
		return queue, "queue", nil
	case topic != "":
		return topic, "topic", nil
	}
	return "", "", &connect.OptionError{Option: "queue", Message: "either option queue or option topic is required", Hint: "write queue = 'orders', or topic = '...'"}
}

// target is how a broker wants an address: ActiveMQ Classic takes what has no prefix for a queue.
func target(c *amqp.Conn, name, kind string) string {
	if product, _ := c.Properties()["product"].(string); product == "ActiveMQ" && kind == "topic" {
		return "topic://" + name
	}
	return name
}

// dial logs in. A client with a name is there once at a time, and keeps subscriptions of topics.
func dial(ctx context.Context, o connect.Options, client string) (*amqp.Conn, error) {
	servers, err := connect.ParseServers(o, connect.Scheme{Name: "amqp", Port: "5672"}, connect.Scheme{Name: "amqps", Port: "5671", TLS: true}, connect.Scheme{Name: "amqp+ssl", Port: "5671", TLS: true})
	if err != nil {
		return nil, err
	}
	return connect.DialAny(ctx, servers, patience, func(ctx context.Context, server *connect.Server) (*amqp.Conn, error) {
		var rejected error
		if server.CertificateLogin() {
			c, err := dialServer(ctx, server, client, amqp.SASLTypeExternal(""), "with the certificate")
			if rejected = err; err == nil {
				return c, nil
			}
		}
		// A broker may require a certificate for TLS without accepting it as a login.
		login := amqp.SASLTypeAnonymous()
		if server.User != "" {
			login = amqp.SASLTypePlain(server.User, server.Password)
		}
		c, err := dialServer(ctx, server, client, login, fmt.Sprintf("of user %q", server.User))
		if err != nil && !connect.IsOutage(err) {
			err = cmp.Or(rejected, err)
		}
		return c, err
	})
}

func dialServer(ctx context.Context, server *connect.Server, client string, login amqp.SASLType, identity string) (*amqp.Conn, error) {
	what := "the broker at " + server.URL.Host
	conn, err := server.Dial(ctx, server.URL.Host)
	if err != nil {
		return nil, explain(err, what)
	}
	c, err := amqp.NewConn(ctx, newRawConn(conn), &amqp.ConnOptions{ContainerID: client, HostName: server.URL.Hostname(), SASLType: login})
	if err == nil {
		return c, nil
	}
	_ = conn.Close()
	if strings.Contains(err.Error(), "auth failed") || strings.Contains(err.Error(), "no supported auth mechanism") {
		return nil, fault.New(fault.Invalid, "%s rejected the login %s: %v", what, identity, err)
	}
	return nil, explain(err, what)
}

// explain makes the error of what went wrong: an outage, unless the broker says that it won't do it.
func explain(err error, what string) error {
	if err == nil {
		return nil
	}
	var refused *amqp.Error
	var link *amqp.LinkError
	var session *amqp.SessionError
	var conn *amqp.ConnError
	switch {
	case errors.As(err, &refused):
	case errors.As(err, &link):
		refused = link.RemoteErr
	case errors.As(err, &session):
		refused = session.RemoteErr
	case errors.As(err, &conn):
		refused = conn.RemoteErr
	}
	if refused == nil {
		var lost net.Error
		if errors.As(err, &lost) || errors.Is(err, context.DeadlineExceeded) {
			return connect.Outage(err, "%s cannot be reached", what)
		}
		return connect.Outage(err, "%s closed the connection", what)
	}
	text := refused.Description
	if text == "" {
		text = string(refused.Condition)
	}
	switch refused.Condition {
	case amqp.ErrCondNotFound, amqp.ErrCondUnauthorizedAccess, amqp.ErrCondNotAllowed, amqp.ErrCondNotImplemented, amqp.ErrCondInvalidField:
		if !strings.Contains(text, "already connected") { // the node that had it before isn't gone yet
			return fault.New(fault.Invalid, "%s: %s", what, text)
		}
	}
	return fault.New(fault.Unavailable, "%s: %s", what, text)
}
