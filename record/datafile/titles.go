package datafile

import (
	"errors"
	"slices"
)

// This file tells a table's titles from its header. Taking a data row for the header drops that row and all rows above it, whereas taking a title
// for the header only misnames the columns. So the first row is the header unless the rows around a later one show otherwise.

// SampleRows is the number of rows that FindHeaderRow needs.
const SampleRows = 100

// maxPlainTitles bounds the titles above a table that has only text.
const maxPlainTitles = 5

// ErrDataFirst is the error of a file whose first row has the same kinds of values as the second.
var ErrDataFirst = errors.New("the first row looks like data, not like column names")

// Layout says where a table starts.
type Layout struct {
	Header    int64 // the line with the column names
	Titles    int   // the rows with text above it
	DataAbove bool  // those rows look like rows of the table
	Rival     int64 // a later line that may be the header instead, or 0
}

// likelihood says how likely a row is the header.
type likelihood uint8

const (
	unlikely likelihood = iota
	possible
	probable
	evident
)

// FindHeaderRow finds the header among the first rows of a table whose columns are not known. At least one row must not be empty.
func FindHeaderRow(rows []RowShape, o RowOptions) (Layout, error) {
	first := slices.IndexFunc(rows, func(s RowShape) bool { return !s.Empty() })
	l, header := Layout{Header: rows[first].Line}, first
	if o.HeaderFirst {
		return l, rows[first].malformed
	}
	required := probable
	if o.Skip > 0 { // the user has said where the titles end
		required = evident
	}
	var above preamble
	for i := first + 1; i < len(rows); i++ {
		above.add(&rows[i-1])
		if found := above.judge(&rows[i], rows[i+1:]); found >= required {
			l, header = Layout{Header: rows[i].Line, Titles: len(above.rows)}, i
		} else if found != unlikely && l.Rival == 0 {
			l.Rival = rows[i].Line
		}
	}
	if next := firstFilled(rows[header+1:]); next != nil && rows[header].resembles(next) {
		return l, ErrDataFirst
	}
	return l, rows[header].malformed
}

// LayoutAround describes a table whose header was found by the names in it.
func LayoutAround(rows []RowShape, header int64) Layout {
	l := Layout{Header: header}
	at := slices.IndexFunc(rows, func(s RowShape) bool { return s.Line == header })
	if at <= 0 {
		return l
	}
	next, full := firstFilled(rows[at+1:]), 0
	for _, row := range rows[:at] {
		if row.Empty() {
			full, l.DataAbove = 0, false
			continue
		}
		if l.Titles++; row.filled >= rows[at].filled && !row.label && (row.filled > 1 || !row.phrase) {
			full++ // a single row of text may be a second header, with descriptions
			l.DataAbove = full > 1 || row.values > row.years() && (next == nil || row.resembles(next))
		}
	}
	return l
}

func firstFilled(rows []RowShape) *RowShape {
	if i := slices.IndexFunc(rows, func(s RowShape) bool { return !s.Empty() }); i >= 0 {
		return &rows[i]
	}
	return nil
}

// preamble is the rows above a candidate for the header.
type preamble struct {
	rows                  []*RowShape // that are not empty
	width, filled, fields int         // the maximums
	prose                 int         // rows that are a label or a single phrase
	run                   []*RowShape // the last adjacent rows that have several cells and no label
	table                 bool        // some rows are a table themselves
	apart                 bool        // the last row is empty
}

func (p *preamble) add(row *RowShape) {
	if p.apart = row.Empty(); row.filled < 2 || row.label {
		p.run = nil
	} else {
		p.run = append(p.run, row)
	}
	if p.apart {
		return
	}
	p.rows = append(p.rows, row)
	p.width, p.filled, p.fields = max(p.width, len(row.cells)), max(p.filled, row.filled), max(p.fields, row.fields)
	if row.label || row.phrase && row.filled == 1 && !row.usualName {
		p.prose++
	}
	// Two columns may be the properties of a report, unless they are a header with numbers under it.
	n := len(p.run)
	p.table = p.table || len(p.rows)-p.prose > mostAbove || n >= 2 && min(row.filled, p.run[n-2].filled) > 2 ||
		n == 3 && p.run[0].values == 0 && slices.Contains(row.cells, cellNumber) && slices.Equal(row.cells, p.run[1].cells)
}

