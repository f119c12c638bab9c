package httpingest

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/sample"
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
	if encoding := strings.ToLower(r.Header.Get("Content-Encoding")); fault.KindOf(err) == fault.Invalid && encoding != "" && !strings.Contains(encoding, "snappy") {
		http.Error(w, "remote write requires Content-Encoding snappy", http.StatusUnsupportedMediaType)
		return
	}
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
	series      point  // the current one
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

// metricTypes has the names of the types in the metadata of both versions.
var metricTypes = [...][]byte{1: []byte("counter"), []byte("gauge"), []byte("histogram"), []byte("gaugehistogram"), []byte("summary"), []byte("info"), []byte("stateset")}

func metricType(number uint64) []byte {
	if number >= uint64(len(metricTypes)) {
		return nil
	}
	return metricTypes[number]
}

// version1 reads a prometheus.WriteRequest. Generated code would allocate for every label.
func (in *samplesIn) version1(data []byte) error {
	return fields(data, func(number protowire.Number, message []byte, _ uint64) error {
		switch number {
		case 1:
			return in.series1(message)
		case 3:
			var m prompb.MetricMetadata
			if m.Unmarshal(message) == nil { // a description is no reason to refuse samples
				in.w.direct.describe(sample.Metadata{Name: m.MetricFamilyName, Type: string(metricType(uint64(m.Type))), Help: m.Help, Unit: m.Unit})
			}
		}
		return nil
	})
}

// series1 reads a prometheus.TimeSeries, whose fields may come in any order.
func (in *samplesIn) series1(message []byte) error {
	in.series.Key = sample.Key{Labels: in.series.Labels[:0]}
	err := fields(message, func(number protowire.Number, label []byte, _ uint64) error {
		if number != 1 {
			return nil
		}
		var parts [3][]byte
		err := fields(label, func(number protowire.Number, text []byte, _ uint64) error {
			if number <= 2 {
				parts[number] = text
			}
			return nil
		})
		in.series.AddLabel(parts[1], parts[2])
		return err
	})
	if err != nil {
		return err
	}
	return in.samples(message, 4)
}

// version2 reads an io.prometheus.write.v2.Request, whose texts are in a table of symbols.
func (in *samplesIn) version2(data []byte) error {
	var symbols [][]byte
	err := fields(data, func(number protowire.Number, text []byte, _ uint64) error {
		if number == 4 {
			symbols = append(symbols, text)
		}
		if len(symbols) > maxMetricRows {
			return fault.New(fault.TooLarge, "the request has more than %d symbols", maxMetricRows)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return fields(data, func(number protowire.Number, message []byte, _ uint64) error {
		if number != 5 {
			return nil
		}
		return in.series2(message, symbols)
	})
}

// series2 reads an io.prometheus.write.v2.TimeSeries.
func (in *samplesIn) series2(message []byte, symbols [][]byte) error {
	s := &in.series
	s.Key = sample.Key{Labels: s.Labels[:0]}
	symbol := func(ref uint64) []byte {
		if ref >= uint64(len(symbols)) {
			return nil
		}
		return symbols[ref]
	}
	var name []byte
	var metadata [5]uint64 // the type is field 1, the help 3, and the unit 4
	refs, valid := 0, true
	label := func(ref uint64) {
		// References can repeat a long symbol. The size limit of a record rejects the sample.
		if refs, valid = refs+1, valid && ref < uint64(len(symbols)); refs%2 == 0 && len(s.Labels) <= in.w.direct.maxRecord {
			s.AddLabel(name, symbol(ref))
		}
		name = symbol(ref)
	}
	err := fields(message, func(number protowire.Number, part []byte, bits uint64) error {
		switch number {
		case 1:
			return repeated(part, bits, label)
		case 5:
			return numbers(part, metadata[:])
		}
		return nil
	})
	if err != nil || !valid || refs%2 != 0 {
		in.w.Reject(0, fault.New(fault.Invalid, "the labels of its series are not pairs of references to the symbol table"))
		return err
	}
	s.Type, s.Unit = metricType(metadata[1]), symbol(metadata[4])
	in.w.direct.describeSeries(&s.Key, symbol(metadata[3]))
	return in.samples(message, 3)
}

// samples reads the samples of a series. The versions differ only in the number of the field for histograms.
func (in *samplesIn) samples(series []byte, histograms protowire.Number) error {
	return fields(series, func(number protowire.Number, message []byte, _ uint64) error {
		switch number {
		case 2:
			return in.sample(message)
		case histograms:
			return in.histogram(message)
		}
		return nil
	})
}

// begin numbers the next sample and sets its times. It rejects the sample and returns false if the time is out of range.
func (in *samplesIn) begin(millis, start int64, isHistogram bool) bool {
	s := &in.series
	in.isHistogram = append(in.isHistogram, isHistogram)
	s.number, s.at, s.Start = len(in.isHistogram), millis*1000, start
	if millis > maxSeconds*1000 || millis < -maxSeconds*1000 {
		in.w.Reject(s.number, fault.New(fault.Invalid, "the timestamp %d is out of range; it must be in milliseconds since 1970", millis))
		return false
	}
	return true
}

func (in *samplesIn) sample(message []byte) error {
	var parts [4]uint64 // the value, the time and the start time
	if err := numbers(message, parts[:]); err != nil || !in.begin(int64(parts[2]), int64(parts[3]), false) {
		return err
	}
	s, v := &in.series, math.Float64frombits(parts[1])
	if value.IsStaleNaN(v) && s.isNativeHistogram() { // a scraper may end a series of any type with a float
		return in.native(prompb.Histogram{Sum: v})
	}
	return in.w.add(s.number, sample.Point{Time: s.at, Value: v}, &s.Key)
}

// isNativeHistogram reports whether a series is a whole histogram, and not one of the series of a classic one.
func (s *point) isNativeHistogram() bool {
	suffix := s.Name[max(bytes.LastIndexByte(s.Name, '_'), 0):]
	return bytes.HasSuffix(s.Type, []byte("histogram")) && !slices.Contains([]string{"_bucket", "_count", "_sum", "_gcount", "_gsum", "_created"}, string(suffix))
}

func (in *samplesIn) histogram(message []byte) error {
	var h prompb.Histogram
	var parts [18]uint64 // version 2 has the start time in the last one
	if err := cmp.Or(h.Unmarshal(message), numbers(message, parts[:])); err != nil || !in.begin(h.Timestamp, int64(parts[17]), true) {
		return err
	}
	declared := in.series.Type
	defer func() { in.series.Type = declared }()
	in.series.Type = metricTypes[prompb.MetricMetadata_HISTOGRAM]
	return in.native(h)
}

func (in *samplesIn) native(message prompb.Histogram) error {
	h, err := sample.FromNative(in.series.at, message)
	if err != nil {
		in.w.Reject(in.series.number, err)
		return nil
	}
	return in.w.histogram(&in.series, h)
}
