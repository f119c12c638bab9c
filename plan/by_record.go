package plan

import (
	"slices"

	"github.com/millrace/millrace/record"
)

// ByRecord returns the operators of a plan that makes at most one row of each of a stream's records, by itself, and keeps nothing: a scan, then filters
// and projections. Their rows have the record's partition and offset behind their other columns, ColPartition and ColOffset. False: the plan does more.
func (p *Plan) ByRecord() ([]Op, bool) {
	if len(p.Stages) != 1 || len(p.Stages[0].Ops) == 0 {
		return nil, false
	}
	ops := slices.Clone(p.Stages[0].Ops)
	place := record.Schema{{Name: ColPartition, Type: record.BigInt}, {Name: ColOffset, Type: record.BigInt}}
	for i := range ops {
		op := &ops[i]
		switch {
		case i == 0 && op.Kind == OpScan && op.Scan.Kind == ScanStream && !op.Scan.Table:
			scan := *op.Scan
			scan.Columns = append(slices.Clip(scan.Columns), ColPartition, ColOffset)
			op.Scan = &scan
		case i > 0 && op.Kind == OpFilter && slices.Equal(op.Inputs, []int{i - 1}):
		case i > 0 && op.Kind == OpProject && slices.Equal(op.Inputs, []int{i - 1}):
			project := *op.Project
			before := len(ops[i-1].Schema) - len(place)
			for k, f := range place {
				project.Exprs = append(slices.Clip(project.Exprs), Expr{Kind: ExprCol, Type: f.Type, Col: before + k})
			}
			op.Project = &project
		default:
			return nil, false
		}
		op.Schema = append(slices.Clip(op.Schema), place...)
	}
	return ops, true
}
