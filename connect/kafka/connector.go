// Package kafka connects with Kafka's clusters, and with all that speak its protocol.
package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// Connector returns the connector of type kafka.
func Connector() *connect.Connector {
	return &connect.Connector{
		Type: "kafka", Aliases: []string{"redpanda", "upsert-kafka"}, Example: "url = 'broker1:9092,broker2:9092'",
		Connection: connection, Source: source, Sink: sink,
		Check: check, OpenSource: openSource, OpenSink: openSink,
	}
}

// connection are the options of a connection, with the names that Kafka's clients, Flink and RisingWave have for them.
var connection = slices.Concat([]connect.Option{
	{Name: "url", Aliases: names("bootstrap.servers", "brokers", "bootstrap_servers"), Kind: connect.List, Required: true, Help: "one or more brokers: url = 'broker1:9092,broker2:9092'"},
	{Name: "security_protocol", Aliases: names("security.protocol"), Choices: []string{"plaintext", "ssl", "sasl_plaintext", "sasl_ssl"}, Help: "the Kafka security protocol; tls = true also enables TLS"},
	{Name: "mechanism", Aliases: names("sasl.mechanism", "sasl_mechanism"), Choices: []string{"plain", "scram-sha-256", "scram-sha-512", "oauthbearer"}, Default: "plain", Help: "the SASL mechanism"},
	{Name: "user", Aliases: names("username", "sasl.username"), Help: "the name to log in with"},
	{Name: "password", Aliases: names("sasl.password"), Secret: true, Help: "the password of the user"},
	{Name: "registry", Aliases: []string{"schema.registry.url", "properties.schema.registry.url", "schema.registry"}, Help: "the schema registry for Avro and protobuf records: registry = 'http://127.0.0.1:7080'"},
	{Name: "registry_user", Aliases: []string{"schema.registry.username"}, Help: "the user name for the schema registry"},
	{Name: "registry_password", Aliases: []string{"schema.registry.password"}, Secret: true, Help: "the password for the schema registry"},
}, oauthOptions, connect.TLSOptionsIf(encrypted))

func encrypted(o connect.Options) bool {
	return o.Bool("tls") || strings.HasSuffix(o.Text("security_protocol"), "ssl")
}

// names returns names, and each as it stands in Flink's and RisingWave's statements.
func names(all ...string) (out []string) {
	for _, name := range all {
		out = append(out, name, "properties."+name)
	}
	return out
}

const (
	// answerWithin is how long a cluster may take to answer a question.
	answerWithin = 8 * time.Second
	dialWithin   = 5 * time.Second
)

// dial returns a client. It connects when it is first used.
func dial(o connect.Options, more ...kgo.Opt) (*kgo.Client, error) {
	seeds := o.List("url")
	for i, s := range seeds {
		s = strings.TrimSuffix(strings.TrimPrefix(s, "kafka://"), "/")
		if _, _, err := net.SplitHostPort(s); err != nil {
			s = net.JoinHostPort(strings.Trim(s, "[]"), "9092")
		}
		seeds[i] = s
	}
	opts := append([]kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.ClientID("millrace"), kgo.DialTimeout(dialWithin), kgo.RequestRetries(3), kgo.RetryTimeout(answerWithin),
		kgo.MetadataMinAge(250 * time.Millisecond),
	}, more...)
	protocol := o.Text("security_protocol")
	if encrypted(o) {
		c, err := connect.TLSConfig(o, "") // each broker has its own name
		if err != nil {
			return nil, err
		}
		opts = append(opts, kgo.DialTLSConfig(c))
	}
	if usesOAuth(o) {
		mechanism, err := oauthMechanism(o)
		if err != nil {
			return nil, err
		}
		opts = append(opts, kgo.SASL(mechanism))
	} else if user := o.Text("user"); user != "" {
		switch o.Text("mechanism") {
		case "plain":
			opts = append(opts, kgo.SASL(plain.Auth{User: user, Pass: o.Text("password")}.AsMechanism()))
		case "scram-sha-256":
			opts = append(opts, kgo.SASL(scram.Auth{User: user, Pass: o.Text("password")}.AsSha256Mechanism()))
		case "scram-sha-512":
			opts = append(opts, kgo.SASL(scram.Auth{User: user, Pass: o.Text("password")}.AsSha512Mechanism()))
		}
	} else if strings.HasPrefix(protocol, "sasl") {
		return nil, &connect.OptionError{Option: "user", Message: "security_protocol = '" + protocol + "' needs a user", Hint: "write user = '...', password = SECRET name"}
	}
	return kgo.NewClient(opts...)
}

// check asks a cluster who it is.
func check(ctx context.Context, o connect.Options) error {
	cl, err := dial(o)
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	_, err = kadm.NewClient(cl).BrokerMetadata(ctx)
	return explain(err, o)
}

// explain adds the remedy to an error of the client, and classifies it as an outage or a failure.
func explain(err error, o connect.Options) error {
	var own *fault.Error
	var wrong *connect.OptionError
	var untrusted *tls.CertificateVerificationError
	servers, user := strings.Join(o.List("url"), ", "), fmt.Sprintf("user %q", o.Text("user"))
	if usesOAuth(o) {
		user = "the OAuth token"
	}
	switch {
	case err == nil, errors.As(err, &wrong):
		return err
	case errors.As(err, &own):
		return own
	case errors.As(err, &untrusted):
		return fault.Wrap(fault.Invalid, err, "the certificate of Kafka at %s is not trusted; set option ca to the certificate of its CA", servers)
	case errors.Is(err, kerr.SaslAuthenticationFailed), errors.Is(err, kerr.UnsupportedSaslMechanism):
		return fault.Wrap(fault.Invalid, err, "Kafka at %s rejected the login of %s", servers, user)
	case errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, kerr.ClusterAuthorizationFailed), errors.Is(err, kerr.GroupAuthorizationFailed):
		return fault.Wrap(fault.Invalid, err, "Kafka at %s denies this operation to %s", servers, user)
	case errors.Is(err, kerr.MessageTooLarge), errors.Is(err, kerr.RecordListTooLarge):
		return fault.Wrap(fault.Invalid, err, "Kafka at %s rejects a batch as too large; raise the topic's max.message.bytes, or allow DescribeConfigs on the topic to %s", servers, user)
	case errors.Is(err, kerr.InvalidTimestamp):
		return fault.Wrap(fault.Invalid, err, "Kafka at %s rejects a record's timestamp; raise the topic's message.timestamp.before.max.ms and message.timestamp.after.max.ms", servers)
	case errors.Is(err, kerr.InvalidRecord), errors.Is(err, kerr.PolicyViolation):
		return fault.Wrap(fault.Invalid, err, "Kafka at %s rejects the request; check the topic's settings and the broker's log", servers)
	}
	return connect.Outage(err, "Kafka at %s cannot be reached", servers)
}

// topicError says that there is no such topic, and which there are.
func topicError(topic string, all []string) error {
	slices.Sort(all)
	hint := "existing topics include " + strings.Join(all[:min(len(all), 10)], ", ")
	if len(all) > 10 {
		hint += ", ..."
	} else if len(all) == 0 {
		hint = "no topics exist yet"
	}
	return &connect.OptionError{Option: "topic", Message: "topic \"" + topic + "\" does not exist", Hint: hint}
}
