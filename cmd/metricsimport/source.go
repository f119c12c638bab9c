package metricsimport

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/klauspost/compress/snappy"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/record/formats"
)

const (
	// maxMessageBytes bounds a frame of remote read, which Prometheus ends at 1 MiB by default, and a response of its other routes.
	maxMessageBytes = 64 << 20
	// silence is how long Prometheus may take for a response, or for the next frame of one.
	silence = 5 * time.Minute
)

// transient marks an error after which the same request may succeed.
type transient struct{ error }

func (e transient) Unwrap() error { return e.error }

var errNoRoute = errors.New("status 404 Not Found; specify the URL of Prometheus without /api/v1")

// source is the HTTP API of a Prometheus.
type source struct {
	url  *url.URL
	http *http.Client
}

// request returns a response with the status 200. It is a POST of remote read if there is a body.
func (s *source) request(ctx context.Context, route string, params url.Values, body []byte) (*http.Response, error) {
	u, method := s.url.JoinPath("api/v1", route), http.MethodGet
	if u.RawQuery = params.Encode(); body != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, u.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if body != nil {
		req.Header = http.Header{"Content-Type": {"application/x-protobuf"}, "Content-Encoding": {"snappy"}, "X-Prometheus-Remote-Read-Version": {"0.1.0"}}
	}
	resp, err := s.http.Do(req)
	if err != nil {
		return nil, transient{err}
	}
	if resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 300)) // the status is the error
	switch err = fmt.Errorf("status %s: %q", resp.Status, bytes.TrimSpace(text)); {
	case resp.StatusCode == http.StatusNotFound:
		err = errNoRoute
	case resp.StatusCode >= http.StatusInternalServerError || resp.StatusCode == http.StatusTooManyRequests:
		err = transient{err}
	}
	u.RawQuery = ""
	return nil, fmt.Errorf("%s: %w", u.Redacted(), err)
}

// get decodes the data of a JSON response.
func (s *source) get(ctx context.Context, route string, params url.Values, data any) error {
	ctx, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	resp, err := s.request(ctx, route, params, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxMessageBytes)).Decode(&struct{ Data any }{data}); err != nil {
		return fmt.Errorf("%s does not respond to /api/v1/%s as Prometheus does: %w", s.url.Redacted(), route, err)
	}
	return nil
}

// now returns the time of Prometheus's clock.
func (s *source) now(ctx context.Context) (time.Time, error) {
	var data struct{ Result model.Scalar }
	err := s.get(ctx, "query", url.Values{"query": {"time()"}}, &data)
	if err == nil && data.Result.Timestamp == 0 {
		err = fmt.Errorf("%s does not respond to /api/v1/query as Prometheus does", s.url.Redacted())
	}
	return data.Result.Timestamp.Time(), err
}

// externalLabels returns the labels that Prometheus adds to the series of remote read, unless a series has a label of that name.
func (s *source) externalLabels(ctx context.Context) (labels.Labels, error) {
	var data struct{ YAML string }
	var config struct {
		Global struct {
			External map[string]string `yaml:"external_labels"`
		}
	}
	err := s.get(ctx, "status/config", nil, &data)
	if err == nil {
		err = yaml.Unmarshal([]byte(data.YAML), &config)
	}
	return labels.FromMap(config.Global.External), err
}

// read calls each for the series that have samples from start to before end, in milliseconds. A long series comes in several parts.
func (s *source) read(ctx context.Context, matchers []*labels.Matcher, start, end int64, each func(*prompb.ChunkedSeries) error) error {
	query := &prompb.Query{StartTimestampMs: start, EndTimestampMs: end - 1}
	for _, m := range matchers {
		query.Matchers = append(query.Matchers, &prompb.LabelMatcher{Type: prompb.LabelMatcher_Type(m.Type), Name: m.Name, Value: m.Value}) // the types have the same numbers
	}
	body, err := (&prompb.ReadRequest{
		Queries: []*prompb.Query{query}, AcceptedResponseTypes: []prompb.ReadRequest_ResponseType{prompb.ReadRequest_STREAMED_XOR_CHUNKS},
	}).Marshal()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(silence, func() { cancel(fmt.Errorf("no response for %v", silence)) })
	defer watchdog.Stop()
	resp, err := s.request(ctx, "read", nil, snappy.Encode(nil, body))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if !strings.HasPrefix(resp.Header.Get("Content-Type"), "application/x-streamed-protobuf") {
		return fmt.Errorf("%s does not support streamed remote read, which Prometheus has since version 2.13", s.url.Redacted())
	}
	for in := bufio.NewReader(resp.Body); ; watchdog.Reset(silence) {
		frame, err := readFrame(in)
		if watchdog.Stop(); err == io.EOF {
			return nil
		} else if err != nil {
			return transient{fmt.Errorf("cannot read the response of Prometheus: %w", err)}
		}
		for _, series := range frame.ChunkedSeries {
			if err := each(series); err != nil {
				return err
			}
		}
	}
}

// readFrame reads a message that follows its length and its CRC-32C. It returns io.EOF only between frames.
func readFrame(in *bufio.Reader) (*prompb.ChunkedReadResponse, error) {
	size, err := binary.ReadUvarint(in)
	if err != nil {
		return nil, err
	}
	if size > maxMessageBytes {
		return nil, fmt.Errorf("a frame has more than %d bytes", maxMessageBytes)
	}
	frame, err := io.ReadAll(io.LimitReader(in, 4+int64(size)))
	if len(frame) < 4+int(size) {
		return nil, cmp.Or(err, io.ErrUnexpectedEOF)
	}
	if binary.BigEndian.Uint32(frame) != formats.Checksum(frame[4:]) {
		return nil, errors.New("a frame has a wrong checksum")
	}
	message := &prompb.ChunkedReadResponse{}
	return message, message.Unmarshal(frame[4:])
}
