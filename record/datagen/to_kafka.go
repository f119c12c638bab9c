package datagen

import (
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
)

// ToRecordBatch returns what a Kafka client gets for a batch of our own clients, or for one that a source makes: its events are JSON objects.
// See record.ToRecordBatch.
func ToRecordBatch(def *streamv1.Stream, raw []byte, m formats.Meta) ([]byte, error) {
	if def.Source == nil {
		return formats.ToRecordBatch(def, raw, m)
	}
	n, err := formats.GeneratedCount(raw)
	if err != nil {
		return nil, err
	}
	lines, err := NewLines(def)
	if err != nil {
		return nil, err
	}
	var b recordbatch.Builder
	b.Reset(recordbatch.Plain(recordbatch.None))
	r := recordbatch.Record{Timestamp: m.TimeMicros / 1000}
	for i := range n {
		r.OffsetDelta, r.Value = int32(i), lines.Append(r.Value[:0], m.Partition, m.BaseOffset+ids.Offset(i))
		b.Add(&r)
	}
	return b.Body()
}
