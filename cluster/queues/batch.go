package queues

import (
	"bytes"
	"sort"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/datagen"
	"github.com/millrace/millrace/record/formats"
)

// markEvery is the number of records between two saved cursors of a batch.
const markEvery = 256

// batch is a decompressed batch whose records can be found by offset.
type batch struct {
	base, end ids.Offset
	bytes     int64
	catalog   uint64   // the Raft index at which it was read; a later catalog may have erased records
	shared    Record   // has the fields that all records share
	marks     []cursor // ascending; the first is before the first record
}

// cursor is a position between two records of a batch.
type cursor struct {
	next   ids.Offset // the earlier records are below it
	native formats.Iter
	kafka  recordbatch.Iter
}

// openBatch copies a batch of partition index of a stream, which is stored in the cluster's partition p.
func openBatch(stream *streamv1.Stream, p ids.PartitionID, index uint32, stored *logformat.Batch) (*batch, error) {
	raw, err := stored.Raw(nil)
	if err != nil {
		return nil, err
	}
	b := &batch{base: stored.BaseOffset, end: stored.BaseOffset + ids.Offset(stored.Count), shared: Record{
		Partition: index, Schema: stored.Schema, Tick: stored.Tick, Arrival: stored.TimeMicros, Kafka: stored.Kafka,
	}}
	if !stored.Kafka && (stream.Source != nil || len(stream.PrimaryKey) > 0) { // share groups get generated records and tombstones as other consumers do
		b.shared.Kafka = true
		raw, err = datagen.ToRecordBatch(stream, raw, formats.Meta{Partition: p, BaseOffset: b.base, Tick: stored.Tick, TimeMicros: stored.TimeMicros, Schema: stored.Schema})
	} else {
		raw = bytes.Clone(raw)
	}
	var unpacked []byte
	first := cursor{next: b.base, native: formats.NewIter(raw)}
	if b.shared.Kafka && err == nil {
		first.kafka, err = recordbatch.Open(raw, &unpacked)
	}
	b.marks, b.bytes = []cursor{first}, int64(len(raw)+cap(unpacked))
	return b, err
}

// each visits the records in a range of offsets, and returns where to continue.
func (b *batch) each(from, to ids.Offset, visit visitor) (next ids.Offset, more bool, err error) {
	c := b.marks[max(0, sort.Search(len(b.marks), func(i int) bool { return b.marks[i].next > from })-1)]
	var rec Record
	for b.advance(&c, &rec) && rec.Offset < to {
		if c.next >= b.marks[len(b.marks)-1].next+markEvery {
			b.marks = append(b.marks, c)
		}
		if rec.Offset < from {
			continue
		}
		if more, err := visit(rec.Offset, &rec); !more || err != nil {
			return c.next, false, err
		}
	}
	if b.shared.Kafka {
		return min(b.end, to), true, c.kafka.Err()
	}
	return min(b.end, to), true, c.native.Err()
}

// advance reads the record after a cursor.
func (b *batch) advance(c *cursor, rec *Record) bool {
	*rec = b.shared
	switch erased := c.native.Erased(); {
	case rec.Kafka && c.kafka.Next():
		rec.Record, rec.Offset = c.kafka.Record, b.base+ids.Offset(c.kafka.OffsetDelta)
	case !rec.Kafka && c.native.Next():
		rec.Offset, rec.Value, rec.Timestamp = c.next+c.native.Erased()-erased, c.native.Value(), rec.Arrival/1000
		rec.Headers = c.native.Headers()
		if key, ok := c.native.Key(); ok {
			rec.Key = key
		}
	default:
		return false
	}
	c.next = rec.Offset + 1
	return true
}
