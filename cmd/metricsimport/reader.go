package metricsimport

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/record/sample"
)

const (
	// window is the time range of a request, in milliseconds. Prometheus's blocks begin at its multiples.
	window = int64(2 * time.Hour / time.Millisecond)
	// roundBytes is the size at which a round ends. A partition does not seal a batch of more than 4 MiB.
	roundBytes = 3 << 20
	// maxAttempts bounds the attempts of a request that make no progress, which span about two minutes.
	maxAttempts = 10
	// maxOwnExternal bounds the external labels that series also have as their own, because each doubles the requests.
	maxOwnExternal = 6
	// maxConfirmed bounds the series of a response that confirmStored looks up.
	maxConfirmed = 16
)

func retryDelay(failures int) time.Duration {
	return retry.Backoff{Min: 250 * time.Millisecond, Max: 30 * time.Second}.Delay(failures)
}

// position is the last sample that has been read. Times are in milliseconds.
type position struct {
	Start     int64         `json:"start"`        // all earlier samples have been read
	End       int64         `json:"end"`          // of the window that is being read, or 0; the remaining fields are within that window
	Own       labels.Labels `json:"own_external"` // the external labels that some series also have as their own
	Selection int           `json:"selection"`
	Series    labels.Labels `json:"series"`
	Time      int64         `json:"time"`
}

// round is the records that are sent together.
type round struct {
	records  sample.Batch
	samples  int64
	first    int64 // the start of their window
	position position
}

// selection is a part of the series, to all of which Prometheus adds the same external labels.
type selection struct {
	matchers []*labels.Matcher
	added    labels.Labels
}

// reader converts the samples after a position to rounds.
type reader struct {
	source       *source
	keepExternal bool
	notice       func(format string, args ...any)
	end          int64
	at           position

	all      []*labels.Matcher
	external labels.Labels
	hidden   bool // the server does not show its external labels
	round    *round
	out      chan<- *round
}

// prepare reads the external labels.
func (r *reader) prepare(ctx context.Context, matchers []*labels.Matcher) (err error) {
	switch r.external, err = r.source.externalLabels(ctx); {
	case errors.Is(err, errNoRoute):
		r.hidden = true
		r.notice("the server does not show its configuration, so any external labels are stored in the series")
	case err != nil:
		return err
	case !r.external.IsEmpty() && !r.keepExternal:
		r.notice("the external labels %s are not stored, as in Prometheus; if your senders add them to new samples, use --external-labels", r.external)
	}
	r.all = []*labels.Matcher{labels.MustNewMatcher(labels.MatchNotEqual, model.MetricNameLabel, "")}
	for _, m := range matchers {
		if m.Type == labels.MatchEqual && r.external.Has(m.Name) {
			m = ownLabel(labels.Label{Name: m.Name, Value: m.Value})
		}
		r.all = append(r.all, m)
	}
	return nil
}

// ownLabel selects the series that are stored with a label. Prometheus would apply an equality matcher to its external label instead.
func ownLabel(l labels.Label) *labels.Matcher {
	return labels.MustNewMatcher(labels.MatchRegexp, l.Name, regexp.QuoteMeta(l.Value))
}

// run sends rounds until it has reached the end.
func (r *reader) run(ctx context.Context, out chan<- *round) error {
	r.out, r.round = out, &round{}
	for r.at.Start < r.end {
		if r.at.End == 0 {
			start, err := r.nextWindow(ctx)
			if err != nil {
				return err
			}
			if r.at.Start = start; start == r.end {
				return r.send(ctx)
			}
			if err := r.beginWindow(ctx, min(start-start%window+window, r.end)); err != nil {
				return err
			}
		}
		if err := r.readWindow(ctx); err != nil {
			return err
		}
	}
	return nil
}

