package queuesql

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql/syntax"
)

// deliveryColumns follow the columns of a job.
var deliveryColumns = record.Schema{result.BigInt("_attempt"), result.Text("_receipt")}

func receivedColumns(stream *internalv1.StreamDef) record.Schema {
	return append(catalogcache.SchemaOf(queues.Columns(stream)), deliveryColumns...)
}

// Receive runs RECEIVE.
func (ex *Executor) Receive(ctx context.Context, st *syntax.Receive, out result.Output) (tag string, err error) {
	count, wait := 1, int64(0)
	if err = ex.Tx.Writable("RECEIVE"); err == nil && st.Count != nil {
		count, err = countOf(&st.Base, st.Count, "the number of jobs", queues.MaxReceive)
	}
	if err == nil && st.Wait != nil {
		wait, err = durationOf(&st.Base, st.Wait)
	}
	if err != nil {
		return "", err
	}
	q, c, err := ex.find(ctx, st.Queue)
	if err != nil {
		return "", err
	}
	columns := receivedColumns(c.Streams[ids.StreamID(q.Stream)])
	rows, err := ex.awaitRows(ctx, q.Id, columns, count, time.Now().Add(time.Duration(wait)*time.Microsecond))
	if err == nil && rows.N > 0 {
		err = new(txn.IncompleteWarning).CheckRelation(ex.Catalog.Snapshot(), q.Id, out)
	}
	if err == nil {
		err = out.Schema(columns)
	}
	if err != nil {
		return "", err
	}
	return "RECEIVE " + strconv.Itoa(rows.N), out.Rows(reading.Scaled(columns, rows))
}

// awaitRows leases jobs as soon as there are any, or returns no rows at the deadline.
func (ex *Executor) awaitRows(ctx context.Context, queue uint64, columns record.Schema, count int, deadline time.Time) (*record.Delta, error) {
	for {
		c := ex.Catalog.Snapshot()
		q := catalog.QueueByID(c.State, queue)
		switch {
		case q == nil:
			return nil, fault.SQL(fault.NotFound, "42P01", "the queue has been dropped")
		case ctx.Err() != nil:
			return nil, fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "stopped waiting for a job")
		case ex.Serving.Err() != nil:
			return nil, reading.Stopping()
		}
		ex.Auth.NoteRead(q.Name)
		if err := ex.Auth.MayReceive(q.Name); err != nil { // the role may lose its privileges while it waits
			return nil, err
		}
		if err := ex.awaitChanges(ctx, c, c.Streams[ids.StreamID(q.Stream)]); err != nil {
			return nil, err
		}
		jobs, err := ex.Queues.Receive(ctx, queue, count)
		if err != nil {
			return nil, err
		}
		for i := range jobs { // the worker must see the rows that were committed with its jobs
			ex.Reader.Advance(jobs[i].Tick)
		}
		if len(jobs) > 0 {
			if rows, err := ex.rowsOf(ctx, q, columns, jobs); err != nil || rows.N > 0 {
				return rows, err
			}
			continue
		}
		if !time.Now().Before(deadline) {
			return record.NewDelta(columns, 0), nil
		}
		waiting, cancel := context.WithDeadline(ctx, deadline)
		ex.Queues.AwaitJobs(waiting, queue)
		cancel()
	}
}

// awaitChanges waits until the change stream of a queue on a view is as current as a query of the view would be. A worker could otherwise get the
// job of a row that it has already seen leave.
func (ex *Executor) awaitChanges(ctx context.Context, c *catalogcache.Snapshot, stream *internalv1.StreamDef) error {
	if !stream.ForQueue {
		return nil
	}
	ctx, cancel := retry.WithinDeadline(ctx, ex.Tx.Timeout())
	defer cancel()
	in := reading.Input{Object: stream.ChangelogOf, View: true, Name: c.NameOf(stream.ChangelogOf)}
	var l *reading.Layout
	if err := ex.Tx.Outside(func() (err error) { l, err = ex.Reader.LayoutOf(ctx, []reading.Input{in}); return err }); err != nil {
		return err
	}
	return retry.Do(ctx, retry.Promptly, func(int) (bool, error) {
		recorded, err := ex.Changelogs.ChangelogTick(ctx, stream)
		if err == nil && recorded < l.Tick && !ex.Reader.Unchanged(ctx, l, in, recorded) {
			err = fault.New(fault.Unavailable, "the queue has not received the latest changes of %q; see %q in SHOW SOURCES", in.Name, stream.Stream.Name)
		}
		return fault.Retryable(err), err
	})
}

