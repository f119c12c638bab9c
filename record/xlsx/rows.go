package xlsx

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// maxColumns is the width of a sheet.
const maxColumns = 16384

// Kind is the type of a cell.
type Kind uint8

const (
	Text    Kind = iota // also dates and times, in ISO 8601, and errors such as #N/A
	Number              // in JSON's syntax
	Bool                // true or false
	Formula             // one whose result is not stored; the text starts with =
)

// Cell is a cell that is not empty.
type Cell struct {
	Column int // from 0
	Kind   Kind
	Text   []byte
	Total  bool // its formula adds up cells above it
}

// Rows reads a sheet.
type Rows struct {
	w      *Workbook
	p      *parser
	number int64
	cells  []Cell
	text   []byte // of the cells
	value  []byte
}

// Rows opens a sheet.
func (w *Workbook) Rows(s Sheet) (*Rows, error) {
	p, err := w.parse(s.part)
	return &Rows{w: w, p: p}, err
}

// Close closes the sheet.
func (r *Rows) Close() { r.p.close() }

// Next returns the next row that is not empty, and its number. The cells are in order, and valid until the next call. It returns io.EOF after
// the last row.
func (r *Rows) Next() (cells []Cell, number int64, err error) {
	r.cells, r.text = r.cells[:0], r.text[:0]
	for column := -1; ; {
		token, err := r.p.next()
		switch t := token.(type) {
		case xml.StartElement:
			switch t.Name.Local {
			case "row":
				if n, err := strconv.ParseInt(attribute(t, "r"), 10, 32); err == nil && n > r.number {
					r.number = n - 1
				}
				r.number, r.cells, column = r.number+1, r.cells[:0], -1
			case "c":
				if column, err = nextColumn(column, attribute(t, "r")); err == nil {
					err = r.readCell(column, attribute(t, "t"), attribute(t, "s"))
				}
			}
		case xml.EndElement:
			if t.Name.Local == "row" && len(r.cells) > 0 {
				return r.cells, r.number, nil
			}
		}
		if err != nil {
			return nil, r.number, err
		}
	}
}

// nextColumn returns the column of a reference such as AB12. A cell without a reference follows the previous one.
func nextColumn(previous int, reference string) (int, error) {
	n := 0
	for _, c := range []byte(strings.TrimRight(reference, "0123456789")) {
		n = min(n*26+int(c|0x20-'a')+1, maxColumns+1)
	}
	if n == 0 {
		n = previous + 2
	}
	if n > maxColumns || n-1 <= previous {
		return 0, malformed(fmt.Errorf("cell %.20q is out of order, or beyond column %d", reference, maxColumns))
	}
	return n - 1, nil
}

// readCell reads up to the end of a cell, and adds the cell unless it is empty.
func (r *Rows) readCell(column int, typ, styleIndex string) (err error) {
	var formula []byte
	r.value = r.value[:0]
	for done := false; !done; {
		token, err := r.p.next()
		switch t := token.(type) {
		case xml.StartElement:
			switch t.Name.Local {
			case "v":
				r.value, err = r.p.appendText(r.value[:0])
			case "is":
				r.value, err = r.p.appendRichText(r.value[:0], "is")
			case "f":
				formula, err = r.p.appendText([]byte("="))
			}
		case xml.EndElement:
			done = t.Name.Local == "c"
		}
		if err != nil {
			return err
		}
	}
	start, kind := len(r.text), Text
	if len(r.value) > 0 {
		r.text, kind, err = r.appendValue(r.text, typ, styleIndex)
	} else if typ != "str" { // otherwise the formula's result is an empty string
		r.text, kind = append(r.text, formula...), Formula
	}
	if len(r.text) > r.w.limits.Row {
		return fmt.Errorf("row %d exceeds the record size limit of %d bytes", r.number, r.w.limits.Row)
	}
	if len(r.text) > start {
		r.cells = append(r.cells, Cell{column, kind, r.text[start:len(r.text):len(r.text)], r.isTotal(column, formula)})
	}
	return err
}

// columnSum matches a formula that adds up a range. Its groups are the range's first cell, and the column and the row of its last one.
var columnSum = regexp.MustCompile(`^=(?:SUM\(|SUBTOTAL\(\d+,)\$?([A-Z]+)\$?\d+:\$?([A-Z]+)\$?(\d+)\)$`)

// isTotal reports whether the formula of a cell in the current row adds up earlier cells of its own column.
func (r *Rows) isTotal(column int, formula []byte) bool {
	if !bytes.HasPrefix(formula, []byte("=SU")) {
		return false
	}
	m := columnSum.FindSubmatch(formula)
	if m == nil || !bytes.Equal(m[1], m[2]) {
		return false
	}
	summed, _ := nextColumn(-1, string(m[1])) // 0 after an error
	last, _ := strconv.ParseInt(string(m[3]), 10, 64)
	return summed == column && last < r.number
}

func (r *Rows) appendValue(dst []byte, typ, styleIndex string) ([]byte, Kind, error) {
	w := r.w
	switch typ {
	case "s":
		i, err := strconv.Atoi(string(r.value))
		if err != nil || i < 0 || i >= len(w.ends) {
			return dst, Text, malformed(errors.New("a cell refers to a shared string that does not exist"))
		}
		start := uint32(0)
		if i > 0 {
			start = w.ends[i-1]
		}
		return append(dst, w.strings[start:w.ends[i]]...), Text, nil
	case "b":
		return strconv.AppendBool(dst, string(r.value) == "1" || string(r.value) == "true"), Bool, nil
	case "str":
		return unescape(append(dst, r.value...), len(dst)), Text, nil
	case "", "n":
		var s style
		if i, _ := strconv.Atoi(styleIndex); i >= 0 && i < len(w.styles) {
			s = w.styles[i]
		}
		dst, kind := w.appendNumber(dst, string(r.value), s)
		return dst, kind, nil
	}
	return append(dst, r.value...), Text, nil
}
