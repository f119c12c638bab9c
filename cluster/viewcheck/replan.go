package viewcheck

import (
	"bytes"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
)

// HasCurrentPlan reports whether a view's text would get its stored plan again. Otherwise the text may no longer mean what the view computes.
func HasCurrentPlan(c *catalogcache.Snapshot, view *sql.Object) bool {
	p, _, err := compile.Replan(view, c)
	if err != nil {
		return false
	}
	stored, current := meaningOf(c, view.Plan), meaningOf(c, p)
	return stored != nil && bytes.Equal(stored, current)
}

// meaningOf encodes a plan without the parts that cannot affect its rows. It returns nil for an invalid plan.
func meaningOf(c *catalogcache.Snapshot, of *plan.Plan) []byte {
	encoded, err := plan.Marshal(&plan.Plan{Version: plan.Version, Stages: of.Stages, Revision: of.Revision})
	if err != nil {
		return nil
	}
	p, err := plan.Unmarshal(encoded)
	if err != nil {
		return nil
	}
	for _, s := range p.Stages {
		for i := range s.Ops {
			op := &s.Ops[i]
			op.Auxiliary, op.Probe, op.ProbeIndex = false, nil, nil
			for k := range op.Schema {
				op.Schema[k].Name = ""
			}
			if op.Scan != nil {
				op.Scan = &plan.Scan{Kind: op.Scan.Kind, Object: c.Newest(op.Scan.Object), Columns: op.Scan.Columns}
			}
			for k := 0; op.Aggregate != nil && k < len(op.Aggregate.Aggs); k++ {
				op.Aggregate.Aggs[k].Runs, op.Aggregate.Aggs[k].Cohort = false, 0
			}
		}
	}
	encoded, _ = plan.Marshal(p) // it has just been decoded
	return encoded
}
