package reading

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/record"
)

// Scaled returns rows as they are shown: a column that was declared NUMERIC(10, 2) has two digits behind the point, which grouping by it takes
// away where they are zeros.
func Scaled(schema record.Schema, rows *record.Delta) *record.Delta {
	out := rows
	for i, f := range schema {
		var col record.Column
		changed := false
		switch {
		case !hasScale(f):
		case f.Type == record.Numeric:
			col, changed = scaledColumn(&rows.Cols[i], int(f.Declared.Scale))
		case f.Type.Elem() == record.Row:
			col, changed = scaledRows(&rows.Cols[i], f.Declared), true
		}
		if changed {
			if out == rows {
				out = &record.Delta{N: rows.N, Weights: rows.Weights, Cols: append([]record.Column{}, rows.Cols...)}
			}
			out.Cols[i] = col
		}
	}
	return out
}

// hasScale tells whether a column, or a field of its rows, has a scale.
func hasScale(f record.Field) bool {
	return f.Declared.Kind == record.DeclaredNumeric && f.Declared.Scale > 0 || slices.ContainsFunc(f.Declared.Fields, hasScale)
}

// scaledRows makes the fields of rows what they were declared as, which they are but for their zeros.
func scaledRows(c *record.Column, d record.Declared) record.Column {
	out := record.NewColumn(c.Type, c.N)
	var buf []byte
	for i := range c.N {
		v := c.Value(i)
		if fit, err := d.Fit(buf[:0], &v); err == nil {
			buf = fit
			out.AppendValue(v)
		} else {
			out.AppendFrom(c, i)
		}
	}
	return out
}

func scaledColumn(c *record.Column, scale int) (out record.Column, changed bool) {
	var buf []byte
	for i := range c.N {
		missing := 0
		if !c.Null(i) {
			missing = missingDigits(c.At(i), scale)
		}
		if missing == 0 && !changed {
			continue
		}
		if !changed {
			changed, out = true, record.NewColumn(record.Numeric, c.N)
			for k := range i {
				out.AppendFrom(c, k)
			}
		}
		if missing == 0 {
			out.AppendFrom(c, i)
			continue
		}
		buf = append(buf[:0], c.At(i)...)
		if !bytes.ContainsRune(buf, '.') {
			buf = append(buf, '.')
		}
		for range missing {
			buf = append(buf, '0')
		}
		out.AppendValue(record.Value{Type: record.Numeric, Bytes: buf})
	}
	return out, changed
}

// missingDigits returns how many digits number lacks behind the point; NaN and the infinities lack none.
func missingDigits(number []byte, scale int) int {
	if last := number[len(number)-1]; last < '0' || last > '9' {
		return 0
	}
	point := bytes.IndexByte(number, '.')
	if point < 0 {
		return scale
	}
	return max(0, scale-(len(number)-point-1))
}
