package httpingest

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"

	commonv1 "go.opentelemetry.io/proto/otlp/common/v1"
	metricsv1 "go.opentelemetry.io/proto/otlp/metrics/v1"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/autoschema"
)

// sample is what the rows of a data point share.
type sample struct {
	name, typ, unit string
	at              int64  // microseconds since 1970
	number          int    // of the data point or sample in its request, from 1
	labels          []byte // members of an object, without its braces
	ended           bool   // the point marks the end of its series, so its rows have no value
	source          []autoschema.Cell
}

// sample adds the row of a value; suffix and label, a member of labels, are those of its series.
func (w *writer) sample(s *sample, suffix, label string, value float64) error {
	if !s.ended {
		w.Double("value", value)
	}
	w.Micros("time", s.at)
	w.Text("name", s.name+suffix)
	if len(s.labels) > 0 || label != "" {
		from := len(w.Buf)
		w.Buf = append(append(w.Buf, '{'), s.labels...)
		if len(s.labels) > 0 && label != "" {
			w.Buf = append(w.Buf, ',')
		}
		w.Buf = append(append(w.Buf, label...), '}')
		w.Cell("labels", record.JSONB, from)
	}
	w.Text("type", s.typ)
	w.Text("unit", s.unit)
	w.Cells = append(w.Cells, s.source...)
	return w.endRow(s.number)
}

// bound is a label with a number, as Prometheus writes it.
func bound(name string, value float64) string {
	text := strconv.FormatFloat(value, 'g', -1, 64)
	if math.IsInf(value, 1) {
		text = "+Inf"
	}
	return `"` + name + `":"` + text + `"`
}

// bucket is how many values are at most up to le.
type bucket struct {
	le    float64
	count float64 // of this one alone
}

// histogram adds the series of a histogram; its buckets are in the order of their bounds.
func (w *writer) histogram(s *sample, count float64, sum *float64, buckets []bucket) error {
	if err := w.sample(s, "_count", "", count); err != nil {
		return err
	}
	if s.ended {
		sum = new(float64)
	}
	if err := w.optional(s, "_sum", sum); err != nil {
		return err
	}
	total := 0.0
	for _, b := range buckets {
		if total += b.count; math.IsInf(b.le, 1) {
			continue
		}
		if err := w.sample(s, "_bucket", bound("le", b.le), total); err != nil {
			return err
		}
	}
	return w.sample(s, "_bucket", bound("le", math.Inf(1)), count)
}

// indexed is a bucket of a histogram whose bounds grow by a factor: the larger one, in size, is that factor to the power of index.
type indexed struct {
	index int32
	count float64
}

// exponential returns the buckets of a histogram whose bounds grow by the factor 2^(2^-scale), without empty ones.
func exponential(scale int32, zero, zeroUpTo float64, positive, negative []indexed) []bucket {
	limit := func(i int32) float64 { return math.Exp2(float64(i) * math.Exp2(-float64(scale))) }
	var out []bucket
	for _, b := range slices.Backward(negative) {
		if b.count != 0 {
			out = append(out, bucket{-limit(b.index - 1), b.count}) // the smaller one in size is above the values
		}
	}
	if zero != 0 {
		out = append(out, bucket{zeroUpTo, zero})
	}
	for _, b := range positive {
		if b.count != 0 {
			out = append(out, bucket{limit(b.index), b.count})
		}
	}
	return out
}

