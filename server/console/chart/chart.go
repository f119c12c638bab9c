// Package chart converts the rows of a query into the data of a chart, which the console's script draws. It performs no I/O, and never omits rows or
// series without a note that says so.
package chart

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/millrace/millrace/record"
)

// The types of charts, as the panel option type has them.
const (
	Line   = "line"
	Bar    = "bar"
	Number = "number"
	Table  = "table"
	Map    = "map"
)

// Limits on a chart.
const (
	MaxRows      = 10_000 // of a line chart or map
	maxBytes     = 2 << 20
	maxSeries    = 24 // the script has that many combinations of color and dash pattern
	maxGroups    = 12 // colors on a map
	maxBars      = 50
	maxTableRows = 200
	maxColumns   = 50  // of a table
	maxNumbers   = 6   // values of a single number panel
	maxText      = 300 // bytes of a label or cell
)

// Chart is what the script draws. The type decides which fields are set.
type Chart struct {
	Type  string   `json:"type"`
	Error string   `json:"error,omitempty"` // the columns do not suit the type
	Notes []string `json:"notes,omitempty"` // warnings, and what was omitted
	Empty bool     `json:"empty,omitempty"`

	Axis   *Column  `json:"axis,omitempty"`   // line, bar: what X or Labels contains
	X      Values   `json:"x,omitempty"`      // line, and bar over time: ascending; times are in seconds since 1970
	Labels []string `json:"labels,omitempty"` // bar, map
	Series []Series `json:"series,omitempty"` // line, bar; map: the sizes of the points

	Columns []Column    `json:"columns,omitempty"` // table, number
	Rows    [][]*string `json:"rows,omitempty"`    // as text, so that no digit is lost; nil is NULL
	Links   []string    `json:"links,omitempty"`   // table: for each row, the address of its records, or empty

	Longitudes Values   `json:"lon,omitempty"`
	Latitudes  Values   `json:"lat,omitempty"`
	Groups     []string `json:"groups,omitempty"` // the values that decide the colors of points
	Group      []int    `json:"group,omitempty"`  // for each point, an index into Groups
}

// Series is a named list of values.
type Series struct {
	Name   string `json:"name"`
	Values Values `json:"values"`
}

// Values are numbers for JSON. NaN becomes null, which interrupts a line. absent becomes false, which does not.
type Values []float64

// absent marks a position at which only other series have a row.
var absent = math.Inf(1)

// MarshalJSON implements json.Marshaler.
func (v Values) MarshalJSON() ([]byte, error) {
	out := append(make([]byte, 0, 8*len(v)+2), '[')
	for i, x := range v {
		if i > 0 {
			out = append(out, ',')
		}
		switch {
		case x == absent:
			out = append(out, "false"...)
		case math.IsNaN(x):
			out = append(out, "null"...)
		case x == math.Trunc(x) && math.Abs(x) < 1e15:
			out = strconv.AppendInt(out, int64(x), 10)
		default:
			out = strconv.AppendFloat(out, x, 'g', -1, 64)
		}
	}
	return append(out, ']'), nil
}

// Builder collects the rows of a result, up to the limits.
type Builder struct {
	// NewestFirst says that the rows of a line chart arrive in descending order of time, so that a limit removes the oldest.
	NewestFirst bool
	// Link, unless it is nil, returns the address of the records behind a row of a table.
	Link func(columns []record.Column, row int) string

	kind    string // empty: chosen from the result
	columns record.Schema
	roles   roles
	rows    *record.Delta
	limit   int
	more    bool     // rows were left out
	notes   []string // from Warn
}

// NewBuilder returns a builder for a type of chart. An empty type is chosen from the result.
func NewBuilder(kind string, columns record.Schema) *Builder {
	b := &Builder{kind: kind, columns: columns, roles: rolesOf(columns), rows: record.NewDelta(columns, 0), limit: maxTableRows}
	if kind == Line || kind == Map || (kind == "" || kind == Bar) && b.roles.time >= 0 || kind == "" && b.roles.located() {
		b.limit = MaxRows
	}
	return b
}

// Add copies rows, and reports whether the builder accepts more.
func (b *Builder) Add(d *record.Delta) bool {
	for i := 0; i < d.N && !b.more; i++ {
		for range d.Weight(i) {
			if b.more = b.rows.N == b.limit || b.rows.Bytes() > maxBytes; b.more {
				break
			}
			b.rows.AppendRow(d, i, 1)
		}
	}
	return !b.more
}

// Warn adds a note with a warning of the query.
func (b *Builder) Warn(text string) { b.notes = append(b.notes, "Warning: "+text+".") }

