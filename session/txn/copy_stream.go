package txn

import (
	"cmp"
	"context"
	"fmt"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// appendRecords encodes and checks rows for a stream, and adds them to the spool or the transaction.
func (t *CopyTarget) appendRecords(ctx context.Context, rows *record.Delta) error {
	full, err := t.complete(ctx, rows)
	if err != nil {
		return err
	}
	records := make([]*millracev1.Record, rows.N)
	for i := range records {
		value, err := t.enc.Encode(nil, full, i)
		if err != nil {
			return err
		}
		records[i] = &millracev1.Record{Value: value}
	}
	batch := formats.EncodeRecords(records)
	if t.underPolicies {
		if err := t.wr.CheckBatch(ctx, t.stream, batch.Payload(), formats.Meta{Schema: t.stream.Schema}); err != nil {
			return err
		}
	}
	if t.spool == nil {
		return t.wr.write(ctx, t.stream, records)
	}
	if err := t.wr.engine.appender.CheckRecords(ctx, t.stream, records); err != nil {
		return err
	}
	return t.spool.add(batch.Payload())
}

// eachRecords visits the records of each block in the spool.
func (t *CopyTarget) eachRecords(visit func([]*millracev1.Record) error) error {
	return t.spool.each(func(block []byte) error {
		var records []*millracev1.Record
		for it := formats.NewIter(block); it.Next(); {
			records = append(records, &millracev1.Record{Value: it.Value()})
		}
		return visit(records)
	})
}

// commitRecords appends the spooled records, in one transaction if they fit. The readers of a stream hold a transaction in memory, so a larger
// load is appended in parts. All its records are valid by now.
func (t *CopyTarget) commitRecords(ctx context.Context) error {
	if t.spool.bytes <= t.wr.engine.limits.buffered() {
		return t.wr.commitRecords(ctx, t.stream, func(set *commitSet) error {
			return t.eachRecords(func(records []*millracev1.Record) error { return set.AddRecords(t.stream, records) })
		})
	}
	appended := 0
	err := t.eachRecords(func(records []*millracev1.Record) error {
		err := cmp.Or(t.permitted(), t.wr.Throttle(ctx))
		if err == nil {
			err = t.wr.AppendRecords(ctx, t.stream.Name, records)
		}
		if err == nil {
			appended += len(records)
		}
		return err
	})
	if err != nil && appended > 0 {
		return partlyCommitted(err, fmt.Sprintf("COPY stopped after at least %d of %d records, which remain in the stream", appended, t.rows))
	}
	return err
}
