package deparse

import (
	"crypto/md5"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// maxLiteralBytes is the size above which a value is compared by its digest.
	maxLiteralBytes = 256
	// maxConditionBytes bounds the condition for one row, so that it fits into a URL.
	maxConditionBytes = 8 << 10
)

// styledTypes are the types whose cast to text depends on the session's settings, so that their arrays have no stable digest.
var styledTypes = []record.Type{record.TimestampTZ, record.Timestamp, record.Date, record.IntervalT, record.Double, record.Bytea}

// Trace returns the statement that traces the rows of a view or alert. A zero tick, an empty condition and a zero limit omit their clauses.
func Trace(view string, tick uint64, condition string, limit int) string {
	text := "TRACE " + syntax.NameText(view)
	if tick > 0 {
		text += fmt.Sprintf(" AS OF TICK %d", tick)
	}
	if condition != "" {
		text += " WHERE " + condition
	}
	if limit > 0 {
		text += fmt.Sprintf(" LIMIT %d", limit)
	}
	return text
}

// RowSelector writes the conditions that select single rows of a materialized view or alert: by the key, or by all columns if there is none.
type RowSelector struct {
	View string
	AsOf uint64 // the tick that the query names; 0 if it reads the present

	names     []string // of the identifying columns, quoted
	positions []int    // of the same columns in the rows that Condition receives
}

// SelectorOf returns the selector for rows that have the columns of a materialized view or alert.
func SelectorOf(view *sql.Object) *RowSelector {
	s := &RowSelector{View: view.Name, positions: view.Key}
	if len(view.Key) == 0 && view.Kind != syntax.ObjectAlert { // an alert without labels has a single instance
		s.positions = view.VisibleColumns()
	}
	for _, column := range s.positions {
		s.names = append(s.names, syntax.NameText(view.Columns[column].Name))
	}
	return s
}

// SelectorOfQuery returns the selector for the result of a query, or nil unless each row of the result is a row of one materialized view or alert,
// with its identifying columns. object returns the object with an ID, or nil.
func SelectorOfQuery(q *syntax.Select, origins []plan.Origin, object func(id uint64) *sql.Object) *RowSelector {
	if q.Set != nil || len(q.With) > 0 || len(q.GroupBy) > 0 || len(q.From) != 1 || q.From[0].Kind != syntax.FromRelation {
		return nil
	}
	first := slices.IndexFunc(origins, func(o plan.Origin) bool { return o.Object != 0 })
	if first < 0 {
		return nil
	}
	view := object(origins[first].Object)
	if view == nil || view.Kind != syntax.ObjectView && view.Kind != syntax.ObjectAlert {
		return nil
	}
	s := SelectorOf(view)
	s.positions = slices.Clone(s.positions)
	for i, column := range s.positions {
		if s.positions[i] = slices.Index(origins, plan.Origin{Object: origins[first].Object, Column: column + 1}); s.positions[i] < 0 {
			return nil
		}
	}
	if past := q.From[0].Past; past != nil {
		tick, ok := past.Time.(*syntax.Constant)
		if !ok || !past.Tick { // the tick of a timestamp depends on the session
			return nil
		}
		var err error
		if s.AsOf, err = strconv.ParseUint(tick.Text, 10, 64); err != nil {
			return nil
		}
	}
	return s
}

// Condition returns the condition for a row of the given columns. It is empty if the view has a single row. ok is false if s is nil or the
// condition would be too long.
func (s *RowSelector) Condition(columns []record.Column, row int) (condition string, ok bool) {
	if s == nil {
		return "", false
	}
	terms := make([]string, len(s.positions))
	for i, position := range s.positions {
		terms[i] = equals(s.names[i], &columns[position], row)
	}
	if condition = strings.Join(terms, " AND "); len(condition) > maxConditionBytes {
		return "", false
	}
	return condition, true
}

// equals returns the comparison of a column with one of its values. A literal has no type, so it is read as the column's. Its text is the
// canonical one, which no setting of a session reads differently.
func equals(name string, c *record.Column, row int) string {
	if c.Null(row) {
		return name + " IS NULL"
	}
	text := string(record.AppendText(nil, c, row))
	switch long := len(text) > maxLiteralBytes; {
	case c.Type == record.BigInt:
		return name + " = " + text
	case c.Type == record.Boolean:
		return name + " = " + strconv.FormatBool(c.Bools[row])
	case long && c.Type == record.Bytea:
		return fmt.Sprintf("md5(%s) = '%x'", name, md5.Sum(c.At(row)))
	case long && !slices.Contains(styledTypes, c.Type.Elem()):
		return fmt.Sprintf("md5(%s::text) = '%x'", name, md5.Sum([]byte(text)))
	case c.Type.IsArray() && c.Type.Elem() == record.Row: // it has no literals
		name += "::text"
	}
	return name + " = " + escapedLiteral(text)
}

// escapedLiteral is syntax.LiteralText without control characters, which browsers and chat messages do not preserve.
func escapedLiteral(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r < ' ' }) {
		return syntax.LiteralText(text)
	}
	var out strings.Builder
	for _, b := range []byte(text) {
		switch {
		case b < ' ':
			fmt.Fprintf(&out, `\x%02x`, b)
		case b == '\\':
			out.WriteString(`\\`)
		default:
			out.WriteByte(b)
		}
	}
	return "E" + syntax.LiteralText(out.String())
}
