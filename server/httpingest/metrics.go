package httpingest

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/otlptranslator"
	"github.com/prometheus/prometheus/prompb"
	commonv1 "go.opentelemetry.io/proto/otlp/common/v1"
	metricsv1 "go.opentelemetry.io/proto/otlp/metrics/v1"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/jsonscan"
	"github.com/millrace/millrace/record/sample"
)

// metrics adds the rows of OTLP data points.
func (w *writer) metrics(data *metricsv1.MetricsData) error {
	s := point{deltas: map[uint64]int64{}}
	for _, r := range data.GetResourceMetrics() {
		for _, sc := range r.GetScopeMetrics() {
			source := sourceKey(sourceCells(r.GetResource(), sc.GetScope(), true))
			for _, m := range sc.GetMetrics() {
				s.Key = source
				s.Name, s.Unit = []byte(m.GetName()), []byte(m.GetUnit())
				if err := w.metric(&s, m); err != nil {
					return err
				}
				units, typ := otlptranslator.UnitNamer{}, string(s.Type)
				if strings.HasPrefix(typ, "delta") {
					typ = ""
				}
				w.direct.describe(sample.Metadata{Name: s.OTLPName(m.GetName()), Type: typ, Help: m.GetDescription(), Unit: units.Build(m.GetUnit())})
			}
		}
	}
	return nil
}

// sourceKey returns a key with the cells that identify a sender.
func sourceKey(cells []autoschema.Cell) sample.Key {
	k := sample.Key{OTLP: true}
	for _, c := range slices.Backward(cells) { // the first of equal names counts
		switch inner := c.JSON[1 : len(c.JSON)-1]; c.Name {
		case "service":
			k.Service = jsonscan.AppendUnescaped(nil, inner)
		case "host":
			k.Host = jsonscan.AppendUnescaped(nil, inner)
		default:
			k.Resource = inner
		}
	}
	return k
}

// noValue flags a data point that marks the end of its series.
const noValue = uint32(metricsv1.DataPointFlags_DATA_POINT_FLAGS_NO_RECORDED_VALUE_MASK)

type dataPoint interface {
	GetTimeUnixNano() uint64
	GetFlags() uint32
	GetAttributes() []*commonv1.KeyValue
}

// eachPoint sets the time and labels of s for each point, and calls add.
func eachPoint[P dataPoint](w *writer, s *point, points []P, add func(*point, P) error) error {
	for _, p := range points {
		labels := appendObject(nil, p.GetAttributes())
		s.number, s.Labels = s.number+1, labels[1:len(labels)-1]
		s.at = microsOf(cmp.Or(p.GetTimeUnixNano(), uint64(time.Now().UnixNano())))
		s.ended = p.GetFlags()&noValue != 0
		if s.HasDeltas() {
			s.numberDelta()
		}
		if err := add(s, p); err != nil {
			return err
		}
	}
	return nil
}

// metric stores histograms and summaries as the series that Prometheus uses for them, so that one query serves both senders.
func (w *writer) metric(s *point, m *metricsv1.Metric) error {
	switch data := m.GetData().(type) {
	case *metricsv1.Metric_Gauge:
		s.Type = []byte("gauge")
		return eachPoint(w, s, data.Gauge.GetDataPoints(), w.number)
	case *metricsv1.Metric_Sum:
		switch s.Type = []byte("gauge"); {
		case data.Sum.GetAggregationTemporality() == metricsv1.AggregationTemporality_AGGREGATION_TEMPORALITY_DELTA:
			s.Type = []byte("delta")
		case data.Sum.GetIsMonotonic():
			s.Type = []byte("counter")
		default:
			s.UpDown = true
		}
		return eachPoint(w, s, data.Sum.GetDataPoints(), w.number)
	case *metricsv1.Metric_Histogram:
		s.Type = []byte(histogramType(data.Histogram.GetAggregationTemporality()))
		return eachPoint(w, s, data.Histogram.GetDataPoints(), w.explicitHistogram)
	case *metricsv1.Metric_ExponentialHistogram:
		s.Type = []byte(histogramType(data.ExponentialHistogram.GetAggregationTemporality()))
		return eachPoint(w, s, data.ExponentialHistogram.GetDataPoints(), w.exponentialHistogram)
	case *metricsv1.Metric_Summary:
		s.Type = []byte("summary")
		return eachPoint(w, s, data.Summary.GetDataPoints(), w.summary)
	}
	return nil
}

