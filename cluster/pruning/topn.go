package pruning

import (
	"math"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// maxTopRows bounds the LIMIT for which TopN tracks values.
const maxTopRows = 100_000

// TopN turns ORDER BY column LIMIT n into bounds. Once n rows have passed the filters, only rows that sort before the last of
// them, or tie with it, can be in the result.
type TopN struct {
	// Input is the operators that produce the rows to sort. The caller runs them, and passes their output to Add.
	Input []plan.Op
	// Descending is the direction of the sort, and thus the best direction in which to read the log.
	Descending bool

	key    plan.SortKey
	column Column
	limit  int
	ranks  []int64 // of the best rows so far, at most twice the limit; a higher rank sorts first
}

// TopNOf returns the TopN for a stage that scans def, or nil if the stage does not end with such a sort.
func TopNOf(stage *plan.Stage, def *streamv1.Stream) (t *TopN) {
	last, repeatable := len(stage.Ops)-1, true
	follow(stage, def, func(op *plan.Op, in []origin) {
		switch {
		case op.Kind == plan.OpFilter:
			repeatable = repeatable && !contains(&op.Filter.Pred, isVolatile)
		case op.Kind == plan.OpProject:
			repeatable = repeatable && !contains(&plan.Expr{Args: op.Project.Exprs}, isVolatile)
		case op.Kind != plan.OpSort || op != &stage.Ops[last] || !repeatable || len(op.Sort.Keys) == 0:
		case op.Sort.Limit > 0 && op.Sort.Limit <= maxTopRows && op.Sort.Offset <= maxTopRows:
			key := op.Sort.Keys[0]
			if o := in[key.Col]; o.isRanged && o.below == 0 && o.above == 0 && o.zone == nil && o.column != Partition {
				t = &TopN{Input: stage.Ops[:last], Descending: key.Desc, key: key, column: o.column, limit: int(op.Sort.Limit + op.Sort.Offset)}
			}
		}
	})
	return t
}

// NeedsSummaries reports whether only summaries can answer the bounds that Narrow adds.
func (t *TopN) NeedsSummaries() bool { return t.column == Timestamp || t.column == Event }

// Add takes rows that have passed the filters.
func (t *TopN) Add(d *record.Delta) {
	col := &d.Cols[t.key.Col]
	for i := range d.N {
		rank := int64(math.MaxInt64)
		switch {
		case col.Null(i) && !t.key.NullsFirst:
			continue
		case col.Null(i):
		case t.Descending:
			rank = col.Ints[i]
		default:
			rank = ^col.Ints[i]
		}
		for range min(d.Weight(i), int64(t.limit)) {
			if t.ranks = append(t.ranks, rank); len(t.ranks) == 2*t.limit {
				t.keepBest()
			}
		}
	}
}

// keepBest reduces ranks to the highest limit of them, in ascending order.
func (t *TopN) keepBest() {
	slices.Sort(t.ranks)
	t.ranks = slices.Delete(t.ranks, 0, len(t.ranks)-t.limit)
}

// Narrow excludes the rows that can no longer be in the result, and reports whether that changed the bounds.
func (t *TopN) Narrow(b *Bounds) bool {
	if len(t.ranks) < t.limit {
		return false
	}
	t.keepBest()
	r := Range{t.ranks[0], math.MaxInt64}
	if !t.Descending {
		r = Range{math.MinInt64, ^t.ranks[0]}
	}
	before := b.ranges[t.column]
	b.ranges[t.column] = before.intersect(r)
	if t.column == Event && !t.key.NullsFirst {
		b.eventNulls = false
	}
	return b.ranges[t.column] != before
}
