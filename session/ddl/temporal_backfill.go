package ddl

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
)

// warnOfTemporalBackfill warns if a new view joins existing records by their arrival time. The rows that were current when those records arrived
// are no longer known, so the view joins them with today's rows, and differs from a view that has existed all along.
func (ex *Executor) warnOfTemporalBackfill(ctx context.Context, view string, p *plan.Plan, out result.Output) error {
	arriving := temporalJoinInputs(p, func(j *plan.TemporalJoin) bool { return j.LeftTime < 0 })
	if len(arriving) == 0 {
		return nil
	}
	for name, o := range ex.catalog.Snapshot().ByName {
		if !arriving[o.ID] {
			continue
		}
		// The view exists by now, so an input that cannot be read causes the warning instead of an error.
		found := false
		err := ex.alter.node.QueryAsNode(ctx, ex.alter.reader.Seen, "SELECT 1 FROM "+resolve.Quote(name)+" LIMIT 1", result.Rows(func(d *record.Delta) { found = found || d.N > 0 }))
		if found || err != nil {
			return out.Notice("01000", fmt.Sprintf("materialized view %q joins the existing rows of %q with the rows that are current now, not with those that were "+
				"current on arrival; for a result that can be recomputed, join by event time or use ASOF JOIN", view, name))
		}
	}
	return nil
}

// temporalJoinInputs returns the IDs of the relations that feed the left side of some temporal joins.
func temporalJoinInputs(p *plan.Plan, selects func(*plan.TemporalJoin) bool) map[uint64]bool {
	type position struct{ stage, op int }
	objects, seen := map[uint64]bool{}, map[position]bool{}
	var visit func(at position)
	visit = func(at position) {
		if seen[at] {
			return
		}
		seen[at] = true
		op := &p.Stages[at.stage].Ops[at.op]
		switch {
		case op.Scan != nil:
			objects[op.Scan.Object] = true
		case op.Input != nil:
			visit(position{op.Input.Stage, len(p.Stages[op.Input.Stage].Ops) - 1})
		case op.TemporalJoin != nil: // its right side only adds columns
			visit(position{at.stage, op.Inputs[0]})
		default:
			for _, in := range op.Inputs {
				visit(position{at.stage, in})
			}
		}
	}
	for i, stage := range p.Stages {
		for j, op := range stage.Ops {
			if op.TemporalJoin != nil && selects(op.TemporalJoin) {
				visit(position{i, j})
			}
		}
	}
	return objects
}
