package logreader

import (
	"bytes"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datagen"
	"github.com/millrace/millrace/record/formats"
)

// splitter splits batches into the records of responses.
type splitter struct {
	part  uint32           // the stream's partition
	p     ids.PartitionID  // the cluster partition that stores it
	lines *datagen.Lines   // for a generated stream
	dead  *formats.Decoder // set when only dead letters are wanted
	skip  *record.Delta
	why   map[uint64]string // the errors of a batch's dead letters, by offset
	buf   []byte            // for decompressing Kafka batches
}

func newSplitter(def *streamv1.Stream, part uint32, p ids.PartitionID, dead bool) (*splitter, error) {
	s := &splitter{part: part, p: p}
	var err error
	if def.Source != nil {
		if s.lines, err = datagen.NewLines(def); err != nil {
			return nil, err
		}
	}
	if !dead {
		return s, nil
	}
	if s.dead, err = dataflow.NewDecoder(def, nil); err != nil {
		return nil, err
	}
	s.skip = record.NewDelta(s.dead.Schema(), 0)
	s.why = map[uint64]string{}
	return s, nil
}

// records passes a batch's records, starting at offset from, to emit. After each response it passes the next offset to passed.
func (s *splitter) records(b *internalv1.RecordsResponse, from uint64, emit func(*millracev1.ReadResponse) error, passed func(next uint64)) error {
	if b.Count == 0 {
		return nil
	}
	if s.dead != nil {
		clear(s.why)
		s.skip.Reset()
		meta := formats.Meta{Partition: s.p, BaseOffset: ids.Offset(b.BaseOffset), Tick: ids.Tick(b.Tick), TimeMicros: b.TimeUs, Schema: b.Schema, Kafka: b.Kafka}
		err := s.dead.Decode(b.Raw, meta, s.skip, func(offset ids.Offset, _ []byte, _ bool, _ []byte, err error) {
			s.why[uint64(offset)] = err.Error()
		})
		if err != nil {
			return err
		}
	}
	out := &responses{s: s, b: b, resp: &millracev1.ReadResponse{}, emit: emit, passed: passed}
	if s.lines != nil {
		return s.generated(b, from, out)
	}
	if b.Kafka {
		return s.kafka(b, from, out)
	}
	it := formats.NewIter(b.Raw)
	for n := b.BaseOffset; it.Next(); n++ {
		offset := n + uint64(it.Erased())
		why, isDead := s.why[offset]
		if offset < from || s.dead != nil && !isDead {
			continue
		}
		r := &millracev1.ReadRecord{Offset: offset, Value: slices.Clone(it.Value()), Headers: headersOf(it.Headers()), Error: why}
		if key, hasKey := it.Key(); hasKey {
			r.Key = append([]byte{}, key...)
		}
		if err := out.add(r); err != nil {
			return err
		}
	}
	if err := it.Err(); err != nil {
		return fault.Wrap(fault.Corrupted, err, "partition %d, offset %d", s.p, b.BaseOffset)
	}
	return out.flush(b.BaseOffset + uint64(b.Count))
}

// kafka is records for a batch in Kafka's format.
func (s *splitter) kafka(b *internalv1.RecordsResponse, from uint64, out *responses) error {
	it, err := recordbatch.Open(b.Raw, &s.buf)
	if err != nil {
		return err
	}
	for it.Next() {
		offset := b.BaseOffset + uint64(it.OffsetDelta)
		why, isDead := s.why[offset]
		if offset < from || s.dead != nil && !isDead {
			continue
		}
		r := &millracev1.ReadRecord{Offset: offset, Value: bytes.Clone(it.Value), NullValue: it.Value == nil, Key: bytes.Clone(it.Key), Error: why, Kafka: true}
		if it.Timestamp >= 0 && it.Timestamp <= math.MaxInt64/1000 {
			r.TimestampUs = proto.Int64(it.Timestamp * 1000)
		}
		r.Headers = headersOf(it.Headers)
		if err := out.add(r); err != nil {
			return err
		}
	}
	if err := it.Err(); err != nil {
		return fault.Wrap(fault.Corrupted, err, "partition %d, offset %d", s.part, b.BaseOffset)
	}
	return out.flush(b.BaseOffset + uint64(b.Count))
}

func headersOf(headers recordbatch.Headers) (out []*millracev1.Header) {
	for name, value := range headers.All() {
		out = append(out, &millracev1.Header{Name: reading.Printable(name), Value: bytes.Clone(value)})
	}
	return out
}

// generated is records for a batch of a generated stream, which has no dead letters.
func (s *splitter) generated(b *internalv1.RecordsResponse, from uint64, out *responses) error {
	end := b.BaseOffset + uint64(b.Count)
	for offset := max(b.BaseOffset, from); offset < end && s.dead == nil; offset++ {
		if err := out.add(&millracev1.ReadRecord{Offset: offset, Value: s.lines.Append(nil, s.p, ids.Offset(offset))}); err != nil {
			return err
		}
	}
	return out.flush(end)
}

// responses groups a batch's records into responses of bounded size.
type responses struct {
	s      *splitter
	b      *internalv1.RecordsResponse
	resp   *millracev1.ReadResponse
	size   int
	emit   func(*millracev1.ReadResponse) error
	passed func(next uint64)
}

func (a *responses) add(r *millracev1.ReadRecord) error {
	r.Partition, r.Tick, r.TimeUs, r.Schema = a.s.part, a.b.Tick, a.b.TimeUs, a.b.Schema
	a.resp.Records = append(a.resp.Records, r)
	for _, h := range r.Headers {
		a.size += len(h.Name) + len(h.Value) + 16
	}
	if a.size += len(r.Value) + len(r.Key) + 64; a.size >= responseBytes || len(a.resp.Records) >= responseRecords {
		return a.flush(r.Offset + 1)
	}
	return nil
}

func (a *responses) flush(next uint64) error {
	if len(a.resp.Records) > 0 {
		if err := a.emit(a.resp); err != nil {
			return err
		}
	}
	a.passed(next)
	a.resp, a.size = &millracev1.ReadResponse{}, 0
	return nil
}
