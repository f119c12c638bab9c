package ingest

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/millrace/millrace/cluster/rowguard"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/replica"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
)

// Appends to tables that arrive by gRPC or HTTP are authorized by their effect; see package rowguard. Appends of insert-only roles block the caller
// until they are acknowledged, because a batch that must be sent again would otherwise be overtaken by the next one.

// RowGuard returns the guard for the appends of insert-only roles.
func (ap *Appender) RowGuard() rowguard.Guard {
	return rowguard.Guard{FindKey: ap.Keys.FindKey, Timeout: ap.StatementTimeout}
}

// tableWriter returns the client of ctx, and its rowguard.Writer if its records, which are placed by width, need inspection.
func (ap *Appender) tableWriter(ctx context.Context, def *streamv1.Stream, width int) (access.Identity, *rowguard.Writer, error) {
	if len(def.PrimaryKey) == 0 {
		return access.Identity{}, nil, nil
	}
	who, err := ap.Auth.Who(ctx)
	if err != nil {
		return who, nil, err
	}
	who = access.Client(ctx, who)
	c := ap.Applied.Snapshot()
	if def.Avro != nil { // the caller has just pinned the records' schemas
		def = c.LogOf(def)
	}
	return who, rowguard.For(c.Policy, who, def, width), nil
}

// appendInspected appends a client's batch to a table. job.done is called once.
func (ap *Appender) appendInspected(ctx context.Context, who access.Identity, w *rowguard.Writer, job appendJob) {
	b, err := w.InspectBatch(job.batch)
	switch {
	case err != nil:
	case !w.InsertOnly():
		if job.since == 0 || len(job.keys) > 0 { // a condition without keys covers the whole partition
			job.keys = append(job.keys, b.Keys...)
		}
		ap.router.append(ctx, job)
		return
	default:
		var appended *millracev1.Appended
		if appended, err = ap.insertBatch(ctx, b, job); err == nil {
			job.done(appended, nil)
			return
		}
	}
	ap.refusedRows(who, job.stream.Name, err)
	job.done(nil, err)
}

// insertBatch appends the batch of an insert-only client.
func (ap *Appender) insertBatch(ctx context.Context, b *rowguard.Batch, job appendJob) (appended *millracev1.Appended, err error) {
	var conflict error // with the client's own condition, which another attempt cannot resolve
	err = ap.RowGuard().Append(ctx, []*rowguard.Batch{b}, job.batch.ProducerId != 0, func([]*rowguard.Batch) {
		attempt := job
		attempt.since, attempt.keys = b.Since, append(slices.Clip(job.keys), b.Keys...)
		if job.since != 0 {
			if attempt.since = min(job.since, b.Since); len(job.keys) == 0 {
				attempt.keys = nil
			}
		}
		if appended, b.Err = ap.appendAndWait(ctx, attempt); attempt.since == job.since {
			conflict, b.Err = b.Err, nil
		}
	})
	if err == nil {
		err = conflict
	}
	return appended, err
}

// insertRecords appends the records of an insert-only client, as one batch for each partition. It returns those that must be placed again, because
// the table no longer has the width.
func (ap *Appender) insertRecords(ctx context.Context, w *rowguard.Writer, def *streamv1.Stream, records formats.BatchBuilder, width int, seen ids.Tick) (
	appended []*millracev1.Appended, again formats.BatchBuilder, err error,
) {
	parts, err := ap.batcher.place(def, records, width)
	if err != nil {
		return nil, again, err
	}
	jobs, batches, err := inspectParts(w, def, parts, width)
	if err != nil {
		return nil, again, err
	}
	results := make([]*millracev1.Appended, len(jobs))
	err = ap.RowGuard().Append(ctx, batches, false, func(pending []*rowguard.Batch) {
		var all sync.WaitGroup
		for _, b := range pending {
			i := slices.Index(batches, b)
			job := jobs[i]
			job.seenTick, job.since, job.keys = seen, b.Since, b.Keys
			all.Go(func() { results[i], b.Err = ap.appendAndWait(ctx, job) })
		}
		all.Wait()
	})
	for i, b := range batches {
		switch {
		case results[i] != nil:
			appended = append(appended, results[i])
		case staleWidth(b.Err) || fault.HasReason(b.Err, replica.ReasonChanged):
			again.AddAll(*parts[ids.PartitionID(jobs[i].batch.Partition)])
		case staleWidth(err): // another failure takes precedence
			err = b.Err
		}
	}
	return appended, again, err
}