// rowsOf decodes jobs, and rejects those whose records are invalid. After an error, it returns all of them to the queue.
func (ex *Executor) rowsOf(ctx context.Context, q *internalv1.QueueDef, columns record.Schema, jobs []queues.Job) (*record.Delta, error) {
	rows, invalid, err := ex.decode(ctx, q, columns[:len(columns)-len(deliveryColumns)], jobs)
	if err != nil {
		receipts := make([]queues.Receipt, len(jobs))
		for i := range jobs {
			receipts[i] = jobs[i].Receipt
		}
		_, _ = ex.Queues.Report(ctx, receipts, ledger.Outcome{Action: ledger.Release}) // otherwise their locks expire
		return nil, err
	}
	// Each reason costs a round trip, during which the locks of the valid jobs are running.
	var reports sync.WaitGroup
	var mu sync.Mutex
	for reason, receipts := range invalid {
		reports.Go(func() {
			tick, _ := ex.Queues.Report(ctx, receipts, ledger.Outcome{Action: ledger.Reject, Reason: reason}) // otherwise the next delivery rejects them
			mu.Lock()
			defer mu.Unlock()
			ex.Reader.Acknowledge(tick)
		})
	}
	reports.Wait()
	return rows, nil
}

// decode returns the rows of the valid jobs, and the receipts of the others by reason.
func (ex *Executor) decode(ctx context.Context, q *internalv1.QueueDef, columns record.Schema, jobs []queues.Job) (*record.Delta, map[string][]queues.Receipt, error) {
	stream := ex.Catalog.Snapshot().Streams[ids.StreamID(q.Stream)].GetStream()
	if slices.ContainsFunc(jobs, func(j queues.Job) bool { return j.Record.Schema > stream.GetSchema() }) {
		if err := ex.Catalog.Sync(ctx); err != nil {
			return nil, nil, err
		}
		stream = ex.Catalog.Snapshot().Streams[ids.StreamID(q.Stream)].GetStream()
	}
	errAltered := fault.SQL(fault.Conflict, "40001", "the stream of queue %q was altered or dropped during RECEIVE; retry", q.Name)
	if stream == nil {
		return nil, nil, errAltered
	}
	d, err := queues.NewDecoder(stream, catalogcache.ColumnNames(columns))
	if err != nil || !slices.EqualFunc(columns, d.Rows.Cols, func(f record.Field, c record.Column) bool { return f.Type == c.Type }) {
		return nil, nil, errAltered
	}
	d.Avro = ex.Queues.Avro(ctx)
	deliveries, invalid := record.NewDelta(deliveryColumns, len(jobs)), map[string][]queues.Receipt{}
	stamps := catalog.Upgraded(ex.Catalog.State()) // the previous release rejects a receipt with a tick
	for i := range jobs {
		var tick ids.Tick
		if stamps {
			tick = jobs[i].Tick
		}
		switch reason, err := d.Add(&jobs[i].Record); {
		case err != nil:
			return nil, nil, err
		case reason != "":
			invalid[reason] = append(invalid[reason], jobs[i].Receipt)
		default:
			deliveries.Cols[0].AppendInt(int64(jobs[i].Attempt))
			deliveries.Cols[1].AppendString(jobs[i].Receipt.Stamped(tick))
		}
	}
	return &record.Delta{N: d.Rows.N, Cols: append(d.Rows.Cols, deliveries.Cols...)}, invalid, nil
}
