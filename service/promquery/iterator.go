package promquery

import (
	"slices"
	"sort"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/record/series"
)

// point is a sample.
type point struct {
	time      int64 // milliseconds
	value     float64
	chunk     int32 // in its series
	histogram int32 // in iterator.histograms plus 1, or 0
}

const pointBytes = 24

func (p point) stale() bool { return value.IsStaleNaN(p.value) }

// iterator implements chunkenc.Iterator. It decodes a whole series at once, because a later chunk may have earlier samples.
type iterator struct {
	series     *storedSeries
	points     []point
	histograms [][]byte
	at         int
	first      int // the earlier points precede the range, but affect counter resets and the choice among senders
	err        error
	decoded    series.Samples
}

// load decodes the samples of a series in its selector's range.
func (it *iterator) load(s *storedSeries) (err error) {
	it.series, it.points, it.histograms, it.at = s, it.points[:0], it.histograms[:0], -1
	r, samples := s.set.reader, s.samples()
	bytes := pointBytes * samples
	if err := r.decoding(bytes); err != nil {
		return err
	}
	it.points = slices.Grow(it.points, samples)
	var replicas [][]point
	from := 0
	for i := range s.chunks {
		if err := it.decode(i); err != nil {
			return err
		}
		for _, h := range it.decoded.Histograms {
			bytes += pointBytes + len(h)
		}
		if err := r.decoding(bytes); err != nil {
			return err
		}
		if i+1 < len(s.chunks) && s.chunks[i+1].replica == s.chunks[i].replica {
			continue
		}
		unique := it.points[from:]
		if !s.deltas {
			unique = it.inOrder(unique)
		} else if unique, err = it.sumDeltas(unique); err != nil {
			return err
		}
		if s.metric != "" && from+len(unique) < len(it.points) {
			return fault.SQL(fault.Invalid, "21000", "metric %q has several rows for one millisecond of the series %s; add a label, or aggregate them in its query", s.metric, s.labels)
		}
		if it.points = it.points[:from+len(unique)]; s.chunks[0].replica != s.chunks[len(s.chunks)-1].replica {
			replicas, from = append(replicas, unique), len(it.points)
		}
	}
	if replicas != nil {
		it.points = mergeReplicas(replicas, s.set.maxTime, s.set.counters)
	}
	it.points = it.points[:sort.Search(len(it.points), func(i int) bool { return it.points[i].time > s.set.maxTime })]
	it.first = sort.Search(len(it.points), func(i int) bool { return it.points[i].time >= s.set.minTime })
	it.at = it.first - 1
	return nil
}

// decoding accounts for the CPU time so far, and for the memory of the largest decoded series.
func (r *Reader) decoding(bytes int) error {
	if more := bytes - r.decodedBytes; more > 0 {
		r.decodedBytes = bytes
		return r.Reserve(more)
	}
	if r.meter != nil {
		return r.meter.Step()
	}
	return nil
}

func (it *iterator) decode(chunk int) error {
	c, set, d := &it.series.chunks[chunk], it.series.set, &it.decoded
	if err := c.Decode(d); err != nil {
		return err
	}
	for i := c.Skip; i < c.Count; i++ {
		p := point{time: toMillis(d.Times[i]), value: d.Values[i], chunk: int32(chunk)}
		if (p.time < set.minTime && len(d.Histograms) == 0 || p.time > set.maxTime) && c.replica == "" {
			continue
		}
		if it.series.deltas {
			p.time = d.Times[i]
		}
		if len(d.Histograms) > 0 && !p.stale() {
			it.histograms = append(it.histograms, d.Histograms[i])
			p.histogram = int32(len(it.histograms))
		}
		it.points = append(it.points, p)
	}
	return nil
}

// toMillis rounds microseconds down.
func toMillis(micros int64) int64 { return (micros - micros>>63&999) / 1000 }

func (it *iterator) kind() chunkenc.ValueType {
	switch {
	case it.at >= len(it.points):
		return chunkenc.ValNone
	case it.points[it.at].histogram != 0:
		return chunkenc.ValFloatHistogram
	}
	return chunkenc.ValFloat
}

func (it *iterator) Next() chunkenc.ValueType {
	it.at++
	return it.kind()
}

// millis is the parameter of Seek. Under its own name, go vet does not mistake the method for that of an io.Seeker.
type millis = int64

func (it *iterator) Seek(to millis) chunkenc.ValueType {
	for it.at = max(it.at, it.first); it.at < len(it.points) && it.points[it.at].time < to; {
		it.at++
	}
	return it.kind()
}

func (it *iterator) At() (int64, float64) { return it.AtT(), it.points[it.at].value }

func (it *iterator) AtT() int64 { return it.points[it.at].time }

func (it *iterator) AtST() int64 {
	if it.series.deltas {
		return 0
	}
	return it.series.chunks[it.points[it.at].chunk].Start
}

func (it *iterator) AtHistogram(*histogram.Histogram) (int64, *histogram.Histogram) {
	panic("promquery: all histograms are of the kind ValFloatHistogram")
}

func (it *iterator) AtFloatHistogram(into *histogram.FloatHistogram) (int64, *histogram.FloatHistogram) {
	h, err := sample.DecodeHistogram(it.histograms[it.points[it.at].histogram-1])
	if err != nil { // only a client that writes the records itself can have stored it
		h, it.err = &histogram.FloatHistogram{}, fault.SQL(fault.Invalid, "22000", "the series %s has an invalid histogram: %v", it.series.labels, err)
		it.series.set.reader.failure = it.err
	}
	h.CounterResetHint = it.resetHint(h)
	if into != nil {
		*into, h = *h, into
	}
	return it.AtT(), h
}

func (it *iterator) Err() error { return it.err }

// resetHint returns what Prometheus's own storage would say of the current histogram. The sender's hint is relative to a sample that may not be the
// previous one here.
func (it *iterator) resetHint(h *histogram.FloatHistogram) histogram.CounterResetHint {
	if h.CounterResetHint == histogram.GaugeType {
		return histogram.GaugeType
	}
	if h.CounterResetHint == histogram.CounterReset || it.at == 0 || it.points[it.at-1].histogram == 0 {
		return histogram.UnknownCounterReset
	}
	h.CounterResetHint = histogram.UnknownCounterReset // or DetectReset would trust it
	previous, err := sample.DecodeHistogram(it.histograms[it.points[it.at-1].histogram-1])
	if err != nil || previous.CounterResetHint == histogram.GaugeType || previous.Schema != h.Schema || previous.ZeroThreshold != h.ZeroThreshold ||
		!slices.Equal(previous.CustomValues, h.CustomValues) || h.DetectReset(previous) {
		return histogram.UnknownCounterReset
	}
	return histogram.NotCounterReset
}
