package kafka

import (
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/record/datagen"
	"github.com/millrace/millrace/record/formats"
)

// bodyOf returns a batch as Kafka's clients read it, with its checksum. Theirs are in the log as they came, and others are made into such. kept:
// the body stays as it is after the read that handed b out, for a holder of b's lease.
func bodyOf(t *topic, i int, b *logformat.Batch) (body []byte, crc uint32, kept bool, err error) {
	if b.Kafka && b.Codec != recordbatch.None {
		body, err = recordbatch.AppendCompressed(nil, b.Payload, b.Codec)
		return body, recordbatch.Checksum(body), true, err
	}
	if b.Kafka && recordbatch.HasRows(b.Payload) {
		body, err = recordbatch.RestoreRows(b.Payload)
		return body, recordbatch.Checksum(body), true, err
	}
	if b.Kafka {
		return b.Payload, b.CRC, b.Kept, nil
	}
	if b.Control { // the end of a transaction of the cluster's own
		body = recordbatch.Marker(int64(b.ProducerID), 0, b.Committed, 0, b.TimeMicros/1000)
		return body, recordbatch.Checksum(body), true, nil
	}
	if t.groupOffsets {
		body, err = offsetsBody(b)
		return body, recordbatch.Checksum(body), true, err
	}
	raw, err := b.Raw(nil)
	if err != nil {
		return nil, 0, false, err
	}
	at, _ := t.place(i)
	body, err = datagen.ToRecordBatch(t.def.Stream, raw, formats.Meta{
		Partition: at, BaseOffset: b.BaseOffset, Tick: b.Tick, TimeMicros: b.TimeMicros, Schema: b.Schema,
	})
	if err != nil {
		return nil, 0, false, err
	}
	if b.Transactional { // for consumers that read committed records
		recordbatch.SetTransactional(body, int64(b.ProducerID))
	}
	return body, recordbatch.Checksum(body), true, nil
}
