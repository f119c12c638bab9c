package promapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"

	"github.com/millrace/millrace/record"
)

// flushBytes is how much of a response is buffered.
const flushBytes = 64 << 10

// response writes JSON in parts, so that a large result is not in memory twice.
type response struct {
	http.ResponseWriter
	buf             []byte
	started         bool
	err             error
	warnings, infos []string
}

// Write sends bytes, and disconnects a client that does not accept them.
func (o *response) Write(b []byte) (int, error) {
	o.started = true
	_ = http.NewResponseController(o.ResponseWriter).SetWriteDeadline(time.Now().Add(clientTimeout)) // it fails only on a closed connection
	return o.ResponseWriter.Write(b)
}

func (o *response) flush() {
	if o.err == nil {
		_, o.err = o.Write(o.buf)
	}
	o.buf = o.buf[:0]
}

func (o *response) text(s string) { o.buf = append(o.buf, s...) }

func (o *response) quoted(s string) { o.buf = record.AppendJSONString(o.buf, []byte(s)) }

func (o *response) value(v any) {
	text, err := json.Marshal(v)
	o.buf, o.err = append(o.buf, text...), cmp.Or(o.err, err)
}

// begin writes what precedes the data.
func (o *response) begin() {
	o.Header().Set("Content-Type", "application/json")
	o.text(`{"status":"success","data":`)
}

func (o *response) end() error {
	if len(o.warnings) > 0 {
		o.text(`,"warnings":`)
		o.value(o.warnings)
	}
	if len(o.infos) > 0 {
		o.text(`,"infos":`)
		o.value(o.infos)
	}
	o.text("}")
	o.flush()
	return o.err
}

// succeed writes a whole response.
func (o *response) succeed(data any) error {
	o.begin()
	o.value(data)
	return o.end()
}

func list[S ~[]E, E any](o *response, items S, write func(E)) {
	o.text("[")
	for i := 0; i < len(items) && o.err == nil; i++ {
		if i > 0 {
			o.text(",")
		}
		if write(items[i]); len(o.buf) >= flushBytes {
			o.flush()
		}
	}
	o.text("]")
}

func (o *response) labels(all labels.Labels) {
	o.text("{")
	all.Range(func(l labels.Label) {
		o.quoted(l.Name)
		o.text(":")
		o.quoted(l.Value)
		o.text(",")
	})
	o.buf = append(bytes.TrimSuffix(o.buf, []byte{','}), '}')
}

func (o *response) sample(s promql.Sample) {
	o.text(`{"metric":`)
	if o.labels(s.Metric); s.H != nil {
		o.text(`,"histogram":`)
		o.histogram(promql.HPoint{T: s.T, H: s.H})
	} else {
		o.text(`,"value":`)
		o.point(promql.FPoint{T: s.T, F: s.F})
	}
	o.text("}")
}

func (o *response) series(s promql.Series) {
	o.text(`{"metric":`)
	if o.labels(s.Metric); len(s.Floats) > 0 {
		o.text(`,"values":`)
		list(o, s.Floats, o.point)
	}
	if len(s.Histograms) > 0 {
		o.text(`,"histograms":`)
		list(o, s.Histograms, o.histogram)
	}
	o.text("}")
}

func (o *response) point(p promql.FPoint) {
	o.timestamp(p.T)
	o.number(",", p.F)
	o.text("]")
}

// timestamp begins a point.
func (o *response) timestamp(millis int64) {
	if o.text("["); millis%1000 == 0 {
		o.buf = strconv.AppendInt(o.buf, millis/1000, 10)
	} else {
		o.buf = strconv.AppendFloat(o.buf, float64(millis)/1000, 'f', 3, 64)
	}
}

// number writes a prefix, and a number as a string in Prometheus's spelling.
func (o *response) number(prefix string, v float64) {
	format := byte('f')
	if size := math.Abs(v); size >= 1e21 || size > 0 && size < 1e-6 {
		format = 'e'
	}
	o.buf = append(strconv.AppendFloat(append(append(o.buf, prefix...), '"'), v, format, -1, 64), '"')
}

// boundaryRules has the API's code for a bucket, by whether it includes its lower and its upper bound.
var boundaryRules = map[[2]bool]string{{false, true}: "0", {true, false}: "1", {false, false}: "2", {true, true}: "3"}

func (o *response) histogram(p promql.HPoint) {
	o.timestamp(p.T)
	o.number(`,{"count":`, p.H.Count)
	o.number(`,"sum":`, p.H.Sum)
	var buckets []histogram.Bucket[float64]
	for it := p.H.AllBucketIterator(); it.Next(); {
		if b := it.At(); b.Count != 0 {
			buckets = append(buckets, b)
		}
	}
	if len(buckets) > 0 {
		o.text(`,"buckets":`)
		list(o, buckets, func(b histogram.Bucket[float64]) {
			o.text("[" + boundaryRules[[2]bool{b.LowerInclusive, b.UpperInclusive}])
			for _, v := range []float64{b.Lower, b.Upper, b.Count} {
				o.number(",", v)
			}
			o.text("]")
		})
	}
	o.text("}]")
}
