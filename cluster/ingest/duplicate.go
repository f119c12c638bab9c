package ingest

import (
	"bytes"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

// reasonSequenceReused is the reason for refusing other records under a sequence that has been used.
const reasonSequenceReused = "SEQUENCE_REUSED"

// confirmDuplicate acknowledges a batch whose sequence the log already has at some position, unless the log has other records there.
func (r *router) confirmDuplicate(job appendJob, original *millracev1.Appended) (*millracev1.Appended, error) {
	same := original.Count == job.batch.Count
	if same && !job.batch.MayDiffer {
		// It compares the records, because a checksum of the payload depends on whether a node has compressed it.
		cursor := logformat.NewCursor(job.at, job.log, ids.Offset(original.BaseOffset))
		cursor.To = cursor.Next + 1 // it finds nothing if retention or a compaction has removed the batch
		err := r.host.Read(cursor, func(stored *logformat.Batch) (_ bool, err error) {
			same, err = sameRecords(stored, job.batch)
			return false, err
		})
		if err != nil {
			return nil, fault.Wrap(fault.Unavailable, err, "could not compare the batch with the one that has its sequence; retry")
		}
	}
	if !same {
		return nil, fault.New(fault.Conflict, "partition %d has other records under sequence %d of producer %d; choose a new producer ID", job.batch.Partition,
			job.batch.Sequence, job.batch.ProducerId).WithReason(reasonSequenceReused)
	}
	return original, nil
}

// sameRecords reports whether a batch can be the one that was stored. That is unknown after an erasure.
func sameRecords(stored *logformat.Batch, b *millracev1.Batch) (bool, error) {
	had, err := stored.Decompressed(nil)
	if err != nil {
		return false, err
	}
	sent := b.Payload
	if b.Compression != millracev1.Compression_COMPRESSION_NONE {
		if sent, err = formats.Decompress(nil, sent, b.Compression, int(b.UncompressedBytes)); err != nil {
			return false, err
		}
	}
	if bytes.Equal(had, sent) {
		return true, nil
	}
	it := formats.NewIter(had)
	for it.Next() {
	}
	return it.Erased() > 0, nil
}
