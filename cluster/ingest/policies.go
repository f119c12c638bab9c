package ingest

import (
	"context"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
)

// A client under row-level security may append only the records that satisfy the INSERT policies of a stream. The test blocks the caller, so that no
// later batch can overtake the one that is being tested.

// PolicyChecker tests records against the INSERT policies of a stream. raw and m are as for formats.Decoder.Decode.
type PolicyChecker interface {
	CheckBatch(ctx context.Context, who access.Identity, seen ids.Tick, stream *streamv1.Stream, raw []byte, m formats.Meta) error
}

// CheckPolicies is PolicyChecker.CheckBatch for the client of ctx. It records a denial in the audit log.
func (ap *Appender) CheckPolicies(ctx context.Context, seen ids.Tick, def *streamv1.Stream, raw []byte, m formats.Meta) error {
	who, err := ap.Auth.Who(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := retry.WithinDeadline(ctx, ap.StatementTimeout)
	defer cancel()
	err = ap.Scope.Guarded(func() error { return ap.Policies.CheckBatch(ctx, who, seen, def, raw, m) })()
	if fault.KindOf(err) == fault.Denied {
		ap.Audit.Refused(who, "APPEND", def.Name, err)
	}
	return err
}

// CheckRecordPolicies is CheckPolicies for single records.
func (ap *Appender) CheckRecordPolicies(ctx context.Context, seen ids.Tick, def *streamv1.Stream, records formats.BatchBuilder) error {
	if _, err := ap.Avro.Admit(ap.open, def, records.Values); err != nil {
		return err
	}
	return ap.CheckPolicies(ctx, seen, def, records.Payload(), formats.Meta{Schema: def.Schema})
}

// checkBatchPolicies is CheckPolicies for a batch that checkBatch has accepted.
func (ap *Appender) checkBatchPolicies(ctx context.Context, job appendJob) (err error) {
	b, raw := job.batch, job.batch.Payload
	if b.Compression != millracev1.Compression_COMPRESSION_NONE {
		if raw, err = formats.Decompress(nil, raw, b.Compression, int(b.UncompressedBytes)); err != nil {
			return err
		}
	}
	if b.Schema == nil { // otherwise the partition could pick a newer schema than the one that was checked
		b.Schema = &job.stream.Schema
	}
	return ap.CheckPolicies(ctx, job.seenTick, job.stream, raw, formats.Meta{Partition: ids.PartitionID(b.Partition), Schema: *b.Schema})
}
