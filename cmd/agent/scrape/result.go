package scrape

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"
	"github.com/prometheus/prometheus/model/textparse"

	"github.com/millrace/millrace/record/sample"
)

// maxHelp bounds the description of a metric, in bytes.
const maxHelp = 2 << 10

// result is the samples of one scrape.
type result struct {
	*scraper
	millis  int64
	batch   sample.Batch
	series  map[uint64]scraped
	builder *labels.Builder // has the labels of the current sample

	family    string     // the metric that the last comments were about
	described sample.Key // its type and unit, and its help until a sample has taken that

	parsed, kept, added int   // samples before and after relabeling, and new series
	dropped             error // why the first invalid sample was left out
}

func (s *scraper) newResult(millis int64) *result {
	return &result{scraper: s, millis: millis, series: make(map[uint64]scraped, len(s.previous)), builder: labels.NewBuilder(labels.EmptyLabels())}
}

// parse adds the samples of a response.
func (r *result) parse(body []byte, contentType string) error {
	fallback, _, _ := strings.Cut(mediaTypes[r.job.Fallback], ";")
	p, err := textparse.New(body, contentType, nil, textparse.ParserOptions{
		IgnoreNativeHistograms: !r.histograms.NativeHistograms, ConvertClassicHistogramsToNHCB: r.histograms.ConvertClassic,
		KeepClassicOnClassicAndNativeHistograms: r.histograms.AlwaysClassic, FallbackContentType: fallback,
	})
	if p == nil { // otherwise the error only says that the fallback applies
		return err
	}
	for {
		entry, err := p.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = r.read(p, entry)
		}
		if err != nil {
			return err
		}
	}
}

func (r *result) read(p textparse.Parser, entry textparse.Entry) error {
	switch entry {
	case textparse.EntryHelp:
		name, help := p.Help()
		r.describe(name).Help = bytes.Clone(help[:min(len(help), maxHelp)])
	case textparse.EntryUnit:
		name, unit := p.Unit()
		r.describe(name).Unit = bytes.Clone(unit)
	case textparse.EntryType:
		name, typ := p.Type()
		r.describe(name).Type = []byte(typ)
	case textparse.EntrySeries:
		_, at, v := p.Series()
		return r.add(p, at, v, nil)
	case textparse.EntryHistogram:
		_, at, counts, h := p.Histogram()
		if counts != nil {
			h = counts.ToFloat(nil)
		}
		return r.add(p, at, 0, h)
	}
	return nil
}

func (r *result) describe(family []byte) *sample.Key {
	if string(family) != r.family {
		r.family, r.described = string(family), sample.Key{}
	}
	return &r.described
}

// add relabels and stores the parser's current sample. at is its own timestamp, or nil.
func (r *result) add(p textparse.Parser, at *int64, v float64, h *histogram.FloatHistogram) error {
	var exposed labels.Labels
	p.Labels(&exposed)
	if name, repeated := exposed.HasDuplicateLabelNames(); repeated {
		return fmt.Errorf("the series %.200s repeats the label %s", exposed, name)
	}
	r.addTargetLabels(exposed)
	if r.parsed++; !relabel.ProcessBuilder(r.builder, r.job.MetricRelabel...) {
		return nil
	}
	r.kept++
	if err := r.check(r.builder.Labels()); err != nil {
		return err
	}
	var key sample.Key
	if strings.HasPrefix(exposed.Get(model.MetricNameLabel), r.family) {
		key, r.described.Help = r.described, nil
	}
	if !r.job.HonorTimestamps {
		at = nil
	}
	r.store(key, at, v, h)
	return nil
}

func (r *result) addTargetLabels(exposed labels.Labels) {
	b := r.builder
	b.Reset(exposed)
	r.labels.Range(func(l labels.Label) {
		if r.job.HonorLabels && exposed.Has(l.Name) {
			return
		}
		b.Set(l.Name, l.Value)
		for name, own := l.Name, exposed.Get(l.Name); own != ""; {
			if name = model.ExportedLabelPrefix + name; b.Get(name) == "" && !r.labels.Has(name) {
				b.Set(name, own)
				break
			}
		}
	})
}

// check enforces the job's limits.
func (r *result) check(series labels.Labels) error {
	switch j := r.job; {
	case exceeds(r.kept, j.SampleLimit):
		return errors.New("the target has more samples than sample_limit")
	case !series.Has(model.MetricNameLabel) || !series.IsValid(j.Validation):
		return fmt.Errorf("the series %.200s has no name, or an invalid label", series)
	case exceeds(series.Len(), j.LabelLimit):
		return fmt.Errorf("the series %.200s has more labels than label_limit", series)
	}
	return series.Validate(func(l labels.Label) error {
		if exceeds(len(l.Name), r.job.LabelNameLimit) || exceeds(len(l.Value), r.job.LabelValueLimit) {
			return fmt.Errorf("the label %.100s exceeds label_name_length_limit or label_value_length_limit", l.Name)
		}
		return nil
	})
}

// store adds a sample with the labels in the builder and the external ones. An invalid sample does not affect the others.
func (r *result) store(key sample.Key, at *int64, v float64, h *histogram.FloatHistogram) {
	for name, value := range r.job.external {
		r.builder.Set(name, cmp.Or(r.builder.Get(name), value))
	}
	series := r.builder.Labels()
	hash := series.Hash()
	if _, repeated := r.series[hash]; repeated && at == nil {
		return
	}
	if err := r.batch.AddSeries(key, series, *cmp.Or(at, &r.millis), v, h); err != nil {
		r.dropped = cmp.Or(r.dropped, fmt.Errorf("%.200s: %w", series, err))
		return
	}
	if _, known := r.previous[hash]; !known {
		r.added++
	}
	r.series[hash] = scraped{series, h != nil, at == nil || r.job.TrackTimestamps}
}
