package queues

import (
	"context"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// DeadLetterColumns defines the columns of a dead-letter stream.
const DeadLetterColumns = "failed_at TIMESTAMPTZ, reason TEXT, attempts INTEGER, job JSONB, source_partition INTEGER, source_offset BIGINT"

// The reasons of dead letters whose workers gave none.
const (
	Released = "released after the last attempt"
	Rejected = "rejected"
)

const (
	// recordHeader is the header of a dead letter that has the original record, as a QueueRecord.
	recordHeader = "millrace.record"
	// letterBytes bounds the records that one transaction moves, and the record that the column job shows.
	letterBytes = 1 << 20
	// maxReason is the length in bytes at which a worker's reason is cut.
	maxReason = 1000
)

// unwrapping passes the original records of dead letters to a visitor, with the time of their failure. It skips the records that
// clients have added to the dead-letter stream.
func unwrapping(visit visitor) visitor {
	return func(offset ids.Offset, letter *Record) (bool, error) {
		for name, value := range letter.Headers.All() {
			if m := (&internalv1.QueueRecord{}); string(name) == recordHeader && proto.Unmarshal(value, m) == nil {
				original := recordOf(m)
				original.failedAt = letter.Arrival
				return visit(offset, &original)
			}
		}
		return true, nil
	}
}

// writeDeadLetters moves the shard's dead jobs to the dead-letter stream, and returns a tick at which they are visible.
func (sh *shard) writeDeadLetters(ctx context.Context) (tick ids.Tick, err error) {
	select {
	case tick = <-sh.moving:
		defer func() { sh.moving <- tick }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	for err == nil {
		var dead []ledger.Delivery
		stored := sh.update(func(l *ledger.Ledger, _ int64) { dead = l.DeadJobs(letterBytes) })
		if len(dead) == 0 {
			return tick, nil
		}
		var writes []commits.Write
		if err = stored.Wait(ctx); err == nil { // a replay matches the transaction with the stored leases
			writes, err = sh.deadLetterWrites(ctx, dead)
		}
		if err == nil {
			var res commits.Result
			res, err = sh.store.svc.Commits.Commit(ctx, 0, writes)
			tick = max(tick, res.Tick)
		}
	}
	return tick, fault.Wrap(fault.KindOf(err), err, "could not write dead letters")
}

// deadLetterWrites returns a transaction that appends dead letters and finishes their jobs.
func (sh *shard) deadLetterWrites(ctx context.Context, dead []ledger.Delivery) ([]commits.Write, error) {
	var jobs []Job
	if err := sh.withReader(ctx, func(r *reader) (err error) { jobs, err = r.load(ctx, dead); return err }); err != nil || len(jobs) == 0 {
		return nil, err
	}
	s := sh.store.svc
	l := s.layout()
	q, err := l.queue(sh.id.Queue)
	if err != nil {
		return nil, err
	}
	letters, err := s.encodeLetters(ctx, q, jobs)
	if err != nil {
		return nil, err
	}
	receipts := make([]Receipt, len(jobs))
	for i := range jobs {
		receipts[i] = jobs[i].Receipt
	}
	writes, err := s.finishWrites(receipts, true)
	p, log, _ := l.catalog.Place(l.catalog.Streams[ids.StreamID(q.def.DeadLetters)].Stream, 0)
	return append(writes, commits.Write{Partition: p, Log: log, Batches: []commits.Batch{{Batch: letters, Kafka: true}}}), err
}

func (s *Service) encodeLetters(ctx context.Context, q *queue, jobs []Job) (*millracev1.Batch, error) {
	now, columns := s.Logs.Time().UTC().Truncate(time.Microsecond), catalogcache.SchemaOf(Columns(q.stream))
	d, err := NewDecoder(q.stream.Stream, catalogcache.ColumnNames(columns))
	if err != nil {
		return nil, err
	}
	d.Avro = s.Avro(ctx)
	var b recordbatch.Builder
	b.Reset(recordbatch.Plain(recordbatch.Zstd))
	for i := range jobs {
		j := &jobs[i]
		row, err := jobJSON(d, columns, &j.Record)
		if err != nil {
			return nil, err
		}
		original, err := proto.Marshal(j.Record.message())
		if err != nil {
			return nil, err
		}
		letter := recordbatch.Record{OffsetDelta: int32(i), Timestamp: now.UnixMilli()}
		letter.Value = fmt.Appendf(nil, `{"failed_at":%q,"reason":%s,"attempts":%d,"job":%s,"source_partition":%d,"source_offset":%d}`,
			now.Format(time.RFC3339Nano), appendJSONText(nil, j.Reason), j.Attempt, row, j.Record.Partition, j.Record.Offset)
		letter.Headers.Add(recordHeader, original)
		b.Add(&letter)
	}
	size := b.Bytes()
	body, err := b.Body()
	return &millracev1.Batch{Count: uint32(len(jobs)), UncompressedBytes: uint32(size), Crc32C: recordbatch.Checksum(body), Payload: body}, err
}

// jobJSON returns a record's row as a JSON object, or an invalid record as a JSON string.
func jobJSON(d *Decoder, columns record.Schema, r *Record) ([]byte, error) {
	if len(r.Value) > letterBytes {
		return []byte("null"), nil
	}
	d.Rows.Reset()
	if invalid, err := d.Add(r); invalid != "" || err != nil {
		return appendJSONText(nil, string(r.Value)), err
	}
	out := []byte{'{'}
	for i, f := range columns {
		if i > 0 {
			out = append(out, ',')
		}
		out = f.AppendJSON(append(appendJSONText(out, f.Name), ':'), d.Rows.Cols[i].Value(0))
	}
	return append(out, '}'), nil
}

func appendJSONText(dst []byte, text string) []byte {
	return record.AppendJSONValue(dst, record.Value{Type: record.Text, Bytes: []byte(validText(text))})
}

// validText replaces the bytes that a value of type TEXT cannot have.
func validText(text string) string {
	return strings.ReplaceAll(strings.ToValidUTF8(text, "\uFFFD"), "\x00", "\uFFFD")
}
