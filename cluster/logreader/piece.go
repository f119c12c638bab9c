package logreader

import (
	"bytes"
	"context"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/logrows"
	"github.com/millrace/millrace/proto/internalv1"
)

// Piece returns the batches that a request with MaxTick selects, and the offset after them. There are none at the end of the log. It retries
// while the partition moves, until ctx ends.
func (rd *Reader) Piece(ctx context.Context, req *internalv1.RecordsRequest) (batches []*internalv1.RecordsResponse, next uint64, err error) {
	err = retry.Do(ctx, retry.Promptly, func(int) (bool, error) {
		batches = nil
		err := rd.Records(ctx, req, func(b *internalv1.RecordsResponse) error {
			if next = b.EndOffset; b.Count > 0 {
				b.Raw = bytes.Clone(b.Raw)
				batches = append(batches, b)
			}
			return nil
		})
		return fault.Retryable(err), err
	})
	return batches, next, err
}

// batchOverhead is about the memory of a batch besides its records, in bytes.
const batchOverhead = 200

func (rd *Reader) pieceHere(req *internalv1.RecordsRequest, take func(*internalv1.RecordsResponse) error) (err error) {
	p, id, from := ids.PartitionID(req.Partition), ids.StreamID(req.Stream), ids.Offset(req.Offset)
	if closed, _ := rd.Logs.Closed(p); closed < ids.Tick(req.MaxTick) {
		return fault.New(fault.Unavailable, "the primary of partition %d has not closed tick %d yet; retry", p, req.MaxTick)
	}
	if rd.Applied.Snapshot().Streams[id] == nil {
		return fault.New(fault.NotFound, "the stream was dropped").WithReason("UNKNOWN_STREAM")
	}
	if from == 0 {
		if from, err = rd.Logs.Reader().OffsetAfter(p, id, ids.Tick(req.AfterTick)); err != nil {
			return err
		}
	}
	var buf logrows.Buffer
	size := 0
	cursor := logformat.NewFollowCursor(p, id, from, ids.Tick(req.MaxTick))
	err = rd.Logs.Read(cursor, func(b *logformat.Batch) (bool, error) {
		raw, err := buf.Raw(b)
		if err != nil {
			return false, err
		}
		size += len(raw) + batchOverhead
		return size < int(req.MaxBytes), take(&internalv1.RecordsResponse{
			BaseOffset: uint64(b.BaseOffset), Count: b.Count, Tick: uint64(b.Tick), TimeUs: b.TimeMicros, Raw: raw, Schema: b.Schema, Kafka: b.Kafka,
		})
	})
	if err != nil {
		return err
	}
	return take(&internalv1.RecordsResponse{EndOffset: uint64(cursor.Next)})
}
