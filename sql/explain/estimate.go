package explain

import (
	"math"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

const (
	// assumedRows stands for the size of a relation that is unknown or hidden.
	assumedRows = 1000
	// keySelectivity is the part of a relation that one bound on a key or index is assumed to leave.
	keySelectivity = 0.05
	// maxEstimate keeps the products of many joins finite.
	maxEstimate = 1e18
	// assumedWidth stands for the bytes of a value of variable length.
	assumedWidth = 32
)

// Size describes a relation that a plan scans.
type Size struct {
	Rows       int64 // negative if unknown
	KeyColumns int   // that identify a row; 0 if none do
}

// Estimate is what EXPLAIN (FORMAT JSON) expects of an operator, with the planner's selectivities. The unit of a cost is one row that the operator,
// or one below it, reads or returns.
type Estimate struct {
	Startup float64 `json:"Startup Cost"` // before the first row
	Total   float64 `json:"Total Cost"`
	Rows    float64 `json:"Plan Rows"`
	Width   int     `json:"Plan Width"` // in bytes

	unbounded float64 // the rows of a scan without its bounds, which the filter above it checks again
}

// streaming has the operators that return rows before they have read all of their input.
var streaming = []plan.OpKind{
	plan.OpScan, plan.OpValues, plan.OpInput, plan.OpFilter, plan.OpProject, plan.OpUnion, plan.OpUnnest, plan.OpExpand, plan.OpTumble, plan.OpHop, plan.OpDropLate,
}

func estimate(op *plan.Op, inputs []*Estimate, sizeOf func(*plan.Scan) Size) *Estimate {
	e, read := &Estimate{Width: width(op.Schema)}, 0.0
	for _, in := range inputs {
		e.Startup, e.Total, e.Rows, read = max(e.Startup, in.Startup), e.Total+in.Total, max(e.Rows, in.Rows), read+in.Rows
	}
	if e.Total += read; !slices.Contains(streaming, op.Kind) {
		e.Startup = e.Total
	}
	switch op.Kind {
	case plan.OpScan:
		e.Rows, e.unbounded = scannedRows(op.Scan, sizeOf(op.Scan))
	case plan.OpValues:
		e.Rows = float64(len(op.Values.Rows))
	case plan.OpFilter:
		e.Rows = min(e.Rows, max(e.Rows, inputs[0].unbounded)*op.Selectivity())
	case plan.OpUnion:
		e.Rows = read
	case plan.OpExpand:
		e.Rows *= float64(len(op.Expand.Sets))
	case plan.OpSort:
		if e.Rows -= float64(op.Sort.Offset); op.Sort.Limit >= 0 {
			e.Rows = min(e.Rows, float64(op.Sort.Limit))
		}
	case plan.OpJoin:
		switch j := op.Join; {
		case j.Kind == plan.JoinSemi || j.Kind == plan.JoinAnti || j.Kind == plan.JoinNotIn:
			e.Rows = inputs[0].Rows
		case len(j.LeftKeys) == 0:
			e.Rows = inputs[0].Rows * inputs[1].Rows
		}
	case plan.OpAggregate:
		if len(op.Aggregate.Keys) == 0 {
			e.Rows = 1
		} else if op.Aggregate.Phase != plan.AggFinal { // the partial phase has formed the groups
			e.Rows *= op.Selectivity()
		}
	default:
		e.Rows *= op.Selectivity()
	}
	e.Rows = min(max(math.Round(e.Rows), 1), maxEstimate)
	e.Total += e.Rows
	return e
}

func scannedRows(s *plan.Scan, size Size) (rows, unbounded float64) {
	if unbounded = float64(size.Rows); size.Rows < 0 {
		unbounded = assumedRows
	}
	bounds := len(s.KeyPrefix)
	switch {
	case len(s.KeyAmong) > 0:
		return min(float64(len(s.KeyAmong)), unbounded), unbounded
	case bounds > 0 && bounds == size.KeyColumns:
		return 1, unbounded
	case s.Index != nil:
		bounds = max(len(s.Index.Equal), 1)
	case s.KeyLow != nil || s.KeyHigh != nil:
		bounds++
	}
	return unbounded * math.Pow(keySelectivity, float64(bounds)), unbounded
}

func width(s record.Schema) (bytes int) {
	for _, f := range s {
		switch f.Type.Layout() {
		case record.LayoutBools:
			bytes++
		case record.LayoutInts, record.LayoutFloats:
			bytes += 8
		case record.LayoutIntervals:
			bytes += 16
		case record.LayoutBytes:
			bytes += assumedWidth
		}
	}
	return bytes
}
