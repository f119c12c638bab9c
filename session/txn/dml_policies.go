package txn

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/dml"
)

// policyCheckRows bounds the rows of one query of a dml.PolicyCheck, whose plan contains them.
const policyCheckRows = 1024

// checkPolicies returns the error for the first row that violates a check, which may be nil. If only is not nil, it says which rows count.
func (wr *Writer) checkPolicies(ctx context.Context, check *dml.PolicyCheck, snap *reading.Snapshot, rows *record.Delta, only []bool) error {
	if check == nil || rows == nil {
		return nil
	}
	var counted []int32
	for i := range rows.N {
		if only == nil || only[i] {
			counted = append(counted, int32(i))
		}
	}
	for some := range slices.Chunk(counted, policyCheckRows) {
		p, err := check.Plan(rows.Gathered(some))
		if err != nil {
			return err
		}
		violations := make([]error, len(some))
		err = wr.engine.gateway.Query(ctx, p, snap, func(d *record.Delta) error {
			for i := range d.N {
				row, violation := check.Judge(d, i)
				violations[row] = violation
			}
			return nil
		})
		if err := cmp.Or(err, cmp.Or(violations...)); err != nil {
			return err
		}
	}
	return nil
}

// withPolicyReads returns a plan with the inputs of p, and those of the policies that a change checks.
func withPolicyReads(p *plan.Plan, ch *dml.Change) *plan.Plan {
	if ch.PolicyReads == nil {
		return p
	}
	all := *p
	all.Stages = slices.Concat(p.Stages, ch.PolicyReads.Stages)
	return &all
}
