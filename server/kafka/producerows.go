package kafka

import (
	"context"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/rowguard"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/record/formats"
)

// inspectRows authorizes the effect of a batch on a table; see package rowguard. It returns a batch only if that must be appended by insertRows.
func (p *produced) inspectRows(part *producedPart, batch *partition.RecordBatch) (*rowguard.Batch, error) {
	t := part.topic
	def := t.def.Stream
	if now := p.s.view.topics().byID[t.id]; def.Avro != nil && now != nil { // checkBatch has just pinned the batch's schemas
		def = now.def.Stream
	}
	w := rowguard.For(p.s.view.Policy(), p.who.is.Identity, def, int(batch.Width))
	if w == nil {
		return nil, nil
	}
	rows, err := w.Inspect(batch.Body, formats.Meta{Partition: ids.PartitionID(part.index), Schema: def.Schema, Kafka: true})
	if err != nil {
		return nil, p.refusedRows(t, err)
	}
	if batch.Keys = rows.Keys; !w.InsertOnly() {
		return nil, nil
	}
	return rows, nil
}

// isStream reports whether a topic is the log of a stream, and not that of a table or view.
func (t *topic) isStream() bool { return t.view == 0 && len(t.def.GetStream().GetPrimaryKey()) == 0 }

// checkPolicies tests the records of a client under row-level security against the INSERT policies of a stream.
func (p *produced) checkPolicies(ctx context.Context, part *producedPart, batch partition.RecordBatch) error {
	t := part.topic
	if !p.s.view.Policy().RowSecurity(p.who.is.Identity, t.name) {
		return nil
	}
	err := p.s.appender.CheckPolicies(ctx, 0, t.def.Stream, batch.Body, formats.Meta{Partition: ids.PartitionID(part.index), Schema: t.def.Stream.Schema, Kafka: true})
	if fault.Retryable(err) { // the client may send the batch again, so its later batches must not overtake it
		p.s.logs.Missed(batch)
	}
	return err
}

// insertRows appends the batch of a client that lacks UPDATE, and waits for the result: a batch that must be sent again must not be overtaken.
func (p *produced) insertRows(ctx context.Context, t *topic, rows *rowguard.Batch, batch partition.RecordBatch, idempotent bool) (res replica.AppendResult, err error) {
	err = p.s.appender.RowGuard().Append(ctx, []*rowguard.Batch{rows}, idempotent, func([]*rowguard.Batch) {
		done := make(chan struct{})
		batch.UnchangedSince = rows.Since
		p.s.logs.AppendRecords(batch, func(r replica.AppendResult, err error) {
			res, rows.Err = r, err
			close(done)
		})
		<-done
	})
	if fault.Retryable(err) {
		p.s.logs.Missed(batch)
	}
	return res, p.refusedRows(t, err)
}

// widenedError returns the error for a batch whose keys were placed by width. A Kafka client never places a record again, so a batch for a narrower table
// must fail. The connection's first such error is retriable all the same, because only that makes the client refresh its metadata.
func (p *produced) widenedError(t *topic, width int, err error) error {
	if !fault.HasReason(err, catalog.ReasonStaleWidth) || width == t.partitions {
		return err
	}
	if widening := t.def.Widening.GetAttempt(); p.who.widening.Swap(widening) < widening {
		return err
	}
	return refused("table %q has been widened from %d to %d partitions, and the batch has keys that have moved; produce its records again", t.name, width, t.partitions)
}

func (p *produced) refusedRows(t *topic, err error) error {
	if fault.KindOf(err) == fault.Denied {
		p.who.audit.Refused(p.who.is.Identity, "Produce", t.name, err)
	}
	return err
}
