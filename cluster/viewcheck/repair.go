package viewcheck

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/syntax"
)

// A repair names at most maxRepairKeys keys in maxRepairBytes. Beyond that, it computes the whole view again.
const (
	maxRepairKeys  = 100
	maxRepairBytes = 16 << 10
)

// repair collects the keys of the differing rows.
type repair struct {
	view     *sql.Object
	key      []int // the columns of the comparison's key
	columns  []int // those of them by which RECOMPUTE can select
	selected []string
	bytes    int
}

func newRepair(view *sql.Object, key []int) *repair { return &repair{view: view, key: key} }

func (r *repair) add(key []record.Column, row int) {
	if r.columns == nil {
		r.columns = append([]int{}, KeyColumns(r.view)...)
	}
	if len(r.selected) > maxRepairKeys || r.bytes > maxRepairBytes {
		return
	}
	values := make([]record.Value, len(r.columns))
	for i, column := range r.columns {
		values[i] = key[slices.Index(r.key, column)].Value(row)
	}
	text := Condition(r.view, r.columns, values)
	if at, found := slices.BinarySearch(r.selected, text); !found {
		r.selected, r.bytes = slices.Insert(r.selected, at, text), r.bytes+len(text)
	}
}

func (r *repair) statement() string {
	if len(r.columns) == 0 || len(r.selected) > maxRepairKeys || r.bytes > maxRepairBytes {
		return RepairAll(r.view)
	}
	return alterView(r.view) + " RECOMPUTE WHERE " + strings.Join(r.selected, " OR ")
}

// RepairAll returns the statement that computes a whole view or alert again. It contains no values of rows.
func RepairAll(view *sql.Object) string {
	if view.Kind == syntax.ObjectAlert {
		definition, err := deparse.Definition(view)
		if err != nil {
			definition = view.Text
		}
		return "DROP ALERT " + nameOf(view) + "; " + definition
	}
	if _, err := inherit.NewScope(view.Plan, nil); err != nil {
		return alterView(view) + " REBUILD"
	}
	return alterView(view) + " RECOMPUTE WHERE true"
}

// KeyColumns returns the columns by which RECOMPUTE can select the rows of a view. A condition on them also limits the input that Verify reads.
// They are among the view's key, if it has one.
func KeyColumns(view *sql.Object) (columns []int) {
	global := func(op plan.Op) bool { return op.Aggregate != nil && len(op.Aggregate.Keys) == 0 }
	if view.Kind == syntax.ObjectAlert || hasOp(view.Plan, global) {
		return nil
	}
	for i, f := range view.Columns {
		hasLiterals := !f.Type.IsArray() && f.Type != record.Row && f.Type != record.Geometry && f.Type != record.JSONB && !f.Type.IsTextSearch()
		if !hasLiterals || len(view.Plan.Key) > 0 && !slices.Contains(view.Plan.Key, i) {
			continue
		}
		if _, err := inherit.NewScope(view.Plan, append(slices.Clone(columns), i)); err == nil {
			columns = append(columns, i)
		}
	}
	return columns
}

// Condition returns the text of a condition for Request.Where that selects the rows with some values in some of the KeyColumns. Several such
// texts can be joined with OR.
func Condition(view *sql.Object, columns []int, values []record.Value) string {
	parts := make([]string, len(columns))
	for i, column := range columns {
		parts[i] = syntax.NameText(view.Columns[column].Name) + " IS NULL"
		if v := values[i]; !v.Null {
			parts[i] = syntax.NameText(view.Columns[column].Name) + " = " + syntax.Literal(string(record.AppendTextValue(nil, v)))
		}
	}
	if len(parts) == 0 {
		return "true"
	}
	return strings.Join(parts, " AND ")
}

func alterView(view *sql.Object) string { return "ALTER MATERIALIZED VIEW " + nameOf(view) }

func nameOf(view *sql.Object) string {
	if view.Schema == "" {
		return syntax.NameText(view.Name)
	}
	return syntax.NameText(view.Schema) + "." + syntax.NameText(view.Bare())
}
