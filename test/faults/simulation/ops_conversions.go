package simulation

import (
	"fmt"
	"maps"
	"slices"
)

// conversionOperations rename and convert columns that views read, after their input has been truncated. The other relations must keep their
// columns, so these have a stream of their own.
var conversionOperations = []operation{
	{name: "convert", weight: 3, run: convert, draw: func(g *generator) string {
		return "how=" + oneOf(g, "rename", "output", "value", "value", "key", "widen")
	}},
}

// conversionModel is the part of the model for the stream converted_input.
type conversionModel struct {
	rows      []row  // v is twice the record's value, and only odd once that is NUMERIC
	value     string // the name of that column; empty before the stream exists
	fractions bool
}

// convertedViews store the columns in a grouping, a top-N and a join, or read such a view. Each has its query, and its rows in the model.
var convertedViews = map[string]struct {
	sql  string
	rows func([]row) []row
}{
	"converted_sums":  {"SELECT k AS id, k, sum(v) AS v FROM converted_input GROUP BY k", func(in []row) []row { return sumByK([][]row{in}, &plan{}) }},
	"converted_total": {"SELECT id, k, v FROM converted_sums", func(in []row) []row { return sumByK([][]row{in}, &plan{}) }},
	"converted_top":   {"SELECT DISTINCT ON (k) id, k, v FROM converted_input ORDER BY k, id DESC", func(in []row) []row { return newest(in, 1) }},
	"converted_join":  {"SELECT a.id, a.k, b.v FROM converted_input a JOIN converted_input b ON a.id = b.id", func(in []row) []row { return in }},
}

func convert(w *world, s Step) {
	m := &w.conversions
	w.undisturbed(func() {
		if m.value == "" {
			w.do("CREATE STREAM converted_input (id BIGINT, k BIGINT, v BIGINT)")
			for _, name := range slices.Sorted(maps.Keys(convertedViews)) {
				w.do("CREATE MATERIALIZED VIEW %s AS %s", name, convertedViews[name].sql)
			}
			w.do("ALTER MATERIALIZED VIEW converted_sums SET (history = '61 seconds')") // completes an upgrade
			m.value = "v"
		}
		w.appendConverted()
		w.do("TRUNCATE converted_input")
	})
	// An interrupted statement is repeated, and must then convert the remaining views.
	switch s.text("how") {
	case "rename":
		w.do("ALTER STREAM converted_input RENAME %s TO %[1]sv", m.value)
		m.value += "v"
	case "output":
		w.do("ALTER MATERIALIZED VIEW converted_sums RENAME v TO renamed")
		w.do("ALTER MATERIALIZED VIEW converted_sums RENAME renamed TO v")
	case "value":
		w.do("ALTER STREAM converted_input ALTER %s TYPE NUMERIC", m.value)
		m.fractions = true
	case "key":
		w.do("ALTER STREAM converted_input ALTER k TYPE TEXT")
	case "widen":
		for _, name := range slices.Sorted(maps.Keys(convertedViews)) {
			w.do("ALTER MATERIALIZED VIEW %s SET (partitions = %d)", name, w.partitions)
		}
	}
	w.appendConverted()
}

// appendConverted appends some records, and checks the views.
func (w *world) appendConverted() {
	m := &w.conversions
	for range 3 {
		id := int64(len(m.rows)) + 1
		r := row{id, id % 5, 2 * id}
		if m.fractions {
			r.v++
		}
		w.apply(change{
			sql:      fmt.Sprintf("INSERT INTO converted_input VALUES (%d, '%d', %g)", r.id, r.k, float64(r.v)/2),
			happened: func() bool { return len(w.query(fmt.Sprint("SELECT id FROM converted_input WHERE id = ", id))) > 0 },
		})
		m.rows = slices.Concat(m.rows, []row{r})
	}
	w.checkConversions()
}

func (w *world) checkConversions() {
	if w.conversions.value == "" {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(convertedViews)) {
		want := convertedViews[name].rows(w.conversions.rows)
		if text := compare(w.query("SELECT id, k, (2 * v)::bigint AS v FROM "+name).rows(), want, want); text != "" {
			w.fail("rows", "%s: %s", name, text)
		}
	}
}