func (w *writer) number(s *point, p *metricsv1.NumberDataPoint) error {
	switch v := p.GetValue().(type) {
	case *metricsv1.NumberDataPoint_AsInt:
		return w.sample(s, "", float64(v.AsInt))
	case *metricsv1.NumberDataPoint_AsDouble:
		return w.sample(s, "", v.AsDouble)
	}
	if s.ended {
		return w.sample(s, "", 0)
	}
	w.Reject(s.number, fault.New(fault.Invalid, "a data point of %q has neither a value nor the flag for no recorded value", autoschema.Abbreviate(s.Name)))
	return nil
}

func (w *writer) explicitHistogram(s *point, p *metricsv1.HistogramDataPoint) error {
	h := &sample.Histogram{Time: s.at, Count: float64(p.GetCount()), Sum: p.Sum, Ended: s.ended}
	for i, le := range p.GetExplicitBounds() {
		if i < len(p.GetBucketCounts()) {
			h.Buckets = append(h.Buckets, sample.Bucket{UpTo: le, Count: float64(p.GetBucketCounts()[i])})
		} else if s.ended {
			h.Buckets = append(h.Buckets, sample.Bucket{UpTo: le})
		}
	}
	return cmp.Or(w.histogram(s, h), w.optional(s, "_min", p.Min), w.optional(s, "_max", p.Max))
}

// otlpZeroThreshold is the width of the zero bucket that Prometheus gives to every exponential histogram.
const otlpZeroThreshold = 1e-128

func (w *writer) exponentialHistogram(s *point, p *metricsv1.ExponentialHistogramDataPoint) error {
	native := prompb.Histogram{
		Count: &prompb.Histogram_CountInt{CountInt: p.GetCount()}, Sum: p.GetSum(), Schema: p.GetScale(),
		ZeroCount: &prompb.Histogram_ZeroCountInt{ZeroCountInt: p.GetZeroCount()}, ZeroThreshold: p.GetZeroThreshold(),
	}
	native.PositiveSpans, native.PositiveDeltas = nativeBuckets(p.GetPositive())
	native.NegativeSpans, native.NegativeDeltas = nativeBuckets(p.GetNegative())
	if string(s.Type) != "histogram" {
		native.ResetHint = prompb.Histogram_GAUGE
	}
	h, err := sample.FromNative(s.at, native)
	if err != nil {
		return err
	}
	if h.Sum, h.Ended, native.ZeroThreshold = p.Sum, s.ended, otlpZeroThreshold; h.Native != nil {
		h.Native = sample.EncodeHistogram(native)
	}
	return cmp.Or(w.histogram(s, h), w.optional(s, "_min", p.Min), w.optional(s, "_max", p.Max))
}

// optional adds the row of a value that the sender may omit.
func (w *writer) optional(s *point, suffix string, value *float64) error {
	if value == nil {
		return nil
	}
	return w.sample(s, suffix, *value)
}

func histogramType(t metricsv1.AggregationTemporality) string {
	if t == metricsv1.AggregationTemporality_AGGREGATION_TEMPORALITY_DELTA {
		return "delta histogram"
	}
	return "histogram"
}

func (w *writer) summary(s *point, p *metricsv1.SummaryDataPoint) error {
	if err := w.sample(s, "_count", float64(p.GetCount())); err != nil {
		return err
	}
	if err := w.sample(s, "_sum", p.GetSum()); err != nil {
		return err
	}
	for _, q := range p.GetQuantileValues() {
		quantile := *s
		quantile.AddBound("quantile", q.GetQuantile())
		if err := w.sample(&quantile, "", q.GetValue()); err != nil {
			return err
		}
	}
	return nil
}

// nativeBuckets converts buckets to one span. OTLP numbers a bucket by its lower bound, and Prometheus by its upper one.
func nativeBuckets(b *metricsv1.ExponentialHistogramDataPoint_Buckets) (spans []prompb.BucketSpan, deltas []int64) {
	previous := uint64(0)
	for _, n := range b.GetBucketCounts() {
		deltas, previous = append(deltas, int64(n-previous)), n
	}
	if len(deltas) > 0 {
		spans = []prompb.BucketSpan{{Offset: b.GetOffset() + 1, Length: uint32(len(deltas))}}
	}
	return spans, deltas
}
