package httpingest

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"

	writev2 "github.com/prometheus/client_golang/exp/api/remote/genproto/v2"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/autoschema"
)

// remoteWrite takes samples as Prometheus' remote write sends them, in versions 1 and 2.
func (s *Server) remoteWrite(w http.ResponseWriter, r *http.Request) {
	fail := func(err error) {
		status := patientStatusOf(err)
		if status == http.StatusRequestEntityTooLarge {
			err = fmt.Errorf("%w: lower max_samples_per_send", err)
		}
		retryLater(w, status)
		http.Error(w, err.Error(), status)
	}
	kind, params, _ := mime.ParseMediaType(cmp.Or(r.Header.Get("Content-Type"), "application/x-protobuf")) // as Prometheus assumes
	version := params["proto"]
	if kind != "application/x-protobuf" || version != "" && version != "prometheus.WriteRequest" && version != "io.prometheus.write.v2.Request" {
		http.Error(w, "remote write requires Content-Type application/x-protobuf, with proto=prometheus.WriteRequest or io.prometheus.write.v2.Request", http.StatusUnsupportedMediaType)
		return
	}
	data, free, err := s.snappyBody(w, r)
	if err != nil {
		fail(err)
		return
	}
	defer free()
	var in samplesIn
	read := in.version1
	if version == "io.prometheus.write.v2.Request" {
		read = in.version2
	}
	checked := false
	out, err := s.storeInParts(r.Context(), optionsOf(r), metricsSignal, &in.w, func() error {
		in.isHistogram = in.isHistogram[:0]
		err := read(data)
		if err != nil && !checked && fault.KindOf(err) != fault.TooLarge { // errors of the second pass are from storing
			return fault.Wrap(fault.Invalid, err, "the body is not a remote write request of version 1 or 2")
		}
		checked = true
		return err
	})
	if err != nil {
		fail(err)
		return
	}
	samples, histograms := in.written(out.rejected)
	w.Header().Set("X-Prometheus-Remote-Write-Samples-Written", strconv.Itoa(samples))
	w.Header().Set("X-Prometheus-Remote-Write-Histograms-Written", strconv.Itoa(histograms))
	w.Header().Set("X-Prometheus-Remote-Write-Exemplars-Written", "0")
	if len(out.rejected) > 0 { // senders do not retry after a 400, so the stored samples are not duplicated
		http.Error(w, out.describe("sample"), http.StatusBadRequest)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// samplesIn converts the samples of a request to rows.
type samplesIn struct {
	w           writer
	isHistogram []bool // for each sample so far
}

// written returns the numbers of float samples and of histogram samples that were not rejected.
func (in *samplesIn) written(rejected []autoschema.Rejection) (samples, histograms int) {
	bad := map[int]bool{}
	for _, r := range rejected {
		bad[r.At] = true
	}
	for i, isHistogram := range in.isHistogram {
		if !bad[i+1] && isHistogram {
			histograms++
		} else if !bad[i+1] {
			samples++
		}
	}
	return samples, histograms
}

// staleMarker is the NaN by which Prometheus marks the end of a series. Its row has no value.
const staleMarker = 0x7ff0000000000002

// begin numbers the next sample and sets its time. It rejects the sample and returns false if the time is out of range.
func (in *samplesIn) begin(s *sample, millis int64, isHistogram bool) bool {
	in.isHistogram = append(in.isHistogram, isHistogram)
	s.number, s.at = len(in.isHistogram), millis*1000
	if millis > maxSeconds*1000 || millis < -maxSeconds*1000 {
		in.w.Reject(s.number, fault.New(fault.Invalid, "the timestamp %d is out of range; it must be in milliseconds since 1970", millis))
		return false
	}
	return true
}

func (in *samplesIn) sample(s *sample, value float64, millis int64) error {
	switch s.ended = math.Float64bits(value) == staleMarker; {
	case !in.begin(s, millis, false):
		return nil
	case s.ended && s.isNativeHistogram(): // a scraper may end a series of any type with a float
		return in.w.histogram(s, 0, nil, nil)
	}
	return in.w.sample(s, "", "", value)
}

// isNativeHistogram reports whether a series is a whole histogram, and not one of the series of a classic one.
func (s *sample) isNativeHistogram() bool {
	suffix := s.name[max(strings.LastIndexByte(s.name, '_'), 0):]
	return strings.HasSuffix(s.typ, "histogram") && !slices.Contains([]string{"_bucket", "_count", "_sum", "_gcount", "_gsum", "_created"}, suffix)
}

// label adds a label to a series.
func (s *sample) label(name, value string) {
	if name == "__name__" {
		s.name = value
		return
	}
	if len(s.labels) > 0 {
		s.labels = append(s.labels, ',')
	}
	s.labels = append(record.AppendJSONValue(s.labels, autoschema.TextValue(name)), ':')
	s.labels = record.AppendJSONValue(s.labels, autoschema.TextValue(value))
}

// version2 reads an io.prometheus.write.v2.Request, whose texts stand in a table.
func (in *samplesIn) version2(data []byte) error {
	var req writev2.Request
	if err := unmarshalRepaired(data, &req); err != nil {
		return err
	}
	symbols := req.GetSymbols()
	for _, ts := range req.GetTimeseries() {
		refs := ts.GetLabelsRefs()
		if len(refs)%2 != 0 || slices.ContainsFunc(refs, func(ref uint32) bool { return int(ref) >= len(symbols) }) {
			in.w.Reject(0, fault.New(fault.Invalid, "the labels of its series are not pairs of references to the symbol table"))
			continue
		}
		s := sample{}
		for i := 0; i < len(refs); i += 2 {
			s.label(symbols[refs[i]], symbols[refs[i+1]])
		}
		if m := ts.GetMetadata(); m != nil {
			if int(m.GetUnitRef()) < len(symbols) {
				s.unit = symbols[m.GetUnitRef()]
			}
			s.typ = metricTypes[m.GetType()]
		}
		for _, p := range ts.GetSamples() {
			if err := in.sample(&s, p.GetValue(), p.GetTimestamp()); err != nil {
				return err
			}
		}
		for _, h := range ts.GetHistograms() {
			if err := in.histogram(&s, h); err != nil {
				return err
			}
		}
	}
	return nil
}

var metricTypes = map[writev2.Metadata_MetricType]string{
	writev2.Metadata_METRIC_TYPE_COUNTER: "counter", writev2.Metadata_METRIC_TYPE_GAUGE: "gauge", writev2.Metadata_METRIC_TYPE_SUMMARY: "summary",
	writev2.Metadata_METRIC_TYPE_HISTOGRAM: "histogram", writev2.Metadata_METRIC_TYPE_GAUGEHISTOGRAM: "gaugehistogram",
	writev2.Metadata_METRIC_TYPE_INFO: "info", writev2.Metadata_METRIC_TYPE_STATESET: "stateset",
}

// fields calls f for each field of a message with its number: bytes of those that have a length, else bits.
func fields(message []byte, f func(number protowire.Number, bytes []byte, bits uint64) error) error {
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeTag(message)
		if n < 0 {
			return protowire.ParseError(n)
		}
		message = message[n:]
		var bytes []byte
		var bits uint64
		switch kind {
		case protowire.BytesType:
			bytes, n = protowire.ConsumeBytes(message)
		case protowire.VarintType:
			bits, n = protowire.ConsumeVarint(message)
		case protowire.Fixed64Type:
			bits, n = protowire.ConsumeFixed64(message)
		default:
			n = protowire.ConsumeFieldValue(number, kind, message)
		}
		if n < 0 {
			return protowire.ParseError(n)
		}
		message = message[n:]
		if err := f(number, bytes, bits); err != nil {
			return err
		}
	}
	return nil
}

// version1 reads a prometheus.WriteRequest, of which no package has the types alone.
func (in *samplesIn) version1(data []byte) error {
	return fields(data, func(number protowire.Number, series []byte, _ uint64) error {
		if number != 1 {
			return nil // what metrics are called and mean, which comes now and then, apart from samples
		}
		return in.series(series)
	})
}

// series reads a prometheus.TimeSeries.
func (in *samplesIn) series(series []byte) error {
	s := sample{}
	// Labels come first in all that send; a message may have its fields in any order all the same.
	err := fields(series, func(number protowire.Number, label []byte, _ uint64) error {
		if number != 1 {
			return nil
		}
		name, value, err := pair(label)
		s.label(name, value)
		return err
	})
	if err != nil {
		return err
	}
	return fields(series, func(number protowire.Number, part []byte, _ uint64) error {
		switch number {
		case 2:
			var value float64
			var millis int64
			err := fields(part, func(number protowire.Number, _ []byte, bits uint64) error {
				switch number {
				case 1:
					value = math.Float64frombits(bits)
				case 2:
					millis = int64(bits)
				}
				return nil
			})
			if err != nil {
				return err
			}
			return in.sample(&s, value, millis)
		case 4: // the same message as in version 2
			var h writev2.Histogram
			if err := proto.Unmarshal(part, &h); err != nil {
				return err
			}
			return in.histogram(&s, &h)
		}
		return nil
	})
}

// customBounds is the schema of native histograms that bring their buckets' bounds.
const customBounds = -53

// histogram makes the series of a native histogram.
func (in *samplesIn) histogram(s *sample, h *writev2.Histogram) error {
	if s.typ = "histogram"; !in.begin(s, h.GetTimestamp(), true) {
		return nil
	}
	if s.ended = math.Float64bits(h.GetSum()) == staleMarker; s.ended {
		return in.w.histogram(s, 0, nil, nil)
	}
	count, zero := h.GetCountFloat(), h.GetZeroCountFloat()
	if _, whole := h.GetCount().(*writev2.Histogram_CountInt); whole {
		count, zero = float64(h.GetCountInt()), float64(h.GetZeroCountInt())
	}
	var buckets []bucket
	positive, err := spanned(h.GetPositiveSpans(), h.GetPositiveDeltas(), h.GetPositiveCounts())
	negative, negativeErr := spanned(h.GetNegativeSpans(), h.GetNegativeDeltas(), h.GetNegativeCounts())
	if err := cmp.Or(err, negativeErr); err != nil {
		in.w.Reject(s.number, err)
		return nil
	}
	if h.GetSchema() == customBounds {
		for _, b := range positive {
			if b.index >= 0 && int(b.index) < len(h.GetCustomValues()) {
				buckets = append(buckets, bucket{h.GetCustomValues()[b.index], b.count})
			}
		}
	} else {
		buckets = exponential(h.GetSchema(), zero, h.GetZeroThreshold(), positive, negative)
	}
	sum := h.GetSum()
	return in.w.histogram(s, count, &sum, buckets)
}

// spanned returns the buckets that spans place: their counts come as they are, or each as the difference to the one before.
func spanned(spans []*writev2.BucketSpan, deltas []int64, counts []float64) ([]indexed, error) {
	var out []indexed
	index, n, last := int32(0), 0, int64(0)
	for _, span := range spans {
		index += span.GetOffset()
		for range span.GetLength() {
			switch {
			case n < len(deltas):
				last += deltas[n]
				out = append(out, indexed{index, float64(last)})
			case n < len(counts):
				out = append(out, indexed{index, counts[n]})
			default:
				return nil, errors.New("a histogram has more buckets than counts")
			}
			n++
			index++
		}
	}
	return out, nil
}
