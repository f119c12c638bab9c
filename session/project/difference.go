package project

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// The events of a materialized view in a rehearsal.
const (
	eventAdded   = "added"
	eventRemoved = "removed"
)

// event is a row of the result of a rehearsal.
type event struct {
	time     int64 // microseconds since the epoch; 0 if it is unknown
	name     string
	count    int64
	key, row string // JSON objects
}

// difference is the rows of one version of a view minus those of another. Equal rows cancel as they arrive, so only the difference needs memory.
type difference struct {
	rows  map[string]event
	bytes int64
}

// add adds a change of a view at a tick, multiplied by sign.
func (x *difference) add(view *sql.Object, d *record.Delta, tick ids.Tick, sign int64) {
	if x.rows == nil {
		x.rows = map[string]event{}
	}
	const entryBytes = 160
	columns := ownColumns(view)
	for i := range d.N {
		row := jsonRow(view, d, i, columns)
		e, known := x.rows[row]
		if !known {
			e = event{key: jsonRow(view, d, i, view.Key), row: row}
			x.bytes += int64(len(e.key) + len(row) + entryBytes)
		}
		e.time, e.count = int64(tick), e.count+sign*d.Weight(i)
		if x.rows[e.row] = e; e.count == 0 {
			delete(x.rows, row)
			x.bytes -= int64(len(e.key) + len(row) + entryBytes)
		}
	}
}

// events returns the rows in the order in which they began to differ.
func (x *difference) events() []event {
	out := slices.SortedFunc(maps.Values(x.rows), func(a, b event) int {
		return cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(a.key, b.key), cmp.Compare(a.count, b.count), cmp.Compare(a.row, b.row))
	})
	for i := range out {
		if out[i].name = eventAdded; out[i].count < 0 {
			out[i].name, out[i].count = eventRemoved, -out[i].count
		}
	}
	return out
}

// transitions returns the instances that fire or resolve in the change of an alert at a tick. Its last columns are plan.AlertColumns.
func transitions(alert *sql.Object, d *record.Delta, tick ids.Tick) (out []event) {
	for c, state := range []string{plan.AlertFiring, plan.AlertResolved} {
		for i, times := 0, &d.Cols[len(d.Cols)-2+c]; i < d.N; i++ {
			if d.Weight(i) > 0 && !times.Null(i) && times.Ints[i] == int64(tick) {
				out = append(out, event{int64(tick), state, 1, jsonRow(alert, d, i, alert.Key), jsonRow(alert, d, i, ownColumns(alert))})
			}
		}
	}
	slices.SortFunc(out, func(a, b event) int { return cmp.Compare(a.key, b.key) })
	return out
}

// ownColumns returns the positions of the columns of a view's query.
func ownColumns(view *sql.Object) []int {
	if view.Alert != nil {
		return batch.AllColumns(len(view.Columns) - len(plan.AlertColumns))
	}
	return batch.AllColumns(len(view.Columns))
}

// jsonRow returns some columns of a row as a JSON object.
func jsonRow(view *sql.Object, d *record.Delta, row int, columns []int) string {
	text := []byte{'{'}
	for i, c := range columns {
		if i > 0 {
			text = append(text, ',')
		}
		text = view.Columns[c].AppendJSON(append(record.AppendJSONString(text, []byte(view.Columns[c].Name)), ':'), d.Cols[c].Value(row))
	}
	return string(append(text, '}'))
}
