package trace

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
)

const (
	queueSpans  = 8192             // that may wait for the collector
	batchSpans  = 512              // of one request
	sendEvery   = 2 * time.Second  // while there are fewer
	sendTimeout = 10 * time.Second // of one request
	retryMost   = 30 * time.Second // pause after several failures
)

// exporter sends spans to a collector.
type exporter struct {
	url, node string
	client    *http.Client
	queue     chan Span
	dropped   atomic.Uint64
	every     time.Duration
}

func newExporter(url, node string) exporter {
	return exporter{url: url, node: node, queue: make(chan Span, queueSpans), every: sendEvery, client: &http.Client{
		Timeout: sendTimeout,
		// What we send is for the collector that was named, and for nobody that it knows.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// ParseURL checks a collector's address, and returns where spans are posted: without a path OTLP's own, as OTEL_EXPORTER_OTLP_ENDPOINT
// is read too.
func ParseURL(text string) (string, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return "", fault.New(fault.Invalid, "the collector's address must be a URL such as http://127.0.0.1:4318, not %q", text)
	}
	if strings.Trim(u.Path, "/") == "" {
		u.Path = "/v1/traces"
	}
	return u.String(), nil
}

// Add takes a span, or drops it when too many wait. It never blocks.
func (e *exporter) Add(s Span) {
	select {
	case e.queue <- s:
	default:
		e.dropped.Add(1)
	}
}

// Dropped counts the spans that the collector didn't get.
func (e *exporter) Dropped() uint64 { return e.dropped.Load() }

// Run sends spans until ctx ends, and then what is left, once. trouble is called with the first error of each outage, and with nil after it.
func (e *exporter) Run(ctx context.Context, trouble func(error)) error {
	tick := time.NewTicker(e.every)
	defer tick.Stop()
	var batch []Span
	pause := time.Duration(0)
	for {
		select {
		case s := <-e.queue:
			if batch = append(batch, s); len(batch) < batchSpans {
				continue
			}
		case <-tick.C:
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			if len(batch) > 0 {
				_, _ = e.send(last, batch) // the node ends; who looks at traces then looks at its log too
			}
			return ctx.Err()
		}
		if len(batch) == 0 {
			continue
		}
		again, err := e.send(ctx, batch)
		switch {
		case err == nil:
			if pause > 0 {
				trouble(nil)
			}
			pause, batch = 0, batch[:0]
			continue
		case pause == 0 && ctx.Err() == nil:
			trouble(err)
		}
		if pause = (retry.Backoff{Min: time.Second, Max: retryMost}).After(pause); again > 0 {
			pause = min(again, retryMost)
		}
		if again < 0 { // it will never take them
			e.dropped.Add(uint64(len(batch)))
			batch = batch[:0]
		}
		_ = retry.Pause(ctx, pause)
	}
}

// send posts a batch. After an error, again says when to try once more: 0: at our own pace; negative: never.
func (e *exporter) send(ctx context.Context, batch []Span) (again time.Duration, err error) {
	body, err := encode(e.node, batch)
	if err != nil {
		return -1, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url, bytes.NewReader(body))
	if err != nil {
		return -1, err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := e.client.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	said, _ := io.ReadAll(io.LimitReader(resp.Body, 512)) // for the error alone
	switch resp.StatusCode {
	case http.StatusOK, http.StatusAccepted, http.StatusNoContent:
		return 0, nil
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout: // those that OTLP has tried again
		seconds, _ := strconv.Atoi(resp.Header.Get("Retry-After"))
		return time.Duration(max(seconds, 0)) * time.Second, fmt.Errorf("the collector returned %s", resp.Status)
	}
	return -1, fmt.Errorf("the collector returned %s: %.200q", resp.Status, said)
}
