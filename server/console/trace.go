package console

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/deparse"
)

const (
	// tracedRecords is how many records the page shows, and tracedColumns how many columns of one relation.
	tracedRecords, tracedColumns = 200, 100
	// traceTimeout is how long the page waits for its statement. It is less than loadTimeout.
	traceTimeout = 8 * time.Second
	// stateSnapshotTooOld is the SQLSTATE of a tick that is no longer in a view's history.
	stateSnapshotTooOld = "72000"
)

// traceHandler serves the records behind a row of a materialized view or alert. It has no state.
type traceHandler struct {
	sql     *sqlRunner
	catalog interface {
		RelationByName(name string) *sql.Object
	}
}

// tracePage is the data of trace.html.
type tracePage struct {
	rowTrace
	Expired   bool // Tick is no longer in the history, so the records are the current ones
	Statement string
	Error     string
	Warnings  []string
	Relations []*tracedRelation
	Total     int

	rows []tracedRow
}

// tracedRow is a row of TRACE.
type tracedRow struct {
	relation          string
	Partition, Offset int64
	Logged            bool   // it has an offset, unlike the row of a table
	Cells             []Cell // in the order of its relation's columns

	members map[string]Cell
}

// tracedRelation is the records of one stream or table.
type tracedRelation struct {
	Name    string
	Logged  bool
	Columns record.Schema
	Rows    []tracedRow
}

// At is the page's tick as a time.
func (p *tracePage) At() time.Time { return time.UnixMicro(int64(p.Tick)) }

func (h *traceHandler) loadTrace(r *http.Request) (any, error) {
	query := r.URL.Query()
	tick, err := strconv.ParseUint(cmp.Or(query.Get("tick"), "0"), 10, 63)
	if err != nil {
		return nil, fault.New(fault.Invalid, "invalid tick %q", query.Get("tick"))
	}
	row := rowTrace{View: r.PathValue("name"), Where: query.Get("where"), Tick: ids.Tick(tick)}
	ctx, cancel := context.WithTimeout(r.Context(), traceTimeout)
	defer cancel()
	p := &tracePage{rowTrace: row, Statement: deparse.Trace(row.View, tick, row.Where, tracedRecords)}
	if err = h.run(ctx, p); tick > 0 && asFault(err) != nil && asFault(err).SQLState == stateSnapshotTooOld {
		p = &tracePage{rowTrace: row, Expired: true, Statement: deparse.Trace(row.View, 0, row.Where, tracedRecords)}
		err = h.run(ctx, p)
	}
	switch {
	case err == nil:
		h.group(p)
	case ctx.Err() != nil:
		p.Error = "the trace did not finish within " + traceTimeout.String() + "; open its statement in the editor, which has no such limit"
	default:
		p.Error = err.Error()
	}
	return p, nil
}

// run executes the page's statement. The condition comes from the URL, so the session is read-only, as for a query in the worksheet's URL.
func (h *traceHandler) run(ctx context.Context, p *tracePage) error {
	all, err := h.sql.parse(p.Statement)
	if err != nil {
		return err
	}
	if len(all) != 1 {
		return fault.New(fault.Invalid, "the address must contain a single condition")
	}
	session, err := h.sql.beginReadOnly(ctx)
	if err != nil {
		return err
	}
	defer session.Close()
	_, err = session.Execute(ctx, all[0], p)
	return err
}

// Schema implements pgwire.Output.
func (p *tracePage) Schema(record.Schema) error { return nil }

// Progress implements pgwire.Output.
func (p *tracePage) Progress(ids.Tick) error { return nil }

// Notice implements pgwire.Output.
func (p *tracePage) Notice(_, message string) error {
	if len(p.Warnings) < maxNotices {
		p.Warnings = append(p.Warnings, message)
	}
	return nil
}

// Rows implements pgwire.Output.
func (p *tracePage) Rows(d *record.Delta) error {
	for i := 0; i < d.N && len(p.rows) < tracedRecords; i++ {
		row := tracedRow{relation: string(d.Cols[0].At(i)), Logged: !d.Cols[2].Null(i), members: membersOf(record.AppendJSON(nil, &d.Cols[3], i))}
		if row.Logged {
			row.Partition, row.Offset = d.Cols[1].Ints[i], d.Cols[2].Ints[i]
		}
		p.rows = append(p.rows, row)
	}
	return nil
}

// membersOf splits a JSON object into cells. Any other value becomes a single cell.
func membersOf(text []byte) map[string]Cell {
	var object map[string]json.RawMessage
	if json.Unmarshal(text, &object) != nil {
		object = map[string]json.RawMessage{"record": text}
	}
	cells := map[string]Cell{}
	for name, value := range object {
		text := string(value)
		if text == "null" {
			cells[name] = Cell{Null: true}
			continue
		}
		_ = json.Unmarshal(value, &text) // values other than strings are shown as JSON
		cell := TextCell(text)
		cell.Text = strings.Clone(cell.Text) // release the rest of a long value
		cells[name] = cell
	}
	return cells
}

// group divides the records by relation, in the order of their logs.
func (h *traceHandler) group(p *tracePage) {
	slices.SortStableFunc(p.rows, func(a, b tracedRow) int {
		return cmp.Or(cmp.Compare(a.relation, b.relation), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	for i, row := range p.rows {
		if i == 0 || row.relation != p.rows[i-1].relation {
			p.Relations = append(p.Relations, &tracedRelation{Name: row.relation, Logged: row.Logged})
		}
		last := p.Relations[len(p.Relations)-1]
		last.Rows = append(last.Rows, row)
	}
	for _, rel := range p.Relations {
		if rel.layOut(h.catalog.RelationByName(rel.Name)) {
			p.Warnings = append(p.Warnings, "only the first "+strconv.Itoa(tracedColumns)+" columns of "+rel.Name+" are shown")
		}
	}
	p.Total = len(p.rows)
}

// layOut makes columns of the records' members, and reports whether some were left out. JSON has neither an order nor SQL's types, so those
// come from the relation's definition, which may be nil. A column that the role may not read is in no record, and so is not shown.
func (rel *tracedRelation) layOut(definition *sql.Object) (cut bool) {
	present := map[string]bool{}
	for _, row := range rel.Rows {
		for name := range row.members {
			present[name] = true
		}
	}
	if definition != nil {
		for _, f := range definition.Columns {
			if present[f.Name] {
				rel.Columns = append(rel.Columns, f)
				delete(present, f.Name)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(present)) {
		rel.Columns = append(rel.Columns, record.Field{Name: name, Type: record.JSONB})
	}
	cut = len(rel.Columns) > tracedColumns
	rel.Columns = rel.Columns[:min(len(rel.Columns), tracedColumns)]
	for i := range rel.Rows {
		row := &rel.Rows[i]
		for _, f := range rel.Columns {
			row.Cells = append(row.Cells, typedCell(row.members[f.Name], f.Type))
		}
	}
	return cut
}

// typedCell formats the JSON text of a value as other pages format its type.
func typedCell(c Cell, t record.Type) Cell {
	switch {
	case c.Null:
	case numeric(t) && c.Cut == 0:
		c.Brief = briefNumber(c.Text)
	case t == record.TimestampTZ || t == record.Timestamp:
		if v, err := record.ParseText(t, c.Text); err == nil {
			c.Text, c.Zoned = string(record.AppendTextValue(nil, v)), zoned(t)
		}
	}
	return c
}
