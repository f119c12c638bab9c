package sinks

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// appendOnly reports whether a view's rows are only ever added, so that a later row replaces an earlier one with the same key in a target.
func appendOnly(view *sql.Object) bool {
	return view.Kind != syntax.ObjectTable && view.Plan != nil && view.Plan.IsAppendOnly()
}

// uniqueIn reports whether some columns include the key of a view.
func uniqueIn(view *sql.Object, columns []int) bool {
	return len(view.Key) > 0 && !slices.ContainsFunc(view.Key, func(column int) bool { return !slices.Contains(columns, column) })
}

// latestFirst returns the order that puts the later rows of an append-only view first, and adds the columns for it to a plan of reading.ScanAll.
func latestFirst(p *plan.Plan, view *sql.Object) (order []plan.SortKey) {
	if view.Plan.Key != nil {
		// A view that is stored by key, such as a SELECT DISTINCT, does not store when its rows appeared. Its times take that place.
		for _, column := range slices.Concat(view.Key, all(len(view.Columns))) {
			if view.Columns[column].Type.IsInstant() {
				order = append(order, plan.SortKey{Col: column, Desc: true})
			}
		}
		for _, column := range view.Key {
			order = append(order, plan.SortKey{Col: column, Desc: true})
		}
		return order
	}
	width := reading.AddArrivals(p)
	return []plan.SortKey{{Col: width, Desc: true}, {Col: width + 1, Desc: true}}
}

// keepLatest sorts a plan of reading.ScanAll by a key. The returned function receives its result, and passes the latest row of each key to emit. The target
// cannot be left to choose, because all rows of a snapshot have the same tick and may be written concurrently.
func keepLatest(p *plan.Plan, view *sql.Object, key []int, emit func(*record.Delta) error) func(*record.Delta) error {
	sortBy(p, append(sortKeys(key), latestFirst(p, view)...))
	var previous, current []byte
	return func(d *record.Delta) error {
		var latest []int32
		for i := range d.N {
			current = current[:0]
			for _, column := range key {
				current = record.AppendOrdered(current, &d.Cols[column], i)
			}
			if !bytes.Equal(current, previous) {
				latest = append(latest, int32(i))
			}
			previous, current = current, previous
		}
		return emit((&record.Delta{N: d.N, Cols: d.Cols[:len(view.Columns)]}).Gathered(latest))
	}
}
