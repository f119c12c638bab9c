package reading

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// takeJobs passes the rows of queue_jobs to the stage. It stops early for a LIMIT without ORDER BY, because a backlog may be very large.
func (g *gathering) takeJobs(ctx context.Context, from *pgcatalog.Catalog) error {
	ops := g.stage.Ops
	cut := slices.IndexFunc(ops, func(op plan.Op) bool { return !op.Linear() })
	limited := cut > 0 && ops[cut].Sort != nil && len(ops[cut].Sort.Keys) == 0 && ops[cut].Sort.Limit >= 0
	for i := 1; i < len(ops); i++ { // no other operator may need the remaining rows
		limited = limited && len(ops[i].Inputs) == 1 && ops[i].Inputs[0] == i-1
	}
	err := from.FeedJobs(ctx, g.stage, func(scan int, d *record.Delta) error {
		err := g.push(d, func(op int) bool { return op == scan })
		if err == nil && limited && int64(g.frag.OpRows(nil)[cut-1])-ops[cut].Sort.Offset >= ops[cut].Sort.Limit {
			return errEnough
		}
		return err
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}
