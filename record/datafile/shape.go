package datafile

import (
	"bytes"
	"hash/crc32"
	"slices"
	"strings"
)

// RowShape is what the search for a header needs to know about a row.
type RowShape struct {
	Line int64

	cells  []cellShape // up to the last one that is not empty
	sums   []uint32    // a checksum of each cell
	fields int         // of a line of text, including empty ones
	filled int
	values int // numbers and dates

	phrase    bool // the first cell has several words
	label     bool // the first cell starts a comment or a code block, or ends with a colon
	usualName bool // a cell has a usual column name
	malformed error
}

type cellShape uint8

const (
	cellEmpty cellShape = iota
	cellText
	cellCode // text with a digit or an @
	cellYear // also a usual heading
	cellNumber
	cellDate
	cellShapes
)

// usualNames are far more common as column names than as values.
var usualNames = []string{"id", "email", "emailaddress", "city", "country", "code", "category", "description", "type"}

func isUsualName(plain string) bool {
	return strings.HasSuffix(plain, "name") || slices.Contains(usualNames, plain)
}

// Add appends a cell.
func (s *RowShape) Add(column int, text []byte) {
	text = bytes.TrimSpace(text)
	if len(text) == 0 {
		return
	}
	if s.Empty() {
		s.phrase, s.label = bytes.IndexByte(text, ' ') >= 0, (text[0] == '#' || text[0] == '`') && len(text) > 1 || text[len(text)-1] == ':'
	}
	shape, gap := shapeOf(text), column-len(s.cells)
	s.cells = append(append(s.cells, make([]cellShape, gap)...), shape)
	s.sums = append(append(s.sums, make([]uint32, gap)...), crc32.ChecksumIEEE(text))
	s.usualName = s.usualName || shape == cellText && len(text) < 16 && isUsualName(plainName(string(text)))
	if s.filled++; shape >= cellYear {
		s.values++
	}
}

func shapeOf(text []byte) cellShape {
	switch digits := bytes.TrimLeft(text, "+-"); {
	case len(digits) == 0 || digits[0] < '0' || digits[0] > '9':
	case len(text) == 4 && string(text) >= "1900" && string(text) <= "2100" && len(bytes.Trim(text, "0123456789")) == 0:
		return cellYear
	case len(bytes.Trim(digits, "0123456789.,")) == 0:
		return cellNumber
	case len(text) >= len("1/2/2025") && len(bytes.Trim(digits, "0123456789-/.:+TZ ")) == 0:
		return cellDate
	}
	if bytes.ContainsAny(text, "0123456789@") {
		return cellCode
	}
	return cellText
}

// Empty reports whether the row has no text.
func (s *RowShape) Empty() bool { return s.filled == 0 }

func (s *RowShape) cell(column int) cellShape {
	if column < len(s.cells) {
		return s.cells[column]
	}
	return cellEmpty
}

func (s *RowShape) years() (n int) {
	for _, c := range s.cells {
		if c == cellYear {
			n++
		}
	}
	return n
}

// resembles reports whether a row has numbers and dates wherever the next row has them.
func (s *RowShape) resembles(next *RowShape) bool {
	if s.values == 0 || next.values == 0 || s.values == s.years() && next.values > next.years() {
		return false
	}
	for i, c := range next.cells[:min(len(next.cells), len(s.cells))] {
		if own := s.cells[i]; c >= cellYear && own != cellEmpty && (own < cellYear || max(own, cellNumber) != max(c, cellNumber)) {
			return false
		}
	}
	return true
}
