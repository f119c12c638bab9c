package scrape

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/gzip"
	"github.com/prometheus/common/config"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/record/sample"
)

// scraper scrapes one target.
type scraper struct {
	job *Job
	target
	agent   string // its host name
	reports bool   // see Pool.ReportTargets
	emit    func(*sample.Batch)
	log     *slog.Logger

	client            *http.Client // for the target's socket
	failing, dropping bool
	lastError         errorLabel
	stop              func() // waits for run

	mu       sync.Mutex         // is held to change the fields below, and by other goroutines to read them
	previous map[uint64]scraped // the series of the last scrape; it is replaced as a whole
	unsaved  bool
}

// scraped is a series, and what its staleness marker needs.
type scraped struct {
	labels  labels.Labels
	native  bool
	tracked bool // it gets a marker; one with timestamps of its own does not
}

// run scrapes at times that spread the targets over the interval, and that stay the same after a restart. Regular times also take no space.
func (s *scraper) run(ctx context.Context) {
	phase := time.Duration(xxhash.Sum64String(s.schedule()) % uint64(s.interval))
	for {
		at := time.Now().Add(-phase).Truncate(s.interval).Add(s.interval + phase)
		if retry.Pause(ctx, time.Until(at)) != nil {
			break
		}
		if time.Since(at).Abs() > s.interval/100 {
			at = time.Now()
		}
		s.scrape(ctx, at.UnixMilli())
	}
	if s.client != nil {
		s.client.CloseIdleConnections()
	}
}

// scrape emits the target's samples, or none of them after an error, and the series that report on the scrape.
func (s *scraper) scrape(ctx context.Context, millis int64) {
	began, r := time.Now(), s.newResult(millis)
	body, contentType, err := s.fetch(ctx)
	if ctx.Err() != nil {
		return
	}
	if err == nil {
		err = r.parse(body, contentType)
	}
	up := 1.0
	if err != nil {
		up, r.added = 0, 0
		r.batch.Truncate(0)
		clear(r.series)
	}
	if err != nil && !s.failing {
		s.log.Warn("cannot scrape a target", "error", err)
	}
	if r.dropped != nil && !s.dropping {
		s.log.Warn("a target has invalid samples, which are dropped", "error", r.dropped)
	}
	s.failing, s.dropping = err != nil, r.dropped != nil
	seconds := time.Since(began).Seconds()
	values := []float64{up, seconds, float64(r.parsed), float64(r.kept), float64(r.added)}
	for i, name := range []string{"up", "scrape_duration_seconds", "scrape_samples_scraped", "scrape_samples_post_metric_relabeling", "scrape_series_added"} {
		r.builder.Reset(s.labels)
		r.builder.Set(model.MetricNameLabel, name)
		r.store(sample.Key{}, nil, values[i], nil)
	}
	if s.reports {
		r.reportTarget(seconds, err)
	}
	s.finish(r)
}

// finish emits a result, with staleness markers for the series that it lacks.
func (s *scraper) finish(r *result) {
	for hash, old := range s.previous {
		if _, present := r.series[hash]; present || !old.tracked {
			continue
		}
		var marker *histogram.FloatHistogram
		if old.native {
			marker = &histogram.FloatHistogram{Sum: sample.Stale()}
		}
		_ = r.batch.AddSeries(sample.Key{}, old.labels, r.millis, sample.Stale(), marker) // a marker at the present time cannot fail
	}
	s.mu.Lock()
	s.previous, s.unsaved = r.series, s.unsaved || r.added > 0 || len(r.series) != len(s.previous)
	s.mu.Unlock()
	s.emit(&r.batch)
}

// fetch returns the target's response within the job's limits.
func (s *scraper) fetch(ctx context.Context) (body []byte, contentType string, err error) {
	if n := s.job.targets.Load(); exceeds(int(n), s.job.TargetLimit) {
		return nil, "", fmt.Errorf("the job has %d targets, more than its target_limit", n)
	}
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url, nil)
	if err != nil {
		return nil, "", err
	}
	req.Header = s.header()
	if s.socket != "" && s.client == nil {
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", s.socket)
		}
		if s.client, err = config.NewClientFromConfig(config.HTTPClientConfig(s.job.HTTP), s.job.Name, config.WithDialContextFunc(dial)); err != nil {
			return nil, "", err
		}
	}
	resp, err := cmp.Or(s.client, s.job.client).Do(req)
	if err != nil {
		return nil, "", cmp.Or(errors.Unwrap(err), err) // without the URL, whose parameters may be secret
	}
	defer resp.Body.Close()
	var in io.Reader = resp.Body
	if resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("the target responded with status %s", resp.Status)
	} else if resp.Header.Get("Content-Encoding") == "gzip" {
		in, err = gzip.NewReader(in)
	}
	if err == nil {
		body, err = io.ReadAll(io.LimitReader(in, s.job.maxBody+1))
	}
	if int64(len(body)) > s.job.maxBody {
		err = fmt.Errorf("the response exceeds the body_size_limit of %d bytes", s.job.maxBody)
	}
	return body, resp.Header.Get("Content-Type"), err
}

func (s *scraper) header() http.Header {
	var accept strings.Builder
	protocols := s.job.Protocols
	if protocols == nil {
		if protocols = []string{"PrometheusProto", "OpenMetricsText1.0.0", "OpenMetricsText0.0.1", "PrometheusText1.0.0", "PrometheusText0.0.4"}; !s.histograms.NativeHistograms {
			protocols = protocols[1:]
		}
	}
	for i, p := range protocols {
		if accept.WriteString(mediaTypes[p]); strings.HasSuffix(p, "1.0.0") {
			accept.WriteString(";escaping=" + cmp.Or(s.job.Escaping, model.EscapeUnderscores))
		}
		fmt.Fprintf(&accept, ";q=0.%d,", max(9-i, 2))
	}
	h := http.Header{
		"Accept": {accept.String() + "*/*;q=0.1"}, "User-Agent": {"Millrace/" + version.Number},
		"X-Prometheus-Scrape-Timeout-Seconds": {strconv.FormatFloat(s.timeout.Seconds(), 'f', -1, 64)},
	}
	if s.job.Compression {
		h.Set("Accept-Encoding", "gzip")
	}
	return h
}

// exceeds applies a limit for which 0 means none.
func exceeds(n int, limit uint) bool { return limit > 0 && uint(n) > limit }
