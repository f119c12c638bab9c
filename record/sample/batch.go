package sample

import (
	"bytes"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"github.com/millrace/millrace/internal/fault"
)

// Batch is canonical records that are to be appended. The zero value is empty.
type Batch struct {
	codec  Codec
	text   []byte
	ends   []int
	hashes []uint64
}

// Add adds a record. Its time must be between MinTime and MaxTime.
func (b *Batch) Add(p Point, k *Key) {
	b.text = k.Append(b.codec.Append(b.text, p, nil))
	b.ends, b.hashes = append(b.ends, len(b.text)), append(b.hashes, k.placement())
}

// placement returns the hash that chooses a series' partition. A series compresses well only if all its samples are in one partition. The series
// of a target share one too, so that a scrape needs few batches.
func (k *Key) placement() uint64 {
	if _, rest, ok := bytes.Cut(k.Labels, []byte(`instance":"`)); ok {
		instance, _, _ := bytes.Cut(rest, []byte{'"'})
		return xxhash.Sum64(instance)
	}
	if len(k.Resource) > 0 {
		return xxhash.Sum64(k.Resource)
	}
	untilBucket, _, _ := bytes.Cut(k.Labels, []byte(`"le":`))
	return xxhash.Sum64(k.Name) + xxhash.Sum64(untilBucket)
}

// AddSeries adds a sample in Prometheus's terms, which is a native histogram unless h is nil. k has the fields other than the name and labels.
func (b *Batch) AddSeries(k Key, series labels.Labels, millis int64, v float64, h *histogram.FloatHistogram) error {
	series.Range(func(l labels.Label) { k.AddLabel([]byte(l.Name), []byte(l.Value)) })
	if millis < MinTime/1000 || millis > MaxTime/1000 {
		return fault.New(fault.Invalid, "the timestamp %d is out of range; it must be in milliseconds since 1970", millis)
	}
	if h == nil {
		b.Add(Point{Time: millis * 1000, Value: v}, &k)
		return nil
	}
	classic, err := FromNative(millis*1000, prompb.FromFloatHistogram(0, h))
	if err != nil {
		return err
	}
	return classic.Rows(&k, func(p Point, k *Key) error { b.Add(p, k); return nil })
}

// Len returns the number of records.
func (b *Batch) Len() int { return len(b.ends) }

// Bytes returns the size of the records.
func (b *Batch) Bytes() int { return len(b.text) }

// Record returns a record, and the hash that chooses its partition.
func (b *Batch) Record(i int) (value []byte, hash uint64) {
	return b.text[b.start(i):b.ends[i]:b.ends[i]], b.hashes[i]
}

func (b *Batch) start(i int) int {
	if i == 0 {
		return 0
	}
	return b.ends[i-1]
}

// Truncate removes all but the first n records, and keeps the memory.
func (b *Batch) Truncate(n int) {
	b.text, b.ends, b.hashes = b.text[:b.start(n)], b.ends[:n], b.hashes[:n]
}

// Capacity returns the size up to which the records need no more memory.
func (b *Batch) Capacity() int { return cap(b.text) }
