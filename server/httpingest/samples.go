package httpingest

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/prometheus/model/value"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/sample"
)

// point is what the rows of a data point or sample share.
type point struct {
	sample.Key
	at     int64 // microseconds since 1970
	number int   // in its request, from 1
	ended  bool  // it marks the end of its series, so its rows have no value

	deltas map[uint64]int64 // how many deltas the request has had, by a hash of their key and time
}

// numberDelta marks a delta that has the series and the time of an earlier one in its request.
func (s *point) numberDelta() {
	s.Start = 0
	hash := xxhash.Sum64(s.Append(nil)) + uint64(s.at)
	if earlier := s.deltas[hash]; earlier > 0 {
		s.Start = sample.FirstDelta - earlier
	}
	s.deltas[hash]++
}

// sample adds the row of a value, whose series has a suffix.
func (w *writer) sample(s *point, suffix string, v float64) error {
	k := s.Key
	if k.Name = append(slices.Clip(k.Name), suffix...); s.ended {
		v = sample.Stale()
	}
	return w.add(s.number, sample.Point{Time: s.at, Value: v}, &k)
}

func (w *writer) histogram(s *point, h *sample.Histogram) error {
	return h.Rows(&s.Key, func(p sample.Point, k *sample.Key) error { return w.add(s.number, p, k) })
}

// add adds a record if the stream certainly accepts it. Otherwise it adds a row, which is fitted to the stream's columns and checked.
func (w *writer) add(number int, p sample.Point, k *sample.Key) error {
	if d := &w.direct; d.enabled && p.Time >= sample.MinTime && p.Time <= d.latest {
		before := d.Bytes()
		if d.Add(p, k); d.Bytes()-before <= d.maxRecord {
			w.parts.bytes += int64(d.Bytes() - before)
			return w.flushIfFull()
		}
		d.Truncate(d.Len() - 1)
	}
	if !value.IsStaleNaN(p.Value) {
		w.Double("value", p.Value)
	}
	w.Micros("time", p.Time)
	w.Text("name", string(k.Name))
	w.members("labels", k.Labels)
	w.Text("type", string(k.Type))
	w.Text("unit", string(k.Unit))
	w.Text("service", string(k.Service))
	w.Text("host", string(k.Host))
	w.members("resource", k.Resource)
	return w.endRow(number)
}

// members adds an object, unless it has no members.
func (w *writer) members(name string, members []byte) {
	if from := len(w.Buf); len(members) > 0 {
		w.Buf = append(append(append(w.Buf, '{'), members...), '}')
		w.Cell(name, record.JSONB, from)
	}
}

// directSamples are the records of a request for a metrics stream. They are valid by construction, so nothing has to decode them.
type directSamples struct {
	*sample.Batch
	enabled   bool
	latest    int64 // a later sample may be a dead letter
	maxRecord int

	metadata  map[string]sample.Metadata
	described []byte // the name of the last series that describeSeries has seen
}

var sampleBatches = sync.Pool{New: func() any { return new(sample.Batch) }}

const (
	// maxPooledSamples bounds the bytes of a batch in the pool.
	maxPooledSamples = 2 << 20
	// maxDescribed bounds the metrics of a request whose descriptions are stored, and maxHelp the bytes of one.
	maxDescribed, maxHelp = 5000, 2 << 10
	// newStreamAhead is less than the max_ahead of a stream that is created automatically.
	newStreamAhead = time.Minute
)

// beginDirect prepares for a request. It leaves any error of the stream to the rows.
func (s *Server) beginDirect(ctx context.Context, stream string, shape *autoschema.Shape) directSamples {
	d := directSamples{Batch: sampleBatches.Get().(*sample.Batch), maxRecord: s.cfg.MaxRecord, latest: sample.MaxTime}
	if shape != autoschema.MetricsShape {
		return d
	}
	t, err := s.streams.find(ctx, stream)
	if err != nil {
		d.enabled, d.latest = fault.KindOf(err) == fault.NotFound, time.Now().Add(newStreamAhead).UnixMicro()
	} else if d.enabled = sample.IsStream(t.Def); t.Def.MaxAheadUs > 0 {
		d.latest = min(time.Now().UnixMicro()+min(t.Def.MaxAheadUs, d.latest), d.latest)
	}
	return d
}

func (d *directSamples) release() {
	if d.Capacity() <= maxPooledSamples {
		d.Truncate(0)
		sampleBatches.Put(d.Batch)
	}
}

// describe notes the description of a metric.
func (d *directSamples) describe(m sample.Metadata) {
	if !d.enabled || m.Name == "" || m == (sample.Metadata{Name: m.Name}) || len(m.Name)+len(m.Unit) > maxHelp || len(d.metadata) == maxDescribed {
		return
	}
	if d.metadata == nil {
		d.metadata = map[string]sample.Metadata{}
	}
	m.Help = m.Help[:min(len(m.Help), maxHelp)]
	d.metadata[m.Name] = m
}

// describeSeries is describe for a protocol that repeats the description with each series.
func (d *directSamples) describeSeries(k *sample.Key, help []byte) {
	if len(k.Type)+len(help) > 0 && len(k.Name)+len(k.Unit) <= maxHelp && !bytes.Equal(k.Name, d.described) {
		d.described = k.Name
		d.describe(k.Metadata(help[:min(len(help), maxHelp)]))
	}
}

// storeDirect appends the records, and creates the stream if necessary.
func (s *Server) storeDirect(ctx context.Context, stream string, d *directSamples) error {
	if d.Len()+len(d.metadata) == 0 {
		return nil
	}
	t, err := s.streams.open(ctx, stream, autoschema.MetricsShape, nil)
	if err != nil {
		return err
	}
	if !sample.IsStream(t.Def) {
		return fault.New(fault.Unavailable, "the columns of stream %q have just changed; retry", t.Def.Name)
	}
	_, err = s.backend.AppendSamples(ctx, t.Def.Name, d.Batch, slices.Collect(maps.Values(d.metadata)))
	clear(d.metadata)
	return err
}
