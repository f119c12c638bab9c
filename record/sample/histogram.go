package sample

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strconv"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"
)

// EncodeHistogram returns a Point.Histogram, which is the message of remote write without its timestamp.
func EncodeHistogram(h prompb.Histogram) []byte {
	h.Timestamp, h.XXX_unrecognized = 0, nil
	if h.Count == nil { // an empty message would be no histogram
		h.Count = &prompb.Histogram_CountInt{}
	}
	encoded, _ := h.Marshal() // it has no required fields
	return encoded
}

// DecodeHistogram decodes and validates a Point.Histogram. It lowers a resolution that PromQL does not support.
func DecodeHistogram(encoded []byte) (*histogram.FloatHistogram, error) {
	var message prompb.Histogram
	if err := message.Unmarshal(encoded); err != nil {
		return nil, err
	}
	if value.IsStaleNaN(message.Sum) {
		return &histogram.FloatHistogram{Sum: message.Sum}, nil
	}
	h := message.ToFloatHistogram()
	if h.Schema > histogram.ExponentialSchemaMax && histogram.IsExponentialSchemaReserved(h.Schema) {
		if err := h.ReduceResolution(histogram.ExponentialSchemaMax); err != nil {
			return nil, err
		}
	}
	return h, h.Validate()
}

// Bucket is a bucket of a histogram.
type Bucket struct {
	UpTo  float64
	Count float64 // of this bucket alone
}

// Histogram is a sample of a histogram, which is stored as the series NAME_count, NAME_sum and NAME_bucket.
type Histogram struct {
	Time    int64 // microseconds since 1970
	Count   float64
	Sum     *float64 // nil if it is unknown
	Buckets []Bucket // in the order of their bounds
	Ended   bool     // it marks the end of its series, so the rows have no values
	Native  []byte   // if not nil, PromQL sees this Point.Histogram instead of those series
}

// Rows calls add for the rows of a histogram. add must not keep the key.
func (h *Histogram) Rows(of *Key, add func(Point, *Key) error) (err error) {
	k, native := *of, h.Native
	k.Name, k.Labels = slices.Clone(of.Name), slices.Clone(of.Labels)
	row := func(suffix string, v float64) {
		if k.Name = append(k.Name[:len(of.Name)], suffix...); h.Ended {
			v = Stale()
		}
		if err == nil {
			err = add(Point{h.Time, v, native}, &k)
		}
		k.Derived, k.Help, native = h.Native != nil, nil, nil
	}
	bucket := func(upTo, total float64) {
		k.Labels = k.Labels[:len(of.Labels)]
		k.AddBound("le", upTo)
		row("_bucket", total)
	}
	if row("_count", h.Count); h.Sum != nil || h.Ended {
		row("_sum", *cmp.Or(h.Sum, new(float64)))
	}
	total := 0.0
	for _, b := range h.Buckets {
		if total += b.Count; !math.IsInf(b.UpTo, 1) && err == nil {
			bucket(b.UpTo, total)
		}
	}
	bucket(math.Inf(1), h.Count)
	return err
}

// AddBound adds a label whose value is a number.
func (k *Key) AddBound(name string, bound float64) {
	k.AddLabel([]byte(name), strconv.AppendFloat(nil, bound, 'g', -1, 64))
}

// FromNative converts a native histogram. If Prometheus would reject it, the result has only the classic series.
func FromNative(micros int64, message prompb.Histogram) (*Histogram, error) {
	out := &Histogram{Time: micros, Sum: &message.Sum, Ended: value.IsStaleNaN(message.Sum), Native: EncodeHistogram(message)}
	if out.Ended {
		return out, nil
	}
	if _, err := DecodeHistogram(out.Native); err != nil {
		out.Native = nil
	}
	positive, err := spanned(message.PositiveSpans, message.PositiveDeltas, message.PositiveCounts)
	negative, negativeErr := spanned(message.NegativeSpans, message.NegativeDeltas, message.NegativeCounts)
	if out.Count = message.GetCountFloat() + float64(message.GetCountInt()); message.Schema != histogram.CustomBucketsSchema {
		out.Buckets = exponential(message.Schema, Bucket{message.ZeroThreshold, message.GetZeroCountFloat() + float64(message.GetZeroCountInt())}, positive, negative)
		return out, cmp.Or(err, negativeErr)
	}
	for _, b := range positive {
		if b.index >= 0 && int(b.index) < len(message.CustomValues) {
			out.Buckets = append(out.Buckets, Bucket{message.CustomValues[b.index], b.count})
		}
	}
	return out, cmp.Or(err, negativeErr)
}

// indexed is a bucket of a native histogram.
type indexed struct {
	index int32
	count float64
}

// spanned returns the buckets of spans. Their counts are either differences or absolute.
func spanned(spans []prompb.BucketSpan, deltas []int64, counts []float64) (out []indexed, err error) {
	index, last := int32(0), int64(0)
	for _, span := range spans {
		index += span.Offset
		for range span.Length {
			switch n := len(out); {
			case n < len(deltas):
				last += deltas[n]
				out = append(out, indexed{index, float64(last)})
			case n < len(counts):
				out = append(out, indexed{index, counts[n]})
			default:
				return nil, errors.New("a histogram has more buckets than counts")
			}
			index++
		}
	}
	return out, nil
}

// exponential returns the buckets of a histogram whose bounds grow by the factor 2^(2^-scale), without empty ones.
func exponential(scale int32, zero Bucket, positive, negative []indexed) (out []Bucket) {
	limit := func(i int32) float64 { return math.Exp2(float64(i) * math.Exp2(-float64(scale))) }
	for _, b := range slices.Backward(negative) {
		out = append(out, Bucket{-limit(b.index - 1), b.count})
	}
	out = append(out, zero)
	for _, b := range positive {
		out = append(out, Bucket{limit(b.index), b.count})
	}
	return slices.DeleteFunc(out, func(b Bucket) bool { return b.Count == 0 })
}