// Render returns the chart as JSON.
func (b *Builder) Render() ([]byte, error) { return json.Marshal(b.Build()) }

// Build returns the chart of the rows that have been added.
func (b *Builder) Build() *Chart {
	c := &Chart{Type: b.kind, Empty: b.rows.N == 0, Notes: slices.Clone(b.notes)}
	if c.Type == "" {
		c.Type = b.Suggest()
	}
	if len(b.columns) == 0 {
		c.Error = "The query returns no columns."
		return c
	}
	switch c.Type {
	case Line:
		b.line(c)
	case Bar:
		b.bars(c)
	case Number:
		b.number(c)
	case Map:
		b.points(c)
	default:
		b.table(c)
	}
	return c
}

// Suggest returns the type of chart that suits the columns and the rows.
func (b *Builder) Suggest() string {
	r := b.roles
	switch {
	case r.located():
		return Map
	case r.time >= 0 && len(r.measures) > 0:
		if _, names := b.categories(r.labels); len(names) <= maxSeries || b.rows.N >= 2*len(names) { // else most lines would be single points
			return Line
		}
	case len(r.labels) == 0 && len(b.columns) <= maxNumbers && b.rows.N <= 1, len(b.columns) == 1 && b.rows.N == 1:
		return Number
	case len(b.columns) == 2 && len(r.measures) == 2, len(r.labels) > 0 && len(r.labels) <= 2 && len(r.measures) > 0 && len(r.measures) <= 2:
		return Bar
	}
	return Table
}

// TimeAxis returns the index of the column along which a line chart of these columns is drawn, or -1 if it is not a line chart over time.
func TimeAxis(kind string, columns record.Schema) int {
	if r := rolesOf(columns); len(r.measures) > 0 && (kind == Line || kind == "" && !r.located()) {
		return r.time
	}
	return -1
}

func (c *Chart) note(format string, args ...any) {
	c.Notes = append(c.Notes, fmt.Sprintf(format, args...))
}

// shown returns how many rows a chart with a limit shows, and adds a note if the result has more.
func (b *Builder) shown(c *Chart, limit int) int {
	n := min(b.rows.N, limit)
	if b.more || n < b.rows.N {
		which := "first"
		if b.NewestFirst {
			which = "newest"
		}
		if n == 1 {
			c.note("Only the %s row is shown.", which)
		} else {
			c.note("Only the %s %s rows are shown.", which, grouped(n))
		}
	}
	return n
}

// grouped writes a count below a million with a thousands separator.
func grouped(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%d,%03d", n/1000, n%1000)
}

// categories numbers the distinct combinations of some columns, in the order of their first rows. It returns each row's number, and the names.
func (b *Builder) categories(columns []int) (of []int, names []string) {
	of = make([]int, b.rows.N)
	numbers := map[string]int{}
	var key []byte
	for i := range of {
		key = key[:0]
		for _, c := range columns {
			col := &b.rows.Cols[c]
			key = append(strconv.AppendBool(record.AppendText(key, col, i), col.Null(i)), 0)
		}
		n, ok := numbers[string(key)]
		if !ok {
			n = len(names)
			numbers[string(key)], names = n, append(names, b.label(columns, i))
		}
		of[i] = n
	}
	return of, names
}

// label joins a row's values in some columns.
func (b *Builder) label(columns []int, row int) string {
	parts := make([]string, len(columns))
	for k, c := range columns {
		parts[k] = "NULL"
		if text := textAt(&b.rows.Cols[c], row); text != nil {
			parts[k] = *text
		}
	}
	return strings.Join(parts, " · ")
}

// Title describes the chart by its columns, as in "Revenue by day and region".
func (b *Builder) Title() string {
	const most = 3 // of each part
	list := func(columns []int) string {
		var names []string
		for _, i := range columns[:min(len(columns), most)] {
			if i >= 0 && b.columns[i].Name != "?column?" {
				names = append(names, strings.Join(strings.FieldsFunc(b.columns[i].Name, func(r rune) bool { return r == '_' || !unicode.IsPrint(r) }), " "))
			}
		}
		if n := len(names); n > 1 {
			return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
		}
		return strings.Join(names, "")
	}
	title, by := list(b.roles.measures), list(append([]int{b.roles.time}, b.roles.labels...))
	if b.Suggest() == Table {
		by = "" // its rows need not be groups
	}
	switch {
	case title == "":
		title = cmp.Or(by, "result")
	case by != "":
		title += " by " + by
	}
	runes := []rune(title)
	runes[0] = unicode.ToUpper(runes[0])
	return string(runes[:min(len(runes), 100)])
}
