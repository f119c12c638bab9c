package rowtest

import (
	"fmt"
	"sort"
	"strings"
	"testing"

	"github.com/millrace/millrace/record"
)

// Row is one row of a Z-set.
type Row struct {
	// Values has one value for each column.
	Values []record.Value
	// Weight is negative for a retraction.
	Weight int64
}

// Delta converts rows to columns.
func Delta(s record.Schema, rows []Row) *record.Delta {
	d := record.NewDelta(s, len(rows))
	d.Weights = []int64{}
	ones := true
	for _, r := range rows {
		for i, v := range r.Values {
			d.Cols[i].AppendValue(v)
		}
		d.Weights = append(d.Weights, r.Weight)
		ones = ones && r.Weight == 1
		d.N++
	}
	if ones {
		d.Weights = nil
	}
	return d
}

// RowText formats row i, with "|" between its values.
func RowText(d *record.Delta, i int) string {
	var parts []string
	for c := range d.Cols {
		if d.Cols[c].Null(i) {
			parts = append(parts, "NULL")
			continue
		}
		parts = append(parts, string(record.AppendText(nil, &d.Cols[c], i)))
	}
	return strings.Join(parts, "|")
}

// ZSet is a sum of deltas. It maps the text of each row to its weight.
type ZSet map[string]int64

// Add adds a delta, and fails the test if the delta is not consolidated.
func (z ZSet) Add(t testing.TB, d *record.Delta) {
	t.Helper()
	seen := map[string]bool{}
	for i := range d.N {
		text, w := RowText(d, i), d.Weight(i)
		if w == 0 {
			t.Fatalf("row %s has weight 0", text)
		}
		if seen[text] {
			t.Fatalf("row %s is there twice", text)
		}
		seen[text] = true
		if z[text] += w; z[text] == 0 {
			delete(z, text)
		}
	}
}

// String returns the rows as sorted lines.
func (z ZSet) String() string {
	var lines []string
	for text, w := range z {
		lines = append(lines, fmt.Sprintf("%+d %s", w, text))
	}
	sort.Strings(lines)
	return strings.Join(lines, "\n")
}

// Value parses a value, with "NULL" for NULL, or fails the test.
func Value(t testing.TB, typ record.Type, s string) record.Value {
	t.Helper()
	if s == "NULL" {
		return record.Value{Type: typ, Null: true}
	}
	v, err := record.ParseText(typ, s)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// ValuesText formats values like RowText.
func ValuesText(vs []record.Value) string {
	var parts []string
	for _, v := range vs {
		parts = append(parts, ValueText(v))
	}
	return strings.Join(parts, "|")
}

// ValueText formats a value, with "NULL" for NULL.
func ValueText(v record.Value) string {
	if v.Null {
		return "NULL"
	}
	return string(record.AppendTextValue(nil, v))
}

// Put adds one row.
func (z ZSet) Put(text string, weight int64) {
	if z[text] += weight; z[text] == 0 {
		delete(z, text)
	}
}
