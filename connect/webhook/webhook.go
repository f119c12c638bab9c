// Package webhook sends the changes of views, tables and streams to a web address, each as JSON with a name that it keeps when it is sent again.
package webhook

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/web"
	"github.com/millrace/millrace/internal/fault"
)

// Connector returns the connector.
func Connector() *connect.Connector {
	return &connect.Connector{
		Type:    "webhook",
		Aliases: []string{"http", "https"},
		Example: "url = 'https://example.com/hook', token = SECRET name",
		Connection: append(web.Options("https://host/path", "none"),
			connect.Option{Name: "api_key", Secret: true, Help: "an API key, sent in its own header"},
			connect.Option{Name: "api_key_header", Default: "X-API-Key", Unused: connect.UnusedWithout("api_key"), Help: "the name of that header"},
		),
		Sink: []connect.Option{
			{Name: "batch", Kind: connect.Number, Default: "1", Help: "the maximum number of changes per request; if it is more than 1, the body is an array"},
			{Name: "parallel", Kind: connect.Number, Default: "4", Help: "the number of concurrent requests; changes of the same key are always sent in order"},
			{Name: "envelope", Choices: []string{"changes", "debezium"}, Default: "changes", Help: "the format of each change"},
		},
		Check: func(ctx context.Context, o connect.Options) error {
			client, err := newClient(o)
			if err != nil {
				return err
			}
			defer client.Close()
			return check(ctx, client)
		},
		OpenSink: openSink,
	}
}

func newClient(o connect.Options) (*web.Client, error) {
	client, err := web.New(o)
	if err == nil && o.Has("api_key") {
		client.Header.Set(o.Text("api_key_header"), o.Text("api_key"))
	}
	return client, err
}

// check asks what can be done there, which does nothing. Not all servers know the question: any answer will do.
func check(ctx context.Context, client *web.Client) error {
	_, err := client.Send(ctx, "OPTIONS", "", nil, nil)
	var refusal *web.Refusal
	if errors.As(err, &refusal) {
		return nil
	}
	return err
}

type sink struct {
	client          *web.Client
	encoder         *connect.Encoder
	batch, parallel int
	pace            connect.Pace
}

func openSink(_ context.Context, spec connect.SinkSpec) (connect.Sink, error) {
	client, err := newClient(spec.Options)
	if err != nil {
		return nil, err
	}
	s := &sink{client: client, encoder: connect.NewEncoder(spec), batch: max(spec.Options.Int("batch"), 1), parallel: min(max(spec.Options.Int("parallel"), 1), 100)}
	s.pace.Eager = true // the user has chosen the size of requests
	return s, nil
}

func (s *sink) Close() error {
	s.client.Close()
	return nil
}

func (s *sink) Check(ctx context.Context) error { return check(ctx, s.client) }

// Position: nothing in the target tells.
func (s *sink) Position(context.Context) (uint64, bool, error) { return 0, false, nil }

// Write implements connect.Sink.
func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	if c.Replaces() {
		return connect.ErrCantReplace
	}
	// A failure starts no further requests, but lets the others finish: canceled requests would have to be repeated.
	d := &web.Delivery{Confirm: c.Confirm, Pace: &s.pace, Post: func(items []web.Item) error { return s.post(ctx, items) }}
	all, healthy := errgroup.WithContext(ctx)
	all.SetLimit(s.parallel)
	var items []web.Item
	send := func() {
		full := items
		items = nil
		all.Go(func() error {
			if err := healthy.Err(); err != nil {
				return err
			}
			return d.Send(full)
		})
	}
	for change, err := range c.Pending() {
		if err = cmp.Or(err, healthy.Err()); err != nil {
			return cmp.Or(all.Wait(), err)
		}
		m := s.encoder.Encode(change)
		// The ID is part of the object, because the receiver of a batch needs it for each change.
		body := append(connect.AppendJSONText([]byte(`{"id":`), m.ID), ',')
		if items = append(items, web.Item{ID: change.ID(), Name: m.ID, Body: append(body, m.Value[1:]...)}); len(items) == s.batch {
			send()
		}
	}
	send()
	if err := all.Wait(); err != nil {
		return err
	}
	return d.Report(c)
}

// post sends one change as it is, and with the option batch an array. The key is the same whenever the same changes are sent.
func (s *sink) post(ctx context.Context, items []web.Item) error {
	var body []byte
	for i, item := range items {
		if i > 0 {
			body = append(body, ',')
		}
		body = append(body, item.Body...)
	}
	key := items[0].Name
	if s.batch > 1 {
		body = append(append([]byte{'['}, body...), ']')
		sum := sha256.Sum256(body)
		key = hex.EncodeToString(sum[:16])
	}
	_, err := s.client.Send(ctx, "POST", "", http.Header{"Content-Type": {"application/json"}, "Idempotency-Key": {key}}, body)
	var refusal *web.Refusal
	switch {
	case !errors.As(err, &refusal):
	case refusal.Status == http.StatusConflict: // the first request with this key is still being worked on
		return connect.Outage(err, "the endpoint is temporarily unavailable")
	case refusal.Status == http.StatusNotFound, refusal.Status == http.StatusMethodNotAllowed, refusal.Status == http.StatusGone:
		return fault.Wrap(fault.Invalid, err, "the endpoint rejects all changes; check the url")
	}
	return err
}
