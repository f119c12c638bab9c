// Package rabbitmq reads RabbitMQ's queues and streams, and writes to its queues and exchanges, by AMQP 0-9-1.
//
// A queue forgets a message when it is acknowledged, which is done once the cluster has it for good: each message comes at least once. A stream has offsets,
// which are the source's positions: each message comes once.
package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// patience is how long the server may take to answer.
const patience = 10 * time.Second

// heartbeat is how often both sides say that they are there; after three of them without a word the connection is lost.
const heartbeat = 10 * time.Second

// Connector returns that of RabbitMQ.
func Connector() *connect.Connector {
	return &connect.Connector{
		Type: "rabbitmq", Example: "url = 'amqp://app@mq:5672/shop', password = SECRET mq_pw",
		Connection: append(connect.ServerOptions("amqp://app@mq:5672/shop"),
			connect.Option{Name: "stream_port", Kind: connect.Number, Help: "the port of the stream protocol, usually 5552; a stream with compressed batches requires it"},
		),
		Source: []connect.Option{
			{Name: "queue", Aliases: []string{"stream", "topic"}, Required: true, Help: "the queue or stream to read: queue = 'orders'"},
			{Name: "prefetch", Aliases: []string{"prefetch_count"}, Kind: connect.Number, Default: strconv.Itoa(defaultPrefetch), Help: "the maximum number of unacknowledged messages, 1 to 65535"},
			connect.StartOption,
		},
		Sink: append([]connect.Option{
			{Name: "queue", Aliases: []string{"stream", "topic"}, Help: "the queue or stream to write to, instead of an exchange"},
			{Name: "exchange", Help: "the exchange to write to"},
			{Name: "routing_key", Help: "the routing key for the exchange, which can contain key columns: 'orders.{region}'"},
			{Name: "mandatory", Kind: connect.Bool, Default: "true", Help: "whether an unroutable message is an error"},
		}, connect.MessageOptions...),
		Check: func(ctx context.Context, o connect.Options) error {
			s, err := dial(ctx, o, "check", nil)
			if err != nil {
				return err
			}
			return s.Close()
		},
		OpenSource: openSource,
		OpenSink:   openSink,
	}
}

// dial logs in with AMQP. RabbitMQ's management pages show the name.
func dial(ctx context.Context, o connect.Options, name string, gate *connect.Gate) (*amqp.Connection, error) {
	return dialAny(ctx, o, func(ctx context.Context, server *connect.Server, auth amqp.Authentication) (*amqp.Connection, error) {
		return dialServer(ctx, server, auth, name, gate)
	})
}

// dialAny logs in at the first address that is available, with the first mechanism that it accepts.
func dialAny[C any](ctx context.Context, o connect.Options, try func(context.Context, *connect.Server, amqp.Authentication) (*C, error)) (*C, error) {
	servers, err := connect.ParseServers(o, connect.Scheme{Name: "amqp", Port: "5672"}, connect.Scheme{Name: "amqps", Port: "5671", TLS: true})
	if err != nil {
		return nil, err
	}
	return connect.DialAny(ctx, servers, patience, func(ctx context.Context, server *connect.Server) (*C, error) {
		var first error
		for _, auth := range logins(server) {
			c, err := try(ctx, server, auth)
			if err == nil || connect.IsOutage(err) {
				return c, err
			}
			first = cmp.Or(first, err)
		}
		return nil, first
	})
}

// logins returns the mechanisms to try. A server may require a certificate for TLS without accepting it as a login.
func logins(server *connect.Server) []amqp.Authentication {
	plain := &amqp.PlainAuth{Username: server.User, Password: server.Password}
	if server.User == "" {
		plain.Username, plain.Password = "guest", "guest"
	}
	if server.CertificateLogin() {
		return []amqp.Authentication{&amqp.ExternalAuth{}, plain}
	}
	return []amqp.Authentication{plain}
}

func virtualHost(server *connect.Server) string {
	return cmp.Or(strings.TrimPrefix(server.URL.Path, "/"), "/")
}

func dialServer(ctx context.Context, server *connect.Server, auth amqp.Authentication, name string, gate *connect.Gate) (*amqp.Connection, error) {
	deadline, _ := ctx.Deadline()
	url := "amqp://" + server.URL.Host
	if server.TLS != nil {
		url = "amqps://" + server.URL.Host
	}
	says := amqp.Table{"product": "Millrace", "connection_name": "millrace " + name}
	c, err := amqp.DialConfig(url, amqp.Config{
		SASL:  []amqp.Authentication{&login{auth, says}},
		Vhost: virtualHost(server), TLSClientConfig: server.TLS, Heartbeat: heartbeat, Properties: says,
		Dial: func(network, addr string) (net.Conn, error) {
			c, err := (&net.Dialer{}).DialContext(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			if gate != nil {
				c = gate.Conn(c)
			}
			return c, c.SetDeadline(deadline) // the library takes it away after the login
		},
	})
	if errors.Is(err, amqp.ErrSASL) {
		return nil, fault.New(fault.Invalid, "RabbitMQ at %s does not offer the login mechanism %s; add it to auth_mechanisms there", server.URL.Host, auth.Mechanism())
	}
	if errors.Is(err, amqp.ErrCredentials) || errors.Is(err, amqp.ErrVhost) { // the library's guess where the server said nothing
		err = errors.New("the connection ended during the login")
	}
	if err != nil {
		return nil, explain(err, "RabbitMQ at "+server.URL.Host)
	}
	return c, nil
}

// login is a mechanism that asks the server to report a rejection. Without it RabbitMQ only hangs up, as it does when it is stopped.
type login struct {
	amqp.Authentication
	says amqp.Table // what is sent beside the response, after it was made
}

func (l *login) Response() string {
	if can, ok := l.says["capabilities"].(amqp.Table); ok {
		can["authentication_failure_close"] = true
	}
	return l.Authentication.Response()
}

// explain makes the error of what went wrong: an outage, unless the server says that it won't do it.
func explain(err error, what string) error {
	if told := new(fault.Error); errors.As(err, &told) {
		return err
	}
	if refused := new(amqp.Error); errors.As(err, &refused) {
		if !refused.Server { // the library has made it of what it saw
			reason := refused.Reason
			if refused.Code == amqp.FrameError {
				reason = "the server did not respond with AMQP 0-9-1; if it requires TLS, write amqps:// in the url"
			}
			return fault.New(fault.Unavailable, "%s cannot be reached: %s", what, reason)
		}
		switch refused.Code {
		case amqp.AccessRefused, amqp.NotFound, amqp.PreconditionFailed, amqp.NotImplemented, amqp.NotAllowed, amqp.SyntaxError:
			if !passes(refused) {
				kind := fault.Invalid
				if refused.Code == amqp.NotFound {
					kind = fault.NotFound
				}
				return fault.New(kind, "%s: %s", what, refused.Reason)
			}
		}
		return fault.New(fault.Unavailable, "%s: %s", what, refused.Reason)
	}
	return connect.Outage(err, "%s cannot be reached", what)
}

// passes tells apart what has the code of a mistake but is none: the node of a queue is away or has only begun, or a consumer was too slow.
func passes(refused *amqp.Error) bool {
	return slices.ContainsFunc([]string{"down or inaccessible", "replica on the local node", "acknowledgement", "timed out", "timeout"}, func(part string) bool { return strings.Contains(refused.Reason, part) })
}
