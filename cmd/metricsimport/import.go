// Package metricsimport copies the samples of a running Prometheus to a metrics stream, by remote read.
//
// It reads one time window after another, and the series of a window in the order of their labels. A position in that order and the batches that
// lead up to it are saved together before those batches are sent. A later run sends the saved batches again, which the cluster recognizes by their
// sequence numbers, and continues after the position. An interruption at any moment therefore neither loses nor repeats a sample.
package metricsimport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/client"
)

// inFlight is how long before Prometheus's present an import ends by default. A scrape or a rule stamps its samples before it stores them.
const inFlight = time.Minute

// Config describes an import.
type Config struct {
	URL                *url.URL // of Prometheus, without /api/v1
	HTTP               *http.Client
	Matchers           []*labels.Matcher // select the series; empty selects all
	Start, End         time.Time         // End is exclusive; each may be zero
	KeepExternalLabels bool

	Stream string
	State  string // the directory for the position

	Notice   func(format string, args ...any) // reports what the user must know
	Progress func(Progress)                   // is called after each round of batches
}

// Progress describes the work of one run.
type Progress struct {
	From, Reached, To time.Time
	Samples           int64 // a native histogram counts once
}

// Run imports the samples that earlier runs with the same state directory have not imported.
func Run(ctx context.Context, c *client.Client, cfg Config) (Progress, error) {
	from := &source{url: cfg.URL, http: cfg.HTTP}
	end, err := cfg.end(ctx, from)
	if err != nil {
		return Progress{}, err
	}
	r := &reader{source: from, keepExternal: cfg.KeepExternalLabels, notice: cfg.Notice, end: end.UnixMilli()}
	if err := r.prepare(ctx, cfg.Matchers); err != nil {
		return Progress{}, err
	}
	w := &writer{client: c, name: cfg.Stream, notice: cfg.Notice, lines: map[uint32]*line{}}
	if err := w.open(ctx); err != nil {
		return Progress{}, err
	}
	cluster, err := c.Cluster().Describe(ctx)
	if err != nil {
		return Progress{}, err
	}
	if w.state, err = openState(cfg.State, cfg.subject(cluster.Cluster, w.stream.Stream.Id, r.external), max(cfg.Start.UnixMilli(), 0)); err != nil {
		return Progress{}, err
	}
	defer w.state.lock.Close()
	if err := w.flush(ctx); err != nil {
		return Progress{}, err
	}
	if r.at = w.state.Position; w.state.resumed {
		cfg.Notice("resuming the import in %s at %s", cfg.State, time.UnixMilli(r.at.Start).UTC().Format(time.RFC3339))
	}
	if r.at.End > r.end {
		return Progress{}, fmt.Errorf("the import in %s has already passed that end; use --end %s or later", cfg.State, time.UnixMilli(r.at.End).UTC().Format(time.RFC3339Nano))
	}
	return copySamples(ctx, r, w, cfg.Progress)
}

// copySamples reads the next round while the previous one is sent.
func copySamples(ctx context.Context, r *reader, w *writer, report func(Progress)) (Progress, error) {
	p := Progress{To: time.UnixMilli(r.end)}
	rounds := make(chan *round)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		defer close(rounds)
		return r.run(ctx, rounds)
	})
	g.Go(func() error {
		for next := range rounds {
			if err := w.write(ctx, next); err != nil {
				return err
			}
			if p.Samples == 0 {
				p.From = time.UnixMilli(next.first)
			}
			p.Samples, p.Reached = p.Samples+next.samples, time.UnixMilli(next.position.Start)
			report(p)
		}
		return nil
	})
	err := g.Wait()
	// Without saved batches, a run that is resumed much later does not depend on the cluster's memory of their producers.
	return p, errors.Join(err, w.state.save())
}

// end returns the end of the import by Prometheus's clock.
func (cfg *Config) end(ctx context.Context, from *source) (time.Time, error) {
	now, err := from.now(ctx)
	end := cmp.Or(cfg.End, now.Add(-inFlight).Truncate(time.Second))
	switch {
	case err != nil:
		return end, err
	case end.After(now):
		return end, fmt.Errorf("--end is in the future; the time of Prometheus is %s", now.UTC().Format(time.RFC3339))
	case !cfg.Start.Before(end):
		return end, fmt.Errorf("--start must be before the end, which is %s", end.UTC().Format(time.RFC3339))
	case now.Sub(end) < inFlight:
		cfg.Notice("--end is less than a minute ago, so the samples of scrapes that are still running will be missing")
	}
	return end, nil
}

// subject describes what must be the same in all runs of an import.
func (cfg *Config) subject(cluster string, stream uint64, external labels.Labels) string {
	address := *cfg.URL
	address.User = nil
	text := fmt.Sprintf("%s to stream %q (ID %d) of cluster %s", strings.TrimRight(address.String(), "/"), cfg.Stream, stream, cluster)
	if len(cfg.Matchers) > 0 {
		var all []string
		for _, m := range cfg.Matchers {
			all = append(all, m.String())
		}
		slices.Sort(all)
		text += " --match '{" + strings.Join(all, ",") + "}'"
	}
	if !cfg.Start.IsZero() {
		text += " --start " + cfg.Start.UTC().Format(time.RFC3339Nano)
	}
	if cfg.KeepExternalLabels {
		text += " --external-labels " + external.String()
	}
	return text
}
