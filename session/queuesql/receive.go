package queuesql

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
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
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// deliveryColumns follow the columns of a job.
var deliveryColumns = record.Schema{result.BigInt(sql.JobAttempt), result.Text(colReceipt)}

// receivedColumns describes the result of RECEIVE.
type receivedColumns struct {
	declared record.Schema
	decoded  record.Schema // the declared ones, the others of RETURNING, and deliveryColumns
	output   record.Schema
	places   []int // of the output among the decoded columns
}

func receivedColumnsOf(st *syntax.Receive, stream *internalv1.StreamDef) (c receivedColumns, err error) {
	const maxColumns = 1664 // as in a select list of PostgreSQL
	c.declared = catalogcache.SchemaOf(queues.Columns(stream))
	listed, hidden := sql.JobColumns(c.declared)
	optional := slices.DeleteFunc(slices.Concat(listed, hidden), func(f record.Field) bool {
		return f.Name == sql.JobState || f.Name == sql.JobDueAt || f.Name == sql.JobAttempt
	})
	asked := slices.DeleteFunc(slices.Concat(optional, record.Schema{{Name: sql.JobValue, Type: record.Bytea}}), func(f record.Field) bool {
		return !slices.ContainsFunc(st.Returning, func(r syntax.ReturnedColumn) bool { return r.Name == f.Name })
	})
	c.decoded = slices.Concat(c.declared, asked, deliveryColumns)
	returning := st.Returning
	if returning == nil {
		returning = []syntax.ReturnedColumn{{}}
	}
	for _, r := range returning {
		if len(c.output) > maxColumns {
			return c, st.Src.Fail(r.Pos(), "54011", "", "RETURNING can have at most %d columns", maxColumns)
		}
		at := c.decoded.Index(r.Name)
		if r.Name != "" && at < 0 {
			return c, st.Src.Fail(r.Pos(), "42703", "RECEIVE also has "+strings.Join(catalogcache.ColumnNames(slices.Concat(deliveryColumns, optional)), ", "),
				"the jobs of queue %q have no column %q", st.Queue, r.Name)
		}
		for i, f := range c.decoded {
			if r.Name == "" && (i < len(c.declared) || i >= len(c.declared)+len(asked)) || r.Name != "" && i == at {
				f.Name = cmp.Or(r.Alias, f.Name)
				c.output, c.places = append(c.output, f), append(c.places, i)
			}
		}
	}
	return c, nil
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
	columns, err := receivedColumnsOf(st, c.Streams[ids.StreamID(q.Stream)])
	if err != nil {
		return "", err
	}
	rows, err := ex.awaitRows(ctx, q.Id, columns, count, time.Now().Add(time.Duration(wait)*time.Microsecond), out)
	if err == nil && rows.N > 0 {
		err = new(txn.IncompleteWarning).CheckRelation(ex.Catalog.Snapshot(), q.Id, out)
	}
	if err == nil {
		err = out.Schema(columns.output)
	}
	if err != nil {
		return "", err
	}
	return "RECEIVE " + strconv.Itoa(rows.N), out.Rows(reading.Scaled(columns.output, rows))
}

// awaitRows leases jobs as soon as there are any, or returns no rows at the deadline.
func (ex *Executor) awaitRows(ctx context.Context, queue uint64, columns receivedColumns, count int, deadline time.Time, out result.Output) (*record.Delta, error) {
	for {
		c := ex.Catalog.Snapshot()
		q := catalog.QueueByID(c.State, queue)
		switch {
		case q == nil:
			return nil, errDropped()
		case ctx.Err() != nil:
			return nil, fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "stopped waiting for a job")
		case ex.Serving.Err() != nil:
			return nil, reading.Stopping()
		}
		ex.Auth.NoteRead(q.Name)
		filtered, err := ex.Auth.MayReceive(c, q) // the role may lose its privileges while it waits
		if err != nil {
			return nil, err
		}
		if err := ex.awaitChanges(ctx, c, c.Streams[ids.StreamID(q.Stream)]); err != nil {
			return nil, err
		}
		var jobs []queues.Job
		var lost, full bool
		began := time.Now()
		if filtered {
			jobs, lost, full, err = ex.receiveVisible(ctx, q, columns.declared, count)
		} else {
			jobs, err = ex.Queues.Receive(ctx, queue, count)
		}
		if err != nil {
			return nil, err
		}
		for i := range jobs { // the worker must see the rows that were committed with its jobs
			ex.Reader.Advance(jobs[i].Tick)
		}
		if len(jobs) > 0 {
			rows, err := ex.rowsOf(ctx, q, columns, jobs)
			// Policies do not cover the fields that have no column, and the records of a change stream are internal.
			if at := columns.output.Index(sql.JobValue); err == nil && at >= 0 && (filtered || c.Streams[ids.StreamID(q.Stream)].ForQueue) {
				rows.Cols[at] = record.NewColumn(record.Bytea, rows.N)
				for range rows.N {
					rows.Cols[at].AppendNull()
				}
			}
			if err != nil || rows.N > 0 {
				return rows, err
			}
			continue
		}
		if lost {
			continue
		}
		if !time.Now().Before(deadline) {
			if full {
				err = out.Notice("01000", fmt.Sprintf("queue %q may have jobs for this role behind too many that its policies hide; other workers must finish those first", q.Name))
			}
			return record.NewDelta(columns.output, 0), err
		}
		waiting, cancel := context.WithDeadline(ctx, deadline)
		if filtered { // it must not take the notification of another worker for a job that it cannot see
			_ = retry.Pause(waiting, min(max(policyPoll, 4*time.Since(began)), maxPolicyPoll)) // the loop checks ctx
		} else {
			ex.Queues.AwaitJobs(waiting, queue)
		}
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
	var l *reading.Snapshot
	if err := ex.Tx.Outside(func() (err error) { l, err = ex.Reader.SnapshotOf(ctx, []reading.Input{in}); return err }); err != nil {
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
func (ex *Executor) rowsOf(ctx context.Context, q *internalv1.QueueDef, columns receivedColumns, jobs []queues.Job) (*record.Delta, error) {
	rows, reasons, err := ex.decode(ctx, q, columns.decoded, len(deliveryColumns), jobs, 0)
	if err != nil {
		receipts := make([]queues.Receipt, len(jobs))
		for i := range jobs {
			receipts[i] = jobs[i].Receipt
		}
		_, _ = ex.Queues.Report(ctx, receipts, ledger.Outcome{Action: ledger.Release}) // otherwise their locks expire
		return nil, err
	}
	var valid []int32
	invalid := map[string][]queues.Receipt{}
	for i := range jobs {
		if reason := reasons[i]; reason != "" {
			invalid[reason] = append(invalid[reason], jobs[i].Receipt)
		} else {
			valid = append(valid, int32(i))
		}
	}
	if len(invalid) > 0 {
		rows = rows.Gathered(valid)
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
	return rows.Only(columns.places), nil
}
