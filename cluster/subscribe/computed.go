package subscribe

import (
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// asReceived returns a view with the columns that a subscriber receives. omits is set for an omitting subscriber.
func asReceived(view *sql.Object, omits bool) *sql.Object {
	if omits {
		return view.WithoutComputed()
	}
	return view
}

// withoutComputed removes the computed columns from the changes of a table, and the changes that affect only those.
func withoutComputed(table *sql.Object, rows *record.Delta) *record.Delta {
	columns := table.WithoutComputed().Columns
	if len(columns) == len(table.Columns) {
		return rows
	}
	shown := &record.Delta{N: rows.N, Weights: rows.Weights}
	for i, f := range table.Columns {
		if !record.IsComputed(f.Name) {
			shown.Cols = append(shown.Cols, rows.Cols[i])
		}
	}
	net := newNetChange(columns)
	net.addAll(shown)
	return net.delta()
}
