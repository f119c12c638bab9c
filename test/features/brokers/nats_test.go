package brokers

import (
	"fmt"
	"net/url"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

func TestSystemNATS(t *testing.T) {
	t.Parallel()
	natsOracle(t, systems.Start(t, "nats"))
}

func TestSystemNATSLatest(t *testing.T) {
	systems.RequireAll(t)
	natsOracle(t, systems.Start(t, "nats", "VERSION=v2.15.3"))
}

func natsOracle(t *testing.T, server *systems.Server) {
	faults, address := proxied(t, server.Get("NATS_URL"))
	ctx := t.Context()
	var js jetstream.JetStream
	connect := func() {
		conn, err := nats.Connect(server.Get("NATS_URL"), nats.NoReconnect())
		must(t, err)
		t.Cleanup(conn.Close)
		js, err = jetstream.New(conn, jetstream.WithDefaultTimeout(process.Timeout))
		must(t, err)
	}
	connect()
	stream := func(topic string) jetstream.Stream {
		s, err := js.Stream(ctx, topic)
		must(t, err)
		return s
	}
	whole := endpoint{
		name: "whole", connection: fmt.Sprintf("type = 'nats', url = '%s'", address), source: option("stream = '%s'"), sink: option("subject = '%s.wanted'"),
		exactSource: true, refills: true,
		create: func(topic string) {
			_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: topic, Subjects: []string{topic + ".*"}})
			must(t, err)
		},
		remove: func(topic string) { must(t, js.DeleteStream(ctx, topic)) },
		trim:   func(topic string) { must(t, stream(topic).Purge(ctx)) },
		publish: func(topic string, messages ...message) {
			for _, m := range messages {
				_, err := js.PublishMsg(ctx, &nats.Msg{Subject: topic + ".wanted", Data: []byte(m.body), Header: nats.Header{"key": {url.PathEscape(m.key)}}})
				must(t, err)
			}
		},
		watch: func(topic string) func() []message {
			var all []message
			next := uint64(1)
			return func() []message {
				for s := stream(topic); next <= s.CachedInfo().State.LastSeq; next++ {
					m, err := s.GetMsg(ctx, next)
					must(t, err)
					key, err := url.PathUnescape(m.Header.Get("key"))
					must(t, err)
					if m.Subject == topic+".wanted" {
						all = append(all, message{key, string(m.Data)})
					}
				}
				return all
			}
		},
	}
	filtered := whole
	filtered.name, filtered.source, filtered.refills = "filtered", option("subject = '%s.wanted'"), false
	filtered.publish = func(topic string, messages ...message) {
		for part := range slices.Chunk(messages, 4) {
			whole.publish(topic, part...)
			_, err := js.Publish(ctx, topic+".other", []byte(`{"k":"other","n":-2}`))
			must(t, err)
		}
	}
	restart := func() error {
		defer connect()
		return server.Restart()
	}
	runOracle(t, faults, restart, &whole, &filtered)
}

// TestSystemBoundedStream sends a commit through a stream that rejects messages while it is full.
func TestSystemBoundedStream(t *testing.T) {
	t.Parallel()
	address, node := systems.Start(t, "nats").Get("NATS_URL"), process.Start(t)
	conn, err := nats.Connect(address)
	must(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(process.Timeout))
	must(t, err)
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "bounded", MaxMsgs: 100, Discard: jetstream.DiscardNew})
	must(t, err)
	node.SQL("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 600)")
	node.SQL("CREATE SINK s FROM t WITH (connector = 'nats', url = '%s', subject = 'bounded')", address)
	seen := map[string]bool{}
	for next := uint64(1); next <= 600; next++ {
		process.Eventually(t, func() error {
			m, err := stream.GetMsg(t.Context(), next)
			if err == nil {
				seen[string(m.Data)] = true
			}
			return err
		})
		if next%100 == 0 {
			must(t, stream.Purge(t.Context(), jetstream.WithPurgeSequence(next+1)))
		}
	}
	if len(seen) != 600 {
		t.Errorf("600 messages have %d different rows", len(seen))
	}
}