// inspectParts builds and inspects one batch for each partition that gets records.
func inspectParts(w *rowguard.Writer, def *streamv1.Stream, parts map[ids.PartitionID]*formats.BatchBuilder, width int) (jobs []appendJob, batches []*rowguard.Batch, err error) {
	for _, p := range slices.Sorted(maps.Keys(parts)) {
		builder := parts[p]
		batch := builder.Batch(p)
		batch.Width = uint32(width)
		if w.InsertOnly() && builder.Bytes() > MaxBatchBytes {
			return nil, nil, fault.New(fault.TooLarge, "the request has %d bytes for partition %d of table %q, and the limit is %d; send smaller requests",
				builder.Bytes(), p, def.Name, MaxBatchBytes).WithReason("BATCH_TOO_LARGE")
		}
		b, err := w.InspectBatch(batch)
		if err != nil {
			return nil, nil, err
		}
		jobs, batches = append(jobs, appendJob{stream: def, batch: batch}), append(batches, b)
	}
	return jobs, batches, nil
}

// appendRecords appends a client's records to a stream or table. done is called once.
func (ap *Appender) appendRecords(ctx context.Context, def *streamv1.Stream, records formats.BatchBuilder, seen ids.Tick, done func([]*millracev1.Appended, error)) {
	if len(def.PrimaryKey) > 0 {
		if _, err := ap.Avro.Admit(ap.open, def, records.Values); err != nil {
			done(nil, err)
			return
		}
	}
	var appended []*millracev1.Appended
	for {
		width := ap.width(def)
		who, w, err := ap.tableWriter(ctx, def, width)
		if w.InsertOnly() {
			var more []*millracev1.Appended
			more, records, err = ap.insertRecords(ctx, w, def, records, width, seen)
			appended = append(appended, more...)
		} else if w != nil {
			err = ap.inspectRecords(w, def, records, width)
		}
		if staleWidth(err) {
			if err = ap.awaitWider(ctx, def, width); err == nil {
				continue
			}
		}
		if err == nil && !w.InsertOnly() {
			ap.batcher.add(ctx, def, records, seen, func(more []*millracev1.Appended, err error) { done(append(appended, more...), err) })
			return
		}
		ap.refusedRows(who, def.Name, err)
		done(appended, err)
		return
	}
}

// inspectRecords returns the refusal of records that the writer may not append.
func (ap *Appender) inspectRecords(w *rowguard.Writer, def *streamv1.Stream, records formats.BatchBuilder, width int) error {
	parts, err := ap.batcher.place(def, records, width)
	if err == nil {
		_, _, err = inspectParts(w, def, parts, width)
	}
	return err
}

// appendAndWait appends a batch and returns the result. It follows a partition that moves.
func (ap *Appender) appendAndWait(ctx context.Context, job appendJob) (*millracev1.Appended, error) {
	ctx, cancel := retry.WithinDeadline(ctx, ap.StatementTimeout)
	defer cancel()
	type result struct {
		appended *millracev1.Appended
		err      error
	}
	results := make(chan result, 1)
	job.done = func(a *millracev1.Appended, err error) { results <- result{a, err} }
	return retry.Call(ctx, retry.Promptly, func(int) (*millracev1.Appended, bool, error) {
		ap.router.append(ctx, job)
		select {
		case r := <-results:
			return r.appended, notAppended(r.err), r.err
		case <-ctx.Done():
			return nil, false, fault.Wrap(fault.Unavailable, ctx.Err(), "the outcome of the append to %q is unknown", job.stream.Name).WithReason("OUTCOME_UNKNOWN")
		}
	})
}

func (ap *Appender) refusedRows(who access.Identity, table string, err error) {
	if fault.KindOf(err) == fault.Denied {
		ap.Refusals.Add(err)
		ap.Audit.Refused(who, "APPEND", table, err)
	}
}
