package columnscan

import (
	"math"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// intRange is the integers from low to high, both included. All comparisons of one column with constants become one range, because each
// bound of a BETWEEN alone may pass most rows.
type intRange struct{ low, high int64 }

// rangeTypes are compared as their integers are.
var rangeTypes = []record.Type{record.BigInt, record.TimestampTZ, record.Timestamp, record.Date, record.Time}

// addRange adds a predicate to its column's range. It returns false unless the predicate compares an integer column with a constant.
func (s *Scanner) addRange(e *plan.Expr) bool {
	if e.Kind != plan.ExprCall || len(e.Args) != 2 || flipped[e.Func] == "" {
		return false
	}
	function, column, bound := e.Func, &e.Args[0], &e.Args[1]
	if column.Kind == plan.ExprConst {
		function, column, bound = flipped[function], bound, column
	}
	if column.Kind != plan.ExprCol || column.Col == s.watermark || !slices.Contains(rangeTypes, column.Type) ||
		bound.Kind != plan.ExprConst || bound.Const.Null || bound.Const.Type != column.Type {
		return false
	}
	v, only := bound.Const.Int, intRange{math.MinInt64, math.MaxInt64}
	switch {
	case function == "eq":
		only = intRange{v, v}
	case function == "le":
		only.high = v
	case function == "ge":
		only.low = v
	case function == "lt" && v > math.MinInt64:
		only.high = v - 1
	case function == "gt" && v < math.MaxInt64:
		only.low = v + 1
	default:
		return false
	}
	for _, c := range s.conditions {
		if c.within != nil && c.column == column.Col {
			*c.within = intRange{max(c.within.low, only.low), min(c.within.high, only.high)}
			return true
		}
	}
	r := &only
	s.conditions = append(s.conditions, &condition{column: column.Col, useful: 0.5, within: r, direct: r.test, selects: r.selects})
	return true
}

func (r *intRange) test(values *record.Column, passed []bool) {
	if r.low > r.high {
		clear(passed)
		return
	}
	low, span := r.low, uint64(r.high-r.low)
	for i, v := range values.Ints[:len(passed)] {
		passed[i] = uint64(v-low) <= span
	}
	for i := 0; i < len(passed) && values.Validity != nil; i++ {
		passed[i] = passed[i] && !values.Null(i)
	}
}

func (r *intRange) selects(values []int64, rows []int32) (n int) {
	if r.low > r.high {
		return 0
	}
	low, span := r.low, uint64(r.high-r.low)
	for i, v := range values {
		rows[n] = int32(i)
		n += asInt(uint64(v-low) <= span)
	}
	return n
}