// nextWindow returns the start of the first window that has samples, or the end if none has.
func (r *reader) nextWindow(ctx context.Context) (int64, error) {
	low, high := r.at.Start/window, (r.end-1)/window+1
	for probe := low; low < high; probe = (low + high) / 2 { // the first candidate is usually right
		found, err := r.hasSamples(ctx, r.all, max(low*window, r.at.Start), min((probe+1)*window, r.end))
		if err != nil {
			return 0, err
		} else if found {
			high = probe
		} else {
			low = probe + 1
		}
	}
	return min(max(low*window, r.at.Start), r.end), nil
}

func (r *reader) hasSamples(ctx context.Context, matchers []*labels.Matcher, start, end int64) (bool, error) {
	found := errors.New("found")
	err := r.persist(ctx, func() error {
		return r.source.read(ctx, matchers, start, end, func(*prompb.ChunkedSeries) error { return found })
	})
	if errors.Is(err, found) {
		return true, nil
	}
	return false, err
}

// persist repeats a request after transient errors.
func (r *reader) persist(ctx context.Context, request func() error) error {
	failures := 0
	return retry.Do(ctx, func(int) time.Duration { return retryDelay(failures) }, func(int) (bool, error) {
		before := r.at.Series
		err := request()
		if failures++; !labels.Equal(before, r.at.Series) {
			failures = 1
		}
		again := errors.As(err, new(transient)) && failures < maxAttempts && ctx.Err() == nil
		if again && failures == 1 {
			r.notice("%v; retrying", err)
		}
		return again, err
	})
}

// beginWindow decides how the series of the window are divided. The position keeps that, because the meaning of its other fields depends on it.
func (r *reader) beginWindow(ctx context.Context, end int64) error {
	own := labels.NewBuilder(labels.EmptyLabels())
	err := r.external.Validate(func(l labels.Label) error {
		found, err := r.hasSamples(ctx, append(slices.Clip(r.all), ownLabel(l)), r.at.Start, end)
		if found {
			own.Set(l.Name, l.Value)
		}
		return err
	})
	if r.at.End, r.at.Own = end, own.Labels(); r.at.Own.Len() > maxOwnExternal {
		return fmt.Errorf("series have more than %d of the external labels as their own; remove external_labels from Prometheus's configuration", maxOwnExternal)
	}
	return err
}

// selections divides the series of the window, because a response does not show whether a label is external or the series' own.
func (r *reader) selections() []selection {
	all := []selection{{r.all, r.external}}
	r.at.Own.Range(func(l labels.Label) {
		for i, s := range slices.Clone(all) {
			all[i].matchers = append(slices.Clip(s.matchers), labels.MustNewMatcher(labels.MatchNotEqual, l.Name, l.Value))
			all = append(all, selection{append(slices.Clip(s.matchers), ownLabel(l)), labels.NewBuilder(s.added).Del(l.Name).Labels()})
		}
	})
	return all
}

func (r *reader) readWindow(ctx context.Context) error {
	selections := r.selections()
	for ; r.at.Selection < len(selections); r.at.Selection++ {
		if err := r.persist(ctx, func() error { return r.readSelection(ctx, selections[r.at.Selection]) }); err != nil {
			return err
		}
		r.at.Series = labels.EmptyLabels()
	}
	r.at = position{Start: r.at.End}
	return r.send(ctx)
}

