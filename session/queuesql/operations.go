package queuesql

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

var operations = map[syntax.JobVerb]ledger.Operation{syntax.CancelJobs: ledger.Cancel, syntax.RescheduleJobs: ledger.Reschedule, syntax.RedriveJobs: ledger.Redrive}

// firstRedrive is a RedriveTick before all dead letters. It gives a queue the shards for redriven jobs.
const firstRedrive = 1

// selection returns the query for the jobs that a statement changes. The catalog must have its queue.
func selection(c *catalogcache.Snapshot, st *syntax.ChangeJobs) *syntax.Select {
	q := c.Queue(st.Queue)
	at, query := syntax.At(st.QueueAt), *st.Rows
	_, bare := c.Split(q.Name)
	from, columns := &syntax.FromItem{At: at, NameAt: st.QueueAt, Kind: syntax.FromQueue, Name: q.Name, Alias: bare, Log: true}, []string{sql.JobShard, sql.JobOffset, sql.JobAttempts, sql.JobRevision}
	if st.Verb == syntax.RedriveJobs {
		from, columns = &syntax.FromItem{At: at, NameAt: st.QueueAt, Kind: syntax.FromRelation, Name: c.NameOf(q.DeadLetters), Schema: true}, []string{plan.ColPartition, plan.ColOffset}
		_, from.Alias = c.Split(from.Name)
	}
	query.Base, query.From, query.Items = st.Base, []*syntax.FromItem{from}, nil
	for _, name := range columns {
		query.Items = append(query.Items, syntax.SelectItem{Expr: &syntax.ColumnRef{At: at, Name: name}})
	}
	for _, item := range st.Rows.Items {
		query.Items = append(query.Items, syntax.SelectItem{Expr: &syntax.CastTo{At: syntax.At(item.Expr.Pos()), Arg: item.Expr, Type: record.TimestampTZ, Name: "timestamptz"}})
	}
	return &query
}

// Change runs CANCEL, RESCHEDULE and REDRIVE with WHERE.
func (ex *Executor) Change(ctx context.Context, st *syntax.ChangeJobs, out result.Output) (string, error) {
	verb := string(st.Verb)
	if err := ex.Tx.Writable(verb); err != nil {
		return "", err
	}
	q, c, err := ex.find(ctx, st.Queue)
	if err == nil {
		err = ex.Auth.MayChangeJobs(c, q, st.Verb) // the queue may have been created since the authorization
	}
	if err == nil && st.Verb == syntax.RedriveJobs {
		err = ex.beginRedrive(ctx, q, out)
	}
	if err != nil {
		return "", err
	}
	op := &operation{ex: ex, verb: st.Verb, queue: q}
	err = ex.query(ctx, q, selection(c, st), func(d *record.Delta) error { return op.add(ctx, d) })
	if err == nil {
		err = op.flush(ctx)
	}
	var warnings []string
	if op.unattempted > 0 {
		warnings = append(warnings, fmt.Sprintf("%d jobs were skipped, because an ordered queue can reschedule only jobs that have had an attempt; cancel them and insert them again", op.unattempted))
	}
	switch {
	case err != nil && op.changed > 0:
		return "", fmt.Errorf("%s has changed %d jobs, and then failed: %w", verb, op.changed, err)
	case err != nil:
		return "", err
	case op.changed > 0 && ex.Tx.IsOpen():
		warnings = append(warnings, verb+" has taken effect, and ROLLBACK will not undo it")
	}
	return verb + " " + strconv.Itoa(op.changed), result.Warn(out, warnings)
}

// beginRedrive records a selective REDRIVE in the catalog and the audit log, and lets the session see all dead letters.
func (ex *Executor) beginRedrive(ctx context.Context, q *internalv1.QueueDef, out result.Output) error {
	const tag = "ALTER QUEUE"
	err := ex.Tx.BeginDDL(tag)
	if err == nil {
		err = ex.Tx.CommitBeforeDDL(ctx)
	}
	if err == nil {
		_, err = ex.Tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_AlterQueue{AlterQueue: &internalv1.AlterQueue{Name: q.Name, RedriveTick: firstRedrive}}})
	}
	if err == nil {
		err = ex.Reader.CatchUp(ctx)
	}
	if err != nil {
		return err
	}
	return result.Warn(out, expiredChangesWarning(ex.Catalog.Snapshot(), q, uint64(ex.Reader.Seen)))
}

// operation applies a statement to the rows of its selection, in batches.
type operation struct {
	ex    *Executor
	verb  syntax.JobVerb
	queue *internalv1.QueueDef

	batch                []queues.Selected
	changed, unattempted int
}

func (o *operation) add(ctx context.Context, d *record.Delta) error {
	for i := range d.N {
		j := queues.Selected{Selection: ledger.Selection{Offset: ids.Offset(d.Cols[1].Ints[i])}}
		if o.verb == syntax.RedriveJobs {
			j.Shard = queues.ShardID{Queue: o.queue.Id, Partition: uint32(d.Cols[0].Ints[i]), Redriven: true}
		} else {
			j.Shard, j.Attempts, j.Revision = queues.ShardOf(o.queue.Id, uint64(d.Cols[0].Ints[i])), uint32(d.Cols[2].Ints[i]), uint64(d.Cols[3].Ints[i])
		}
		if o.verb == syntax.RescheduleJobs {
			if d.Cols[4].Null(i) {
				return fault.SQL(fault.Invalid, "22004", "the time of RESCHEDULE must not be NULL")
			}
			if j.Due = min(max(d.Cols[4].Ints[i], 0), ledger.Never-1); o.queue.Options.GetOrdered() && j.Attempts == 0 {
				o.unattempted++
				continue
			}
		}
		if o.batch = append(o.batch, j); len(o.batch) == queues.MaxSelected {
			if err := o.flush(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

func (o *operation) flush(ctx context.Context) error {
	changed, full, err := o.ex.Queues.Operate(ctx, operations[o.verb], o.batch)
	if o.changed, o.batch = o.changed+changed, slices.Delete(o.batch, 0, len(o.batch)); !full {
		return err
	}
	remedy := "repeat the statement when workers have finished some jobs"
	if o.verb == syntax.RedriveJobs {
		remedy += ", or use REDRIVE without WHERE"
	}
	return fault.SQL(fault.TooLarge, "54000", "a partition of queue %q cannot track more jobs that were changed out of turn; %s", o.queue.Name, remedy)
}
