package promquery

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/prometheus/prometheus/prompb"

	"github.com/millrace/millrace/record/sample"
)

// inOrder sorts samples in place. Like Prometheus, it keeps the first of those with one timestamp. It warns if another has a different value.
func (it *iterator) inOrder(points []point) []point {
	i := 1
	for i < len(points) && points[i-1].time < points[i].time {
		i++
	}
	if i >= len(points) {
		return points
	}
	slices.SortStableFunc(points, func(a, b point) int { return cmp.Compare(a.time, b.time) })
	return slices.CompactFunc(points, func(a, b point) bool {
		if a.time == b.time && (a.value < b.value || a.value > b.value) {
			it.warn(a.time, "the series %s has different values for the timestamp %d, and only the first counts; give each sender a label of its own")
		}
		return a.time == b.time
	})
}

// warn reports the first sample in the selected range that does not count. The format receives the series and the timestamp.
func (it *iterator) warn(millis int64, format string) {
	if set := it.series.set; millis >= set.minTime && millis <= set.maxTime && set.reader.conflict == nil {
		set.reader.conflict = fmt.Errorf(format, it.series.labels, millis)
	}
}

// sumDeltas is inOrder for OTLP deltas, whose times are still in microseconds. It adds those of one millisecond, except for the repetitions of a retry.
// Those cannot be distinguished from the equal deltas of two senders, so it warns of them.
func (it *iterator) sumDeltas(points []point) (out []point, err error) {
	compare := func(a, b point) int {
		order := cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(a.value, b.value), cmp.Compare(it.occurrence(a), it.occurrence(b)))
		if order == 0 && a.histogram != 0 && b.histogram != 0 {
			return bytes.Compare(it.histograms[a.histogram-1], it.histograms[b.histogram-1])
		}
		return order
	}
	slices.SortFunc(points, compare)
	repeats := func(a, b point) bool {
		same := compare(a, b) == 0
		if same && (a.value < 0 || a.value > 0 || a.histogram != 0) {
			it.warn(toMillis(a.time), "the series %s has equal deltas from several requests for the timestamp %d, which count once, as a retry; "+
				"if they come from different senders, give each sender a label of its own")
		}
		return same
	}
	out = points[:0]
	for _, p := range slices.CompactFunc(points, repeats) {
		if p.time = toMillis(p.time); len(out) == 0 || out[len(out)-1].time != p.time {
			out = append(out, p)
		} else if sum := &out[len(out)-1]; sum.stale() {
			*sum = p
		} else if !p.stale() {
			err = cmp.Or(err, it.addDelta(sum, p))
		}
	}
	return out, err
}

func (it *iterator) occurrence(p point) int64 {
	if start := it.series.chunks[p.chunk].Start; sample.IsDelta(start) {
		return start
	}
	return sample.FirstDelta
}

func (it *iterator) addDelta(sum *point, p point) error {
	if sum.value += p.value; sum.histogram == 0 || p.histogram == 0 {
		return nil
	}
	total, totalErr := sample.DecodeHistogram(it.histograms[sum.histogram-1])
	h, err := sample.DecodeHistogram(it.histograms[p.histogram-1])
	if err = cmp.Or(totalErr, err); err == nil {
		total, _, _, err = total.Add(h)
	}
	if err != nil {
		return fmt.Errorf("cannot add the histograms of the series %s: %w", it.series.labels, err)
	}
	it.histograms[sum.histogram-1] = sample.EncodeHistogram(prompb.FromFloatHistogram(0, total))
	return nil
}