// readSelection skips the samples up to the position. That is correct only in a sorted response, so any other is an error.
func (r *reader) readSelection(ctx context.Context, s selection) error {
	var previous labels.Labels
	var previousTime int64
	var scratch labels.ScratchBuilder
	confirmed := map[uint64]bool{}
	return r.source.read(ctx, s.matchers, r.at.Start, r.at.End, func(part *prompb.ChunkedSeries) error {
		sent := part.ToLabels(&scratch, nil)
		own := labels.NewBuilder(sent)
		s.added.Range(func(l labels.Label) {
			if sent.Get(l.Name) == l.Value {
				own.Del(l.Name)
			}
		})
		series, stored := own.Labels(), sent
		if !r.keepExternal {
			stored = series
		}
		if order := labels.Compare(previous, series); order > 0 {
			return fmt.Errorf("the response of Prometheus is not sorted: %.200s follows %.200s", series, previous)
		} else if order < 0 {
			if err := r.confirmStored(ctx, series, confirmed); err != nil {
				return err
			}
			previous, previousTime = series, -1
		}
		order := labels.Compare(series, r.at.Series)
		if order < 0 {
			return nil
		}
		return eachSample(part.Chunks, func(it chunkenc.Iterator, kind chunkenc.ValueType) error {
			at := it.AtT()
			if at < r.at.Start || at >= r.at.End { // a chunk may extend beyond the window
				return nil
			}
			if at < previousTime {
				return fmt.Errorf("the response of Prometheus is not sorted: the samples of %.200s are out of order", series)
			}
			if previousTime = at; order == 0 && at <= r.at.Time {
				return nil
			}
			if err := r.round.add(stored, it, kind); err != nil {
				return fmt.Errorf("%.200s: %w", series, err)
			}
			if order, r.at.Series, r.at.Time, r.round.first = 0, series, at, r.at.Start; r.round.records.Bytes() >= roundBytes {
				return r.send(ctx)
			}
			return nil
		})
	})
}

// confirmStored fails if a series still has an external label, because the response comes from another server than the configuration did. Such a
// series is not stored under these labels. A series' own label can hide an external one, so the first series with each combination of them is looked up.
func (r *reader) confirmStored(ctx context.Context, series labels.Labels, confirmed map[uint64]bool) error {
	var remaining uint64
	r.external.Range(func(l labels.Label) { remaining = 31*remaining + xxhash.Sum64String(series.Get(l.Name)) })
	if r.hidden || confirmed[remaining] || len(confirmed) == maxConfirmed {
		return nil
	}
	confirmed[remaining] = true
	var matchers []*labels.Matcher
	series.Range(func(l labels.Label) {
		if utf8.ValidString(l.Value) { // as a regular expression must be
			matchers = append(matchers, ownLabel(l))
		}
	})
	found, err := r.hasSamples(ctx, matchers, r.at.Start, r.at.End)
	if !found && err == nil {
		err = fmt.Errorf("the server has sent the series %.200s, but does not store it, so several servers answer at this URL or its external labels "+
			"have changed; import from one server, and not through a load balancer", series)
	}
	return err
}

func eachSample(chunks []prompb.Chunk, each func(chunkenc.Iterator, chunkenc.ValueType) error) (err error) {
	defer func() {
		if cause := recover(); cause != nil { // the decoders trust their input
			err = fmt.Errorf("the response of Prometheus has an invalid chunk: %v", cause)
		}
	}()
	for _, c := range chunks {
		chunk, err := chunkenc.FromData(chunkenc.Encoding(c.Type), c.Data)
		if err != nil {
			return err
		}
		it := chunk.Iterator(nil)
		for kind := it.Next(); kind != chunkenc.ValNone; kind = it.Next() {
			if err := each(it, kind); err != nil {
				return err
			}
		}
		if err := it.Err(); err != nil {
			return fmt.Errorf("the response of Prometheus has an invalid chunk: %v", err)
		}
	}
	return nil
}

// add adds the current sample of an iterator.
func (o *round) add(series labels.Labels, it chunkenc.Iterator, kind chunkenc.ValueType) error {
	key := sample.Key{Start: it.AtST()}
	if o.samples++; kind == chunkenc.ValFloat {
		at, v := it.At()
		return o.records.AddSeries(key, series, at, v, nil)
	}
	at, h := it.AtFloatHistogram(nil)
	if h.CounterResetHint == histogram.NotCounterReset { // it refers to the previous sample of the chunk, and the stream may have others in between
		h.CounterResetHint = histogram.UnknownCounterReset
	}
	key.Type = []byte(model.MetricTypeHistogram)
	return o.records.AddSeries(key, series, at, 0, h)
}

// send ends the round at the position.
func (r *reader) send(ctx context.Context) error {
	r.round.position = r.at
	select {
	case r.out <- r.round:
		r.round = &round{}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
