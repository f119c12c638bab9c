// Package prometheus sends the rows of views, tables and streams as samples to Prometheus, and to what else takes remote writes: Mimir, Thanos, VictoriaMetrics.
//
// A sample is identified by its labels and time, so one that is sent twice is one. A row that has gone ends its series, by the marker that Prometheus has for it.
package prometheus

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/klauspost/compress/snappy"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/web"
	"github.com/millrace/millrace/internal/fault"
)

// Connector returns the connector.
func Connector() *connect.Connector {
	options := append(web.Options("http://host:9090", "none"),
		connect.Option{Name: "tenant", Aliases: []string{"tenant_id"}, Help: "the tenant in Mimir or Cortex, sent as X-Scope-OrgID"})
	connect.OptionNamed(options, "compression").Unused = func(connect.Options) string { return "remote writes are always compressed with Snappy" }
	return &connect.Connector{
		Type:       "prometheus",
		Aliases:    []string{"prometheus-remote-write", "remote_write"},
		Example:    "url = 'http://prometheus:9090'",
		Connection: options,
		Sink: []connect.Option{
			{Name: "metric", Aliases: []string{"metric_name", "measurement"}, Help: "the metric's name; by default, the sink's name"},
			{Name: "value", Kind: connect.List, Help: "the columns that contain the values; if there are several, or the option is omitted, each becomes its own metric, NAME_COLUMN"},
			{Name: "labels", Kind: connect.List, Help: "the columns that become labels; by default, the key columns"},
			{Name: "time", Aliases: []string{"time_column"}, Help: "the column that contains a sample's time; by default, the time when the row changed"},
		},
		Check: func(ctx context.Context, o connect.Options) error {
			client, err := newClient(o)
			if err != nil {
				return err
			}
			defer client.Close()
			return post(ctx, client, nil)
		},
		OpenSink: func(_ context.Context, spec connect.SinkSpec) (connect.Sink, error) {
			samples, err := newSamples(spec)
			if err != nil {
				return nil, err
			}
			client, err := newClient(spec.Options)
			return &sink{client: client, samples: samples, restarted: spec.Epoch > 1, opened: time.Now()}, err
		},
	}
}

// newClient returns a client for the path that Prometheus has for remote writes, unless the url has one.
func newClient(o connect.Options) (*web.Client, error) {
	client, err := web.New(o)
	if err == nil {
		client.DefaultPath("/api/v1/write")
		client.Credentials += ", and set the option tenant if the server has tenants"
		if o.Has("tenant") {
			client.Header.Set("X-Scope-OrgID", o.Text("tenant"))
		}
	}
	return client, err
}

var headers = http.Header{
	"Content-Type": {"application/x-protobuf"}, "Content-Encoding": {"snappy"}, "X-Prometheus-Remote-Write-Version": {"0.1.0"},
}

// post sends a WriteRequest.
func post(ctx context.Context, client *web.Client, request []byte) error {
	_, err := client.Send(ctx, "POST", "", headers, snappy.Encode(nil, request))
	var refusal *web.Refusal
	if errors.As(err, &refusal) && (refusal.Status == http.StatusNotFound || refusal.Status == http.StatusMethodNotAllowed) {
		return fault.Wrap(fault.Invalid, err, "the server does not accept remote writes; Prometheus needs --web.enable-remote-write-receiver, and other servers need a path in the url")
	}
	return err
}

const (
	// atOnce is the number of samples in one request.
	atOnce = 5000
	// sortedBytes bounds the samples that are sorted together. It exceeds what a commit has, unless that is a large snapshot.
	sortedBytes = 32 << 20
	// ticksAhead allows for ticks that are ahead of this node's clock.
	ticksAhead = 10 * time.Second
)

type sink struct {
	client  *web.Client
	samples samples
	// restarted is true while a writer that has taken over may be repeating samples, which the server reports as out of order.
	restarted bool
	opened    time.Time
	pace      connect.Pace
}

func (s *sink) Close() error {
	s.client.Close()
	return nil
}

func (s *sink) Check(ctx context.Context) error { return post(ctx, s.client, nil) }

// Position: nothing in the target tells.
func (s *sink) Position(context.Context) (uint64, bool, error) { return 0, false, nil }
