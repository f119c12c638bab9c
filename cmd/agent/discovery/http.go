package discovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/common/config"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/millrace/millrace/internal/version"
)

// maxGroupBytes bounds the response of HTTP discovery, and also the labels of its targets together.
const maxGroupBytes = 256 << 20

// HTTP is an element of http_sd_configs.
type HTTP struct {
	URL      string         `yaml:"url"`
	Refresh  model.Duration `yaml:"refresh_interval"`
	Settings HTTPSettings   `yaml:",inline"`
}

// UnmarshalYAML applies the defaults.
func (c *HTTP) UnmarshalYAML(decode func(any) error) error {
	type plain HTTP
	*c = HTTP{Refresh: model.Duration(time.Minute), Settings: HTTPSettings(config.DefaultHTTPClientConfig)}
	return decode((*plain)(c))
}

// Validate implements Config.
func (c *HTTP) Validate(dir string) error {
	switch {
	case c == nil || !isHTTP(c.URL):
		return errors.New("http_sd_configs: url must begin with http://HOST or https://HOST")
	case c.Refresh <= 0:
		return errors.New("http_sd_configs: refresh_interval must be positive")
	}
	return c.Settings.Validate(dir)
}

func isHTTP(address string) bool {
	u, err := url.Parse(address)
	return err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
}

func (c *HTTP) run(ctx context.Context, report func([]labels.Labels, error)) {
	var known []labels.Labels
	poll(ctx, time.Duration(c.Refresh), func(ctx context.Context) error {
		groups, err := c.fetch(ctx)
		if err != nil {
			u, _ := url.Parse(c.URL) // Validate has checked it
			err = fmt.Errorf("http_sd_configs: %s%s: %w", u.Host, u.Path, err)
		} else {
			known = Flatten(groups, labels.Label{Name: "__meta_url", Value: c.URL})
		}
		report(slices.Clone(known), err)
		return err
	})
}

func (c *HTTP) fetch(ctx context.Context) ([]Group, error) {
	client, err := config.NewClientFromConfig(config.HTTPClientConfig(c.Settings), "http_sd", config.WithKeepAlivesDisabled())
	if err != nil {
		return nil, err
	}
	resp, err := get(ctx, client, c.URL, http.Header{"X-Prometheus-Refresh-Interval-Seconds": {strconv.FormatFloat(time.Duration(c.Refresh).Seconds(), 'f', -1, 64)}})
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var groups []Group
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxGroupBytes)).Decode(&groups); err != nil {
		return nil, fmt.Errorf("the response is not a JSON list of target groups of at most %d bytes: %w", maxGroupBytes, err)
	}
	size := 0
	for _, g := range groups { // each target gets a copy of the labels of its group
		size += len(g.Targets) * (len(c.URL) + int(labels.FromMap(g.Labels).ByteSize()))
	}
	if size > maxGroupBytes {
		return nil, fmt.Errorf("the labels of the targets exceed %d bytes", maxGroupBytes)
	}
	return groups, nil
}

// get returns a JSON response with the status 200.
func get(ctx context.Context, client *http.Client, address string, header http.Header) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	req.Header = header
	header.Set("Accept", "application/json")
	header.Set("User-Agent", "Millrace/"+version.Number)
	resp, err := client.Do(req)
	if err != nil {
		return nil, cmp.Or(errors.Unwrap(err), err) // without the URL, whose parameters may be secret
	}
	if resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Body.Close()
	failure := &statusError{code: resp.StatusCode, text: "status " + resp.Status}
	if seconds, err := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 31); err == nil {
		failure.retryAfter = max(time.Duration(seconds)*time.Second, time.Millisecond)
	}
	var status struct{ Message string }
	if json.NewDecoder(io.LimitReader(resp.Body, 4<<10)).Decode(&status) == nil && status.Message != "" {
		failure.text += ": " + status.Message
	}
	return nil, failure
}

// statusError is a response whose status is not 200.
type statusError struct {
	code       int
	text       string
	retryAfter time.Duration // 0 if the response has no such header
}

func (e *statusError) Error() string { return e.text }
