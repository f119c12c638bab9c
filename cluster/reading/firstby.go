package reading

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// errEnough ends a read of which no more rows are wanted.
var errEnough = errors.New("enough rows")

// firstRead is a stage of which some rows are enough.
type firstRead struct {
	stage     *plan.Stage
	rows      int64
	backwards bool // the last ones of their order, the highest first
	tick      int  // of a stream: the column with the tick, whose rows come in no order; else -1
}

// firstBy returns a stage that ends with a sort, without it, where a partition's rows come in that order or the other way round, and nil for others: a
// program that shows the first or last rows of a large table, or the first of a stream, reads no more than these. The sort at the node that was asked
// has the last word.
func (pr *Partitions) firstBy(s *plan.Stage, leaf int) *firstRead {
	last, scan := len(s.Ops)-1, s.Ops[leaf].Scan
	sort := s.Ops[last].Sort
	if pr.takesAny(s) {
		return &firstRead{stage: &plan.Stage{Ops: s.Ops[:last]}, rows: sort.Limit, tick: -1}
	}
	if sort == nil || sort.Limit < 0 || sort.Offset != 0 || len(sort.Keys) == 0 {
		return nil
	}
	first := &firstRead{stage: &plan.Stage{Ops: s.Ops[:last]}, rows: sort.Limit, backwards: sort.Keys[0].Desc, tick: -1}
	order := pr.comesBy(scan)
	// With fewer columns rows may tie, and the sort decides by all that they have.
	if len(order) != len(sort.Keys) || first.backwards && scan.Kind == plan.ScanStream || !Linear(first.stage) {
		return nil
	}
	for i, k := range sort.Keys {
		col, ok := scanned(s, last, leaf, k.Col)
		if !ok || k.Desc != first.backwards || k.NullsFirst != first.backwards || order[i] != scan.Columns[col] {
			return nil
		}
	}
	if scan.Kind == plan.ScanStream {
		first.tick = sort.Keys[0].Col
	}
	return first
}

// comesBy returns the columns by which a scan's rows come in each partition, but for those that are the same in all of them.
func (pr *Partitions) comesBy(scan *plan.Scan) (order []string) {
	switch {
	case scan.Kind == plan.ScanStream:
		return plan.Arrival
	case scan.Kind != plan.ScanView || scan.Index != nil || len(scan.Keys) > 0 || len(scan.KeyAmong) > 0:
		return nil
	}
	def := pr.catalog().Views[ids.StreamID(scan.Object)]
	if def == nil {
		return nil
	}
	by, fixed := pr.views.Order(ids.StreamID(scan.Object))
	for _, col := range by {
		if !slices.Contains(fixed[:min(len(fixed), len(scan.KeyPrefix))], col) {
			order = append(order, def.Columns[col].Name)
		}
	}
	return order
}

// scanned returns which column of its scan an operator's input column is; ok is false where it was computed, or comes another way.
func scanned(s *plan.Stage, op, leaf, col int) (at int, ok bool) {
	for op != leaf {
		if len(s.Ops[op].Inputs) != 1 {
			return 0, false
		}
		op = s.Ops[op].Inputs[0]
		switch o := &s.Ops[op]; o.Kind {
		case plan.OpScan, plan.OpFilter:
		case plan.OpProject:
			e := o.Project.Exprs[col]
			if e.Kind != plan.ExprCol {
				return 0, false
			}
			col = e.Col
		default:
			return 0, false
		}
	}
	return col, true
}

// upTo returns an emit that ends the read with errEnough once enough rows have come. Of a stream the last one's tick comes whole: a transaction's records
// have its marker's tick, and come behind others of that tick with higher offsets.
func (f *firstRead) upTo(emit func(*record.Delta) error) func(*record.Delta) error {
	left, last := f.rows, int64(0)
	return func(d *record.Delta) error {
		if d == nil || int64(d.N) < left {
			if d != nil {
				left -= int64(d.N)
			}
			return emit(d)
		}
		n := int(left)
		if f.tick >= 0 {
			ticks := d.Cols[f.tick].Ints
			if n > 0 {
				left, last = 0, ticks[n-1]
			}
			for n < d.N && ticks[n] == last {
				n++
			}
		}
		var first record.Delta
		first.Slice(d, 0, n)
		if err := emit(&first); err != nil {
			return err
		}
		if f.tick >= 0 && n == d.N {
			return nil // more of the tick may follow
		}
		return errEnough
	}
}
