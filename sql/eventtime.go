package sql

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// Event time goes through subqueries and views: a column that is a stream's event time, or a bound of windows over such a
// column, says up to which watermark its rows may change (tree.ColumnInfo.Lag), wherever it goes unchanged. Only the stream's own
// column has the watermark that was before each record, so rows are late for windows over it alone.

// viewTimes takes over what the plan of a view says of its columns.
func (a *analyzer) viewTimes(s *tree.ScanRel) {
	if s.Object.Plan == nil {
		return
	}
	for _, t := range s.Object.Plan.Times {
		info := a.Cols.Of(s.Cols[t.Col])
		info.Timed, info.Lag, info.Ties = true, t.Lag, t.Ties
		if b := t.Window; b != nil {
			info.Window = &tree.WindowColumn{End: b.End, Size: b.Size, Slide: b.Slide, Offset: b.Offset, Closes: b.Closes}
			if b.Twin > 0 {
				info.Window.Twin = s.Cols[b.Twin-1]
			}
		}
	}
}

// streamArrival adds plan.ColArrival to the scan of a stream, in a view that may need it.
func (a *analyzer) streamArrival(s *tree.ScanRel) {
	if !a.View.UsesArrival() || slices.Contains(s.Names, plan.ColArrival) {
		return
	}
	id := a.Cols.Add(tree.ColumnInfo{Name: plan.ColArrival, Type: record.TimestampTZ, ByTick: true})
	if at := slices.Index(s.Names, plan.ColTime); at >= len(s.Object.Columns) {
		a.Cols.Of(s.Cols[at]).Arrival = id
	}
	s.Cols, s.Names = append(s.Cols, id), append(s.Names, plan.ColArrival)
}

// ofOneTime tells whether only records of a row's own times make and change it, so that it is final once the watermark has reached them.
func ofOneTime(r *tree.Rel) bool {
	switch r.Kind {
	case tree.RelScan, tree.RelFilter, tree.RelExtend, tree.RelUnnest, tree.RelAggregate:
	case tree.RelJoin:
		if r.Join != plan.JoinInner {
			return false
		}
	default:
		return false
	}
	return !slices.ContainsFunc(r.In, func(in *tree.Rel) bool { return !ofOneTime(in) })
}

// finalAt returns the columns of in that the watermark must have reached until its rows are final: the ends of windows,
// else what their starts tell, else event times. It computes those that aren't there.
func (a *analyzer) finalAt(v *syntax.CreateView, in **tree.Rel) ([]int, error) {
	var ends, starts []int
	for _, id := range (*in).Outs() {
		if w := a.Cols.Of(id).Window; w != nil && w.End {
			ends = append(ends, id)
		} else if w != nil {
			starts = append(starts, id)
		}
	}
	if len(ends) == 0 && len(starts) > 0 {
		if ends = starts[:1]; a.Cols.Of(ends[0]).Window.Size == 0 {
			return nil, a.Src.Fail(v.EmitAt, syntax.StateParameter, "group by window_start, window_end", "emit = 'final' requires the query to group by the window's end")
		}
	}
	if len(ends) == 0 && ofOneTime(*in) {
		for _, id := range (*in).Outs() {
			if a.Cols.Of(id).Timed {
				ends = append(ends, id)
			}
		}
	}
	if len(ends) == 0 {
		return nil, a.Src.Fail(v.EmitAt, syntax.StateParameter, "group by window_start, window_end FROM TUMBLE(...), or omit the option", "emit = 'final' needs a query grouped by a window")
	}
	var items []tree.Item
	for i, id := range ends {
		info := *a.Cols.Of(id)
		if !info.Timed {
			return nil, a.Src.Fail(v.EmitAt, syntax.StateParameter, "declare a WATERMARK on the stream for the window's time column",
				"emit = 'final' requires a window over the stream's WATERMARK column, or over a view column derived from it")
		}
		if info.Lag == 0 {
			continue
		}
		ends[i] = a.Cols.Add(tree.ColumnInfo{Name: "final_at", Type: info.Type, ByTick: info.ByTick})
		lag := tree.Constant(record.Value{Type: record.IntervalT, Interval: record.Interval{Micros: info.Lag}}, 0)
		items = append(items, tree.Item{ID: ends[i], Node: tree.Call("add", info.Type, 0, a.ColumnNode(id, 0), lag)})
	}
	*in = tree.Extend(*in, items...)
	return ends, nil
}
