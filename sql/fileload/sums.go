package fileload

import (
	"bytes"
	"math"
	"strconv"

	"github.com/millrace/millrace/record/infer"
)

// This file adds up the columns of a table, to find the rows that contain their sums. The decimal separator may not be known yet, so every sum
// is kept for both separators.

var decimalSeparators = [2]byte{'.', ','}

// amount is the number in a cell.
type amount struct {
	value float64
	unit  float64 // of its last digit; 0 if the cell has no number
}

// amounts has a cell's amount for each of decimalSeparators.
type amounts [len(decimalSeparators)]amount

func (a *amounts) isNumber() bool { return a[0].unit > 0 || a[1].unit > 0 }

// parse reads a number, which may have thousands separators and a currency sign.
func (a *amounts) parse(text []byte) {
	integer, digits := 0.0, 0
	for ; digits < len(text) && text[digits]-'0' < 10; digits++ {
		integer = 10*integer + float64(text[digits]-'0')
	}
	if digits == len(text) && digits > 0 { // the most common case
		*a = amounts{{integer, 1}, {integer, 1}}
		return
	}
	text = bytes.TrimFunc(text, func(r rune) bool {
		return r == ' ' || r == '\u00a0' || r == '$' || r == '€' || r == '£' || r == '¥'
	})
	for i, separator := range decimalSeparators {
		var buffer [32]byte
		number, ok := infer.AppendNumber(buffer[:0], text, separator)
		if a[i] = (amount{}); !ok {
			continue
		}
		if value, err := strconv.ParseFloat(string(number), 64); err == nil {
			_, fraction, _ := bytes.Cut(number, []byte("."))
			a[i] = amount{value, math.Pow10(-min(len(fraction), 15))}
		}
	}
}

// sum adds up the amounts of a column.
type sum struct {
	value float64
	terms int64 // that are not 0
}

// equals reports whether an amount is the sum. The terms may have been rounded after they were added up, which explains a small difference.
func (s sum) equals(a amount) bool {
	size := math.Abs(a.value)
	return size > 0 && math.Abs(s.value-a.value) <= min(float64(s.terms)*a.unit/2, size/100)+size*1e-9
}

// columnSums has the sums of some rows, by column and decimal separator.
type columnSums [][len(decimalSeparators)]sum

func (s *columnSums) add(row []amounts) {
	if len(row) > len(*s) {
		*s = append(*s, make(columnSums, len(row)-len(*s))...)
	}
	for column := range row {
		for i, a := range &row[column] {
			if a.value != 0 {
				total := &(*s)[column][i]
				total.value, total.terms = total.value+a.value, total.terms+1
			}
		}
	}
}

// match compares a row with the sums. all reports whether each of its amounts other than 0 is the sum of its column. some reports whether one
// of them is, and that is unlikely to be a coincidence. The other amounts of a row of totals may be averages or years.
func (s columnSums) match(row []amounts) (all, some bool) {
	matches, differs := false, false
	for column := range min(len(row), len(s)) {
		equal := false
		for i, a := range &row[column] {
			if total := s[column][i]; total.equals(a) {
				// A repeated value is the sum of one term, and the row numbers 1 and 2 add up to the next one.
				equal, some = true, some || total.terms > 1 && a.value != 3
			}
		}
		matches, differs = matches || equal, differs || !equal && (row[column][0].value != 0 || row[column][1].value != 0)
	}
	return matches && !differs, some
}
