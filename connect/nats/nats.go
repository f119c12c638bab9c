// Package nats reads JetStream's streams and writes to them. A message's sequence number in its stream is the source's position: each comes once. Sinks send
// each message with an id, by which a stream drops a row that is added again within its window for that, two minutes unless it says otherwise.
package nats

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// patience is how long the server may take to answer.
const patience = 10 * time.Second

// Connector returns that of NATS.
func Connector() *connect.Connector {
	return &connect.Connector{
		Type: "nats", Aliases: []string{"jetstream"}, Example: "url = 'nats://app@nats:4222', password = SECRET nats_pw",
		Connection: append(connect.ServerOptions("nats://app@nats:4222"),
			connect.Option{Name: "token", Secret: true, Help: "the token to log in with"},
			connect.Option{Name: "credentials", Aliases: []string{"creds"}, Secret: true, Help: "the content of a .creds file to log in with"},
		),
		Source: []connect.Option{
			{Name: "stream", Help: "the stream to read; by default, the stream that stores the subject"},
			{Name: "subject", Aliases: []string{"subjects", "topic"}, Kind: connect.List, Help: "the subjects to read: subject = 'orders.>, refunds.*'"},
			connect.StartOption,
		},
		Sink: append([]connect.Option{
			{Name: "subject", Aliases: []string{"topic"}, Required: true, Help: "the subject to write to, which can contain key columns: 'orders.{region}'"},
		}, connect.MessageOptions...),
		Check: func(ctx context.Context, o connect.Options) error {
			conn, js, err := dial(ctx, o, "check")
			if err != nil {
				return err
			}
			defer conn.Close()
			_, err = js.AccountInfo(ctx)
			return explain(err)
		},
		OpenSource: openSource,
		OpenSink:   openSink,
	}
}

func dial(ctx context.Context, o connect.Options, name string) (*nats.Conn, jetstream.JetStream, error) {
	servers, err := connect.ParseServers(o, connect.Scheme{Name: "nats", Port: "4222"}, connect.Scheme{Name: "tls", Port: "4222", TLS: true})
	if err != nil {
		return nil, nil, err
	}
	conn, err := connect.DialAny(ctx, servers, patience, func(ctx context.Context, server *connect.Server) (*nats.Conn, error) {
		return dialServer(ctx, server, o, name)
	})
	if err != nil {
		return nil, nil, err
	}
	js, err := jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(window), jetstream.WithPublishAsyncTimeout(patience))
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		conn.Close()
	}
	return conn, js, err
}

func dialServer(ctx context.Context, server *connect.Server, o connect.Options, name string) (*nats.Conn, error) {
	deadline, _ := ctx.Deadline()
	// After a failure the source or sink begins anew, from what is known to be done.
	options := []nats.Option{nats.Name("millrace " + name), nats.Timeout(time.Until(deadline)), nats.NoReconnect(), nats.UserInfo(server.User, server.Password)}
	if server.TLS != nil {
		options = append(options, nats.Secure(server.TLS))
	}
	if token := o.Text("token"); token != "" {
		options = append(options, nats.Token(token))
	}
	if credentials := o.Text("credentials"); credentials != "" {
		options = append(options, nats.UserCredentialBytes([]byte(credentials)))
	}
	conn, err := nats.Connect("nats://"+server.URL.Host, options...)
	if errors.Is(err, nats.ErrAuthorization) || errors.Is(err, nats.ErrAuthExpired) || errors.Is(err, nats.ErrAuthRevoked) {
		return nil, fault.New(fault.Invalid, "NATS at %s rejected the login", server.URL.Host)
	}
	if err != nil {
		return nil, connect.Outage(err, "NATS at %s cannot be reached", server.URL.Host)
	}
	return conn, nil
}

// explain makes the error of what went wrong: an outage, unless the server says that it won't do it.
func explain(err error) error {
	if told := new(fault.Error); err == nil || errors.As(err, &told) {
		return err
	}
	if errors.Is(err, jetstream.ErrJetStreamNotEnabled) || errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount) {
		return fault.New(fault.Unsupported, "JetStream is not enabled on this NATS server; start it with --jetstream, or enable JetStream for the account")
	}
	if errors.Is(err, nats.ErrPermissionViolation) {
		return fault.Wrap(fault.Invalid, err, "NATS denies an operation; grant the permission to the connection's user")
	}
	var refused *jetstream.APIError
	if errors.As(err, &refused) && refused.Code < 500 {
		return fault.New(fault.Invalid, "NATS: %s", refused.Description)
	}
	return connect.Outage(err, "NATS")
}

// streamsOf returns the names of the streams that store a subject, which may contain wildcards.
func streamsOf(ctx context.Context, js jetstream.JetStream, subject string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var names []string
	list := js.StreamNames(ctx, jetstream.WithStreamListSubject(subject))
	for name := range list.Name() {
		names = append(names, name)
	}
	return names, explain(list.Err())
}

// escape writes a key so that it can stand in a header, which is one line without blanks at its ends: what can't, and %, as in URLs.
func escape(key string) string {
	var out strings.Builder
	for i := range len(key) {
		c := key[i]
		if c < ' ' || c == 0x7f || c == '%' || c == ' ' && (i == 0 || i == len(key)-1) {
			const hex = "0123456789ABCDEF"
			out.Write([]byte{'%', hex[c>>4], hex[c&15]})
		} else {
			out.WriteByte(c)
		}
	}
	return out.String()
}

// unescape reads what escape has written. What others wrote in another way stays as it is.
func unescape(key string) string {
	if text, err := url.PathUnescape(key); err == nil {
		return text
	}
	return key
}
