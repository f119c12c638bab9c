package queuesql

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

// A worker under row-level security lists the available jobs, evaluates its policies, and leases only those that they admit. Leasing first and
// returning the hidden jobs would withhold them from other workers meanwhile, and would use up an attempt whenever a node fails in between.

const (
	// spareJobs is the number of jobs that a worker selects beyond those that it wants, because other workers may lease some first.
	spareJobs = 32
	// A waiting worker polls, because hidden jobs stay available. It pauses for four times as long as its search took, within these bounds.
	policyPoll, maxPolicyPoll = 100 * time.Millisecond, 5 * time.Second
)

// receiveVisible is Receive under policies. lost reports that other workers were faster, and full is as in ListAvailable.
func (ex *Executor) receiveVisible(ctx context.Context, q *internalv1.QueueDef, declared record.Schema, count int) (jobs []queues.Job, lost, full bool, err error) {
	var selected []queues.Selected
	full, unavailable := ex.Queues.ListAvailable(ctx, q.Id, func(page []queues.Job) bool {
		var visible []int64
		visible, err = ex.visible(ctx, q, declared, page)
		for _, i := range visible[:min(len(visible), count+spareJobs-len(selected))] {
			selected = append(selected, page[i].Selected())
		}
		return err == nil && len(selected) < count
	})
	switch {
	case err != nil:
		return nil, false, false, err
	case len(selected) == 0:
		return nil, false, full, unavailable
	}
	jobs, err = ex.Queues.Lease(ctx, selected, count)
	return jobs, len(jobs) == 0, false, err
}

// visible returns the ascending indexes of the jobs that the role's policies admit.
func (ex *Executor) visible(ctx context.Context, q *internalv1.QueueDef, declared record.Schema, jobs []queues.Job) (indexes []int64, err error) {
	rows, _, err := ex.decode(ctx, q, declared, 0, jobs, 0)
	if err != nil {
		return nil, err
	}
	numbers := record.NewColumn(record.BigInt, len(jobs))
	for i := range jobs {
		numbers.AppendInt(int64(i))
	}
	rows.Cols = append(rows.Cols, numbers)
	given := &syntax.Given{Columns: append(slices.Clip(declared), record.Field{Name: sql.JobOffset, Type: record.BigInt}), Rows: rows}
	query := &syntax.Select{
		Base: syntax.Base{Src: &syntax.Source{}}, Items: []syntax.SelectItem{{Expr: &syntax.ColumnRef{Name: sql.JobOffset}}},
		From: []*syntax.FromItem{{Kind: syntax.FromQueue, Name: q.Name, Alias: q.Name, Sub: &syntax.Select{Given: given}}},
	}
	err = ex.query(ctx, q, query, func(d *record.Delta) error {
		indexes = append(indexes, d.Cols[0].Ints[:d.N]...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.Sort(indexes)
	return indexes, nil
}

// query runs a query that names a queue or its dead-letter stream, unless those names have been given to other relations.
func (ex *Executor) query(ctx context.Context, q *internalv1.QueueDef, query *syntax.Select, emit func(*record.Delta) error) error {
	p, l, err := ex.Reader.PlanRead(ctx, func(c sql.Catalog) (*plan.Plan, error) {
		from := query.From[0]
		if from.Kind == syntax.FromQueue {
			if found, err := sql.FindQueue(c, from.Name); err == nil && found.ID != q.Id {
				return nil, errDropped()
			}
		} else if o, ok := c.Lookup(from.Name); !ok || o.ID != q.DeadLetters {
			return nil, errDropped()
		}
		return compile.PlanSelect(query, c)
	})
	if err != nil {
		return err
	}
	return ex.Reader.Run(ctx, p, l, emit)
}
