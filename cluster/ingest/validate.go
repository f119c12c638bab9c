package ingest

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
)

// checkWritable is catalog.CheckAppend for the sender of ctx.
func (ap *Appender) checkWritable(ctx context.Context, def *streamv1.Stream, forwarded bool) error {
	c, by := ap.Applied.Snapshot(), catalog.ClientProducer
	log := c.Streams[ids.StreamID(def.Id)]
	switch {
	case log == nil: // it has just been dropped, which the partition reports
		return nil
	case forwarded:
		by = catalog.NodeProducer
	case log.Internal && systable.CheckNotInternal(ctx, c, def.Name) == nil:
		by = catalog.OwningProducer
	}
	return catalog.CheckAppend(c.State, log, by)
}

// MaxBatchBytes bounds a batch's payload, in bytes.
var MaxBatchBytes = partition.DefaultConfig().MaxBatchBytes

// checkRecords rejects records that are too large, or that some node would misread.
func (ap *Appender) checkRecords(records formats.BatchBuilder) error {
	upgraded := catalog.Upgraded(ap.Applied.State())
	if upgraded && records.Bytes() <= ap.MaxRecordBytes {
		return nil
	}
	for i, it := 0, formats.NewIter(records.Payload()); it.Next(); i++ {
		if err := ap.checkRecord(i, &it); err != nil {
			return err
		}
	}
	return nil
}

// checkRecord is checkRecords for the i-th record of a request.
func (ap *Appender) checkRecord(i int, it *formats.Iter) error {
	if it.Size() > ap.MaxRecordBytes {
		return RecordTooLarge(i, it.Size(), ap.MaxRecordBytes)
	}
	if it.EncodedHeaders() != nil {
		return catalog.RequireUpgrade(ap.Applied.State(), "a header in a record of gRPC")
	}
	return nil
}

func RecordTooLarge(i, n, limit int) error {
	return fault.New(fault.TooLarge, "record %d of the request has %d bytes, the limit is %d (--max-record)", i, n, limit).
		WithReason("RECORD_TOO_LARGE")
}

var rawBuffers = sync.Pool{New: func() any { return new([]byte) }}

// checkBatch rejects a batch that no reader could decode, because it could never be removed once appended.
func (ap *Appender) checkBatch(def *streamv1.Stream, b *millracev1.Batch) error {
	if formats.Checksum(b.Payload) != b.Crc32C {
		return fault.New(fault.Invalid, "batch of partition %d has a wrong checksum", b.Partition).WithReason("BATCH_CHECKSUM")
	}
	if int(b.UncompressedBytes) > ap.MaxMessageBytes {
		return fault.New(fault.TooLarge, "batch of partition %d has %d bytes, the limit is %d",
			b.Partition, b.UncompressedBytes, ap.MaxMessageBytes).WithReason("BATCH_TOO_LARGE")
	}
	raw := b.Payload
	if b.Compression != millracev1.Compression_COMPRESSION_NONE {
		buf := rawBuffers.Get().(*[]byte)
		defer rawBuffers.Put(buf)
		out, err := formats.Decompress((*buf)[:0], b.Payload, b.Compression, int(b.UncompressedBytes))
		if err != nil {
			return fault.Wrap(fault.Invalid, err, "batch of partition %d", b.Partition).WithReason("BATCH_MALFORMED")
		}
		*buf, raw = out, out
	}
	count := 0
	it := formats.NewIter(raw)
	for it.Next() {
		if it.Size() > ap.MaxRecordBytes || it.EncodedHeaders() != nil { // most records need no call
			if err := ap.checkRecord(count, &it); err != nil {
				return err
			}
		}
		count++
	}
	if err := it.Err(); err != nil {
		return fault.Wrap(fault.Invalid, err, "batch of partition %d", b.Partition).WithReason("BATCH_MALFORMED")
	}
	if count != int(b.Count) || count == 0 || it.Erased() > 0 || len(raw) != int(b.UncompressedBytes) {
		return fault.New(fault.Invalid, "batch of partition %d declares %d records in %d bytes but contains %d in %d",
			b.Partition, b.Count, b.UncompressedBytes, count, len(raw)).WithReason("BATCH_MALFORMED")
	}
	return ap.checkPlacement(def, b, raw)
}

const reasonMisplacedKey = "MISPLACED_KEY"

// checkPlacement rejects a batch for a table that has a record outside the partition of its key, because one key in two partitions would become
// two rows. The keys are checked if the client may have extracted them by outdated rules, or states no width and the table has had several. It sets
// the batch's width.
func (ap *Appender) checkPlacement(def *streamv1.Stream, b *millracev1.Batch, raw []byte) (err error) {
	if len(def.PrimaryKey) == 0 {
		return nil
	}
	widths := ap.possibleWidths(def, b)
	if len(widths) == 1 && knowsReading(def, b.PlacedBy) && def.Avro == nil { // a client may lack the schema of an Avro record
		b.Width = uint32(widths[0])
		return nil
	}
	def, err = ap.Avro.Admit(ap.open, def, func(yield func([]byte) bool) {
		for it := formats.NewIter(raw); it.Next() && yield(it.Value()); {
		}
	})
	if err != nil {
		return err
	}
	extract, release, err := ap.batcher.extractor(def)
	if err != nil {
		return err
	}
	defer release()
	for i, it := 0, formats.NewIter(raw); it.Next(); i++ {
		key, ok := extract(it.Value())
		if tombstone(def, it.Value()) {
			key, ok = it.Key()
		}
		widths = slices.DeleteFunc(widths, func(width int) bool { return ok && uint32(ring.Partition(key, width)) != b.Partition })
		if len(widths) == 0 {
			return fault.New(fault.Invalid, "record %d of a batch for table %q belongs to another partition, because the client extracted its key by an outdated definition; create a new producer, or upgrade the client",
				i, def.Name).WithReason(reasonMisplacedKey)
		}
	}
	b.Width = uint32(widths[0])
	return nil
}

// knowsReading reports whether the client extracted keys by the same rules as def. placedBy is the client's schema number plus one, or 0 if
// unknown.
func knowsReading(def *streamv1.Stream, placedBy uint32) bool {
	if placedBy == 0 {
		return record.ReadsExactly(def.Reading)
	}
	schema := placedBy - 1
	return schema == def.Schema || int(schema) >= len(def.Schemas) || proto.Equal(def.Schemas[schema].Reading, def.Reading)
}

// CheckRecords applies the checks of Append to records that a transaction will commit.
func (ap *Appender) CheckRecords(ctx context.Context, def *streamv1.Stream, records []*millracev1.Record) error {
	for i, r := range records {
		if size := len(r.Key) + len(r.Value); size > ap.MaxRecordBytes {
			return RecordTooLarge(i, size, ap.MaxRecordBytes)
		}
	}
	return ap.checkWritable(ctx, def, false)
}
