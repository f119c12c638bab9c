package datafile

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// mostAbove is how many rows are looked at for the one that names the columns.
const mostAbove = 30

// separators are those that are found by themselves.
const separators = ",;\t|"

// ColumnNames finds the columns that the names in a file mean. It is nil if the columns are not known yet.
type ColumnNames struct {
	exact, fold, plain map[string]int // ambiguous: two mean it
}

const ambiguous = -2

// NewColumnNames returns a finder of names.
func NewColumnNames(names []string) *ColumnNames {
	c := &ColumnNames{map[string]int{}, map[string]int{}, map[string]int{}}
	for i, name := range names {
		c.exact[name] = i
		for key, in := range map[string]map[string]int{strings.ToLower(name): c.fold, plainName(name): c.plain} {
			if _, there := in[key]; there {
				in[key] = ambiguous
			} else {
				in[key] = i
			}
		}
	}
	return c
}

// Find returns the position of the column that is meant: the one with exactly this name, else the only one that has it in another case, or
// else with other signs between the words (Order No. for order_no). -1: there is none.
func (c *ColumnNames) Find(name string) int {
	if c == nil {
		return -1
	}
	if i, ok := c.exact[name]; ok {
		return i
	}
	if i, ok := c.fold[strings.ToLower(name)]; ok {
		return max(i, -1)
	}
	if i, ok := c.plain[plainName(name)]; ok && plainName(name) != "" {
		return max(i, -1)
	}
	return -1
}

// plainName is a name in lower case without what isn't a letter or digit.
func plainName(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) || unicode.IsMark(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, name)
}

// HeaderColumn is a column of a file.
type HeaderColumn struct {
	Name  string // as the file has it, without blanks around it
	Known int    // which of the known columns it is; -1: none of them
}

// header is the row that names the columns.
type header struct {
	Layout
	dialect
	columns []HeaderColumn
	known   int
}

// findHeader finds the row of the first ones that names most known columns, and the separator with which it does. nil: none names any.
func findHeader(text []byte, limit int, candidates string, quote byte, names *ColumnNames) *header {
	var best *header
	for i := range len(candidates) {
		in := linesOf(text, limit)
		r := fieldReader{dialect: dialect{separator: candidates[i], quote: quote}}
		for range mostAbove {
			line, number, err := in.next()
			if isEOF(err) {
				break
			}
			if err != nil {
				continue
			}
			fields, err := r.read(line, in.more)
			if err != nil {
				r.padded = true // , "name"
				if fields, err = r.read(line, in.more); err != nil {
					in.back()
					r.padded = false
					continue
				}
			}
			h := newHeader(fields, names)
			h.Header, h.separator, h.quote, h.padded = number, candidates[i], quote, r.padded || h.padded
			r.padded = false
			if h.known > 0 && (best == nil || h.known > best.known) {
				best = h
			}
			if h.known > 1 && h.known == len(fields) { // a later row with more names starts another table
				break
			}
		}
	}
	return best
}

func newHeader(fields []Field, names *ColumnNames) *header {
	h := &header{columns: make([]HeaderColumn, len(fields)), dialect: dialect{padded: len(fields) > 1}}
	for i, f := range fields {
		name := strings.TrimFunc(string(f.Text), unicode.IsSpace)
		h.columns[i] = HeaderColumn{name, names.Find(name)}
		if h.columns[i].Known >= 0 {
			h.known++
		}
		h.padded = h.padded && (i == 0 || len(f.Text) > 1 && f.Text[0] == ' ')
	}
	return h
}

// check refuses a header that has a column twice.
func (h *header) check() error {
	for i, c := range h.columns {
		if c.Name == "" {
			continue
		}
		at := slices.IndexFunc(h.columns[:i], func(o HeaderColumn) bool { return o.Name == c.Name || c.Known >= 0 && o.Known == c.Known })
		if at >= 0 {
			return fmt.Errorf("line %d (header): column %q appears twice, at positions %d and %d", h.Header, c.Name, at+1, i+1)
		}
	}
	return nil
}

// excelSeparator returns the separator that a first line such as sep=; tells Excel. 0: it is another line.
func excelSeparator(line []byte) byte {
	text := strings.ToLower(strings.Trim(string(line), "\" "))
	if sep, ok := strings.CutPrefix(text, "sep="); ok && len(sep) == 1 {
		return sep[0]
	}
	return 0
}