// metrics adds the rows of OTLP data points.
func (w *writer) metrics(data *metricsv1.MetricsData) error {
	var s sample
	for _, r := range data.GetResourceMetrics() {
		for _, sc := range r.GetScopeMetrics() {
			s.source = sourceCells(r.GetResource(), sc.GetScope(), true)
			for _, m := range sc.GetMetrics() {
				s.name, s.unit = m.GetName(), m.GetUnit()
				if err := w.metric(&s, m); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// noValue flags a data point that marks the end of its series.
const noValue = uint32(metricsv1.DataPointFlags_DATA_POINT_FLAGS_NO_RECORDED_VALUE_MASK)

type dataPoint interface {
	GetTimeUnixNano() uint64
	GetFlags() uint32
	GetAttributes() []*commonv1.KeyValue
}

// eachPoint sets the time and labels of s for each point, and calls add.
func eachPoint[P dataPoint](w *writer, s *sample, points []P, add func(*sample, P) error) error {
	for _, p := range points {
		labels := appendObject(nil, p.GetAttributes())
		s.number, s.labels = s.number+1, labels[1:len(labels)-1]
		s.at = microsOf(cmp.Or(p.GetTimeUnixNano(), uint64(time.Now().UnixNano())))
		s.ended = p.GetFlags()&noValue != 0
		if err := add(s, p); err != nil {
			return err
		}
	}
	return nil
}

// metric stores histograms and summaries as the series that Prometheus uses for them, so that one query serves both senders.
func (w *writer) metric(s *sample, m *metricsv1.Metric) error {
	switch data := m.GetData().(type) {
	case *metricsv1.Metric_Gauge:
		s.typ = "gauge"
		return eachPoint(w, s, data.Gauge.GetDataPoints(), w.number)
	case *metricsv1.Metric_Sum:
		switch s.typ = "gauge"; {
		case data.Sum.GetAggregationTemporality() == metricsv1.AggregationTemporality_AGGREGATION_TEMPORALITY_DELTA:
			s.typ = "delta"
		case data.Sum.GetIsMonotonic():
			s.typ = "counter"
		}
		return eachPoint(w, s, data.Sum.GetDataPoints(), w.number)
	case *metricsv1.Metric_Histogram:
		s.typ = histogramType(data.Histogram.GetAggregationTemporality())
		return eachPoint(w, s, data.Histogram.GetDataPoints(), w.explicitHistogram)
	case *metricsv1.Metric_ExponentialHistogram:
		s.typ = histogramType(data.ExponentialHistogram.GetAggregationTemporality())
		return eachPoint(w, s, data.ExponentialHistogram.GetDataPoints(), w.exponentialHistogram)
	case *metricsv1.Metric_Summary:
		s.typ = "summary"
		return eachPoint(w, s, data.Summary.GetDataPoints(), w.summary)
	}
	return nil
}

func (w *writer) number(s *sample, p *metricsv1.NumberDataPoint) error {
	switch v := p.GetValue().(type) {
	case *metricsv1.NumberDataPoint_AsInt:
		return w.sample(s, "", "", float64(v.AsInt))
	case *metricsv1.NumberDataPoint_AsDouble:
		return w.sample(s, "", "", v.AsDouble)
	}
	if s.ended {
		return w.sample(s, "", "", 0)
	}
	w.Reject(s.number, fault.New(fault.Invalid, "a data point of %q has neither a value nor the flag for no recorded value", autoschema.Abbreviate([]byte(s.name))))
	return nil
}

func (w *writer) explicitHistogram(s *sample, p *metricsv1.HistogramDataPoint) error {
	var buckets []bucket
	for i, le := range p.GetExplicitBounds() {
		if i < len(p.GetBucketCounts()) {
			buckets = append(buckets, bucket{le, float64(p.GetBucketCounts()[i])})
		} else if s.ended {
			buckets = append(buckets, bucket{le: le})
		}
	}
	return cmp.Or(w.histogram(s, float64(p.GetCount()), p.Sum, buckets), w.optional(s, "_min", p.Min), w.optional(s, "_max", p.Max))
}

func (w *writer) exponentialHistogram(s *sample, p *metricsv1.ExponentialHistogramDataPoint) error {
	buckets := exponential(p.GetScale(), float64(p.GetZeroCount()), p.GetZeroThreshold(), indexedBuckets(p.GetPositive()), indexedBuckets(p.GetNegative()))
	return cmp.Or(w.histogram(s, float64(p.GetCount()), p.Sum, buckets), w.optional(s, "_min", p.Min), w.optional(s, "_max", p.Max))
}

// optional adds the row of a value that the sender may omit.
func (w *writer) optional(s *sample, suffix string, value *float64) error {
	if value == nil {
		return nil
	}
	return w.sample(s, suffix, "", *value)
}

func histogramType(t metricsv1.AggregationTemporality) string {
	if t == metricsv1.AggregationTemporality_AGGREGATION_TEMPORALITY_DELTA {
		return "delta histogram"
	}
	return "histogram"
}

func (w *writer) summary(s *sample, p *metricsv1.SummaryDataPoint) error {
	if err := w.sample(s, "_count", "", float64(p.GetCount())); err != nil {
		return err
	}
	if err := w.sample(s, "_sum", "", p.GetSum()); err != nil {
		return err
	}
	for _, q := range p.GetQuantileValues() {
		if err := w.sample(s, "", bound("quantile", q.GetQuantile()), q.GetValue()); err != nil {
			return err
		}
	}
	return nil
}

func indexedBuckets(b *metricsv1.ExponentialHistogramDataPoint_Buckets) []indexed {
	out := make([]indexed, len(b.GetBucketCounts()))
	for i, n := range b.GetBucketCounts() {
		out[i] = indexed{b.GetOffset() + int32(i) + 1, float64(n)} // OTLP counts from the smaller bound
	}
	return out
}