// narrowerThan reports whether a row extends beyond all rows of the preamble.
func (p *preamble) narrowerThan(row *RowShape) bool {
	return len(row.cells) > p.width || row.fields > p.fields || p.apart && p.rows[0].filled == 1 && row.filled > p.filled
}

// judge returns how likely a row is the header, so that the preamble is only titles.
func (p *preamble) judge(row *RowShape, below []RowShape) likelihood {
	if row.filled < max(p.filled, 2) || !p.narrowerThan(row) {
		return unlikely
	}
	count, wide := 0, 0
	for i := range below {
		if !below[i].Empty() {
			if count++; p.narrowerThan(&below[i]) {
				wide++
			}
		}
	}
	c := compareColumns(row, below)
	typed, titled := c.firstTyped >= 0, p.prose == len(p.rows)
	first, last, few := p.rows[0], p.rows[len(p.rows)-1], len(p.rows) <= maxPlainTitles
	named := row.usualName && !first.usualName
	headline := first.filled == 1 && !first.usualName && (len(p.rows) == 1 || first.phrase && few)
	// Otherwise the row may continue the columns of the rows above it, and only its remarks differ from those below it.
	breaks := typed && (c.firstTyped < len(first.cells) || c.firstTyped < p.width && len(p.rows) == 2 && !c.sameTexts || p.apart && last.values > 0)
	switch {
	case c.sameValues, c.sameTexts && !breaks && !named && !(typed && titled):
		return unlikely
	case wide*2 <= count && !(titled && (named || p.apart && typed)): // a data row with a remark beside it
		return unlikely
	case p.table, !p.apart && !titled && row.cell(p.width) == cellEmpty && row.cell(p.width-1) != cellEmpty: // a second table below or beside the first
		return possible
	case typed && (titled || headline || named), breaks && (p.apart || c.lastTyped >= p.width), typed && p.apart && few && !first.usualName:
		return evident
	case titled && (named || p.apart && few):
		return evident
	case named && few, titled && len(p.rows) <= 2, headline && p.apart:
		return probable
	}
	return possible
}

// comparison says how the cells of a row relate to the cells under them.
type comparison struct {
	firstTyped, lastTyped int  // of the columns that have a heading above numbers or dates; -1 if there is none
	sameValues            bool // a number or a date is above others
	sameTexts             bool // a text recurs in its column, or a code is above other codes
}

func compareColumns(row *RowShape, below []RowShape) comparison {
	c, years := comparison{firstTyped: -1, lastTyped: -1}, row.years()
	below = slices.DeleteFunc(slices.Clone(below), func(s RowShape) bool { return slices.Equal(s.sums, row.sums) }) // a header may be repeated
	for column, own := range row.cells {
		var counts [cellShapes]int
		for i := range below {
			shape := below[i].cell(column)
			counts[shape]++
			c.sameTexts = c.sameTexts || shape != cellEmpty && below[i].sums[column] == row.sums[column]
		}
		counts[cellEmpty] = 0
		switch usual := cellShape(slices.Index(counts[:], slices.Max(counts[:]))); {
		case own == cellEmpty:
		case usual < cellYear:
			c.sameTexts = c.sameTexts || own == cellCode && usual == cellCode
		case own == usual, own == cellNumber:
			c.sameValues = true
		case own != cellYear || years > 1:
			if c.lastTyped = column; c.firstTyped < 0 {
				c.firstTyped = column
			}
		}
	}
	return c
}
