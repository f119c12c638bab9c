package formats

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// ToRecordBatch returns what a Kafka client gets for a batch of our own clients: the body of a record batch with the same keys, values and headers, and the time of
// arrival. A record that was sent without a key has that of its columns, as INSERT leaves it there. raw is the batch's uncompressed Records, s the stream whose log it is in. Of a table, what deletes a row has a null value, however it was sent.
// The same batch always becomes the same bytes.
//
// The records of a stream with a source aren't in its log: see datagen.ToRecordBatch. Errors: fault.Corrupted for a raw that isn't one, fault.TooLarge.
func ToRecordBatch(s *streamv1.Stream, raw []byte, m Meta) ([]byte, error) {
	if s.Source != nil {
		return nil, fault.New(fault.Internal, "stream %q: its records are not stored in its log", s.Name)
	}
	deletes, err := deletions(s, m.Schema)
	if err != nil {
		return nil, err
	}
	keyOf, err := NewKeyExtractor(SchemaAt(s, m.Schema))
	if err != nil {
		return nil, err
	}
	var b recordbatch.Builder
	r, head := recordbatch.Record{Timestamp: m.TimeMicros / 1000}, recordbatch.Plain(recordbatch.None)
	head.BaseTimestamp, head.MaxTimestamp = r.Timestamp, r.Timestamp // in case all records are erased
	b.Reset(head)
	it := NewIter(raw)
	for it.Next() {
		r.OffsetDelta = int32(b.Count()) + int32(it.erased)
		if r.Key, r.Value, r.Headers = it.key, it.value, it.Headers(); !it.hasKey {
			if key, ok := keyOf(it.value); ok {
				r.Key = key
			}
		}
		if deletes != nil && deletes(&it) {
			r.Value = nil
		}
		b.Add(&r)
	}
	if it.err != nil {
		return nil, it.err
	}
	b.Span(int32(b.Count()) + int32(it.erased))
	return b.Body()
}

// deletions returns what tells a table's deletions from its rows; nil for a stream.
func deletions(s *streamv1.Stream, schema uint32) (func(*Iter) bool, error) {
	if len(s.PrimaryKey) == 0 {
		return nil, nil
	}
	if s.Format != JSON {
		return func(it *Iter) bool { return len(it.value) == 0 }, nil
	}
	r, err := record.ReadingOf(SchemaAt(s, schema))
	if err != nil {
		return nil, err
	}
	format := newJSONFormat([]declared{{Field: record.Field{Name: deletedField, Type: record.Boolean}, need: needValue}}, r)
	values := []record.Value{{Type: record.Boolean}}
	return func(it *Iter) bool {
		return len(it.value) == 0 || format.read(it.value, values) == nil && !values[0].Null && values[0].Int != 0
	}, nil
}
