package txn

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/sample"
)

// write appends records to a stream at one tick, which is that of COMMIT when a transaction is open.
func (wr *Writer) write(ctx context.Context, stream *streamv1.Stream, records []*millracev1.Record) error {
	if wr.tc.tx.status == txIdle && len(records) < 2 { // it can share a batch with the records of other clients
		return wr.AppendRecords(ctx, stream.Name, records)
	}
	if err := wr.engine.appender.CheckRecords(ctx, stream, records); err != nil {
		return err
	}
	if wr.tc.tx.status == txIdle {
		return wr.commitRecords(ctx, stream, func(set *commitSet) error { return set.addSpread(stream, records) })
	}
	size := 0
	for _, r := range records {
		size += len(r.Key) + len(r.Value) + 64
	}
	if err := wr.tc.reserve(size); err != nil {
		return err
	}
	wr.tc.tx.changes.append(stream, records)
	return nil
}

// markerWait bounds how long a statement that has committed waits for its markers.
const markerWait = 5 * time.Second

// commitRecords commits the records for a stream that fill adds to a set.
func (wr *Writer) commitRecords(ctx context.Context, stream *streamv1.Stream, fill func(*commitSet) error) error {
	ctx, cancel := retry.WithinDeadline(ctx, wr.tc.Timeout())
	defer cancel()
	var last *commitSet
	tick, err := wr.applyPlaced(ctx, func(set *commitSet) error {
		last = set
		return fill(set)
	})
	if wr.reader.Acknowledge(tick); err != nil || !last.pending {
		return err
	}
	// Queues and consumers read the log without a tick, and must find the records once the statement has returned. An error is not the statement's.
	wait, stop := context.WithTimeout(ctx, markerWait)
	defer stop()
	_, _ = wr.reader.SnapshotOf(wait, []reading.Input{{Object: stream.Id, Name: stream.Name}})
	return nil
}

// addSpread is AddRecords, but places many records without keys in several partitions.
func (c *commitSet) addSpread(stream *streamv1.Stream, records []*millracev1.Record) error {
	for chunk := range commits.Chunks(records) {
		if err := c.AddRecords(stream, chunk); err != nil {
			return err
		}
	}
	return nil
}

// AppendRecords appends records in requests of bounded size, sequentially so that they stay in order.
func (wr *Writer) AppendRecords(ctx context.Context, stream string, records []*millracev1.Record) error {
	ctx = access.ForClient(ctx, wr.auth.Current()) // the caller has checked INSERT, but not the records' effect on a table
	for chunk, size := range commits.Chunks(records) {
		wr.engine.quotas.Charge(wr.auth.Login.Role, int64(size))
		resp, err := wr.engine.appender.Append(ctx, &millracev1.AppendRequest{
			Stream: stream, SeenTick: uint64(wr.reader.Seen), Records: &millracev1.Records{Records: chunk},
		})
		if err != nil {
			return fault.FromGRPC(err)
		}
		wr.reader.Acknowledge(ids.Tick(resp.Tick))
	}
	return nil
}

// AppendSamples appends to a metrics stream.
func (wr *Writer) AppendSamples(ctx context.Context, stream string, samples *sample.Batch) error {
	wr.engine.quotas.Charge(wr.auth.Login.Role, int64(samples.Bytes()))
	tick, err := wr.engine.appender.AppendSamples(ctx, stream, samples, wr.reader.Seen)
	wr.reader.Acknowledge(tick)
	return err
}
