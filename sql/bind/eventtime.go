package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// Event time goes through subqueries and views: a column that is a stream's event time, or a bound of windows over such a
// column, says up to which watermark its rows may change (tree.ColumnInfo.Lag), wherever it goes unchanged. Only the stream's own
// column has the watermark that was before each record, so rows are late for windows over it alone.

// viewTimes takes over what the plan of a view says of its columns.
func (a *Analyzer) viewTimes(s *tree.ScanRel) {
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
func (a *Analyzer) streamArrival(s *tree.ScanRel) {
	if !a.View.UsesArrival() || slices.Contains(s.Names, plan.ColArrival) {
		return
	}
	id := a.Cols.Add(tree.ColumnInfo{Name: plan.ColArrival, Type: record.TimestampTZ, ByTick: true})
	if at := slices.Index(s.Names, plan.ColTime); at >= len(s.Object.Columns) {
		a.Cols.Of(s.Cols[at]).Arrival = id
	}
	s.Cols, s.Names = append(s.Cols, id), append(s.Names, plan.ColArrival)
}

// FinalOver reports whether emit = 'final' is about the query's window functions. If its rows belong to windows, it is about those.
func (a *Analyzer) FinalOver(q *tree.Query) (found bool) {
	if !a.View.Final || slices.ContainsFunc(q.Rel.Outs(), func(id int) bool { return a.Cols.Of(id).Window != nil }) {
		return false
	}
	a.WalkAll(q.Rel, func(r *tree.Rel) { found = found || r.Kind == tree.RelOver })
	return found
}
