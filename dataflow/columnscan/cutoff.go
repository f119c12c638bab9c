package columnscan

import (
	"slices"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// analyzeSort adds a condition if the stage ends with ORDER BY and LIMIT, and the first key is a scanned number or time. The other columns
// are then decoded only for rows that can be among the first.
func (s *Scanner) analyzeSort() {
	ops := s.Stage.Ops
	sort := ops[len(ops)-1].Sort
	if s.Cutoff == nil || sort == nil || sort.Limit < 0 || len(sort.Keys) == 0 {
		return
	}
	key := sort.Keys[0]
	column := key.Col
	for _, op := range slices.Backward(ops[1 : len(ops)-1]) {
		if op.Kind == plan.OpProject && op.Project.Exprs[column].Kind == plan.ExprCol {
			column = op.Project.Exprs[column].Col
		} else if op.Kind != plan.OpFilter {
			return
		}
	}
	layout := s.schema[column].Type.Layout()
	if column == s.watermark || layout != record.LayoutInts && layout != record.LayoutFloats {
		return
	}
	s.conditions = append(s.conditions, &condition{column: column, useful: 1, direct: func(values *record.Column, passed []bool) {
		switch row := s.Cutoff(); {
		case row == nil || row.Cols[key.Col].Null(0):
			buffer.Fill(passed, true)
		case layout == record.LayoutInts:
			notBehind(values.Ints, row.Cols[key.Col].Ints[0], key.Desc, passed)
		default:
			notBehind(values.Floats, row.Cols[key.Col].Floats[0], key.Desc, passed)
		}
		for i := 0; i < len(passed) && values.Validity != nil; i++ {
			passed[i] = passed[i] || values.Null(i)
		}
	}})
}

// notBehind sets passed for the values that do not sort behind a bound. NaN passes, and as a bound passes all values.
func notBehind[T int64 | float64](values []T, bound T, descending bool, passed []bool) {
	if descending {
		for i, v := range values[:len(passed)] {
			behind := v < bound
			passed[i] = !behind
		}
		return
	}
	for i, v := range values[:len(passed)] {
		behind := v > bound
		passed[i] = !behind
	}
}
