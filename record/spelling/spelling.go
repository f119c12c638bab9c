// Package spelling finds out how a file of rows writes its dates and numbers, whose order and marks people and their programs have in several ways: 01/02/2025,
// 1.234. The cells that can be read in one way only tell how the others are meant.
package spelling

import (
	"errors"
	"fmt"
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datafile"
)

// errDotted stands for a date with points read month first.
var errDotted = errors.New("the day is first")

// Choice is between two ways to read cells. Each text is such a cell with its line; empty: there is none.
type Choice struct {
	First, Second string // can be read in this way only
	Doubt         string // means something else in each
}

// Spelling is how the beginning of a file writes values.
type Spelling struct {
	Dates   Choice // the day first, or the month
	Numbers Choice // a decimal comma, or a point
}

// Of looks at the rows that are in memory. columns are what those of the file are to the stream. Only what reading leaves open is found out. isNull, if not nil,
// tells which texts stand for nothing.
func Of(rows *datafile.Rows, columns []record.Field, reading record.Reading, isNull func(column int, f datafile.Field) bool) (Spelling, error) {
	var s Spelling
	err := rows.Preview(func(fields []datafile.Field, line int64) bool {
		for i, f := range fields {
			switch text := strings.TrimSpace(string(f.Text)); {
			case text == "", isNull != nil && isNull(i, f):
			case IsTime(columns[i].Type) && reading.Order == record.OrderByValue:
				s.Dates.weighDate(reading, columns[i], line, text)
			case IsNumber(columns[i].Type) && reading.Decimal == 0:
				s.Numbers.weighNumber(reading, columns[i], line, text)
			}
		}
		return true
	})
	return s, err
}

func (c *Choice) weigh(line int64, text string, first, second record.Value, firstErr, secondErr error) {
	cell := fmt.Sprintf("%q in line %d", text, line)
	switch {
	case firstErr != nil && secondErr != nil:
	case secondErr != nil && c.First == "":
		c.First = cell
	case firstErr != nil && c.Second == "":
		c.Second = cell
	case firstErr == nil && secondErr == nil && c.Doubt == "" && string(record.AppendTextValue(nil, first)) != string(record.AppendTextValue(nil, second)):
		c.Doubt = cell
	}
}

// weighDate weighs a date whose first field isn't the year. With points the day is first everywhere.
func (c *Choice) weighDate(reading record.Reading, column record.Field, line int64, text string) {
	year := len(text) - len(strings.TrimLeft(text, "0123456789"))
	if year == 4 || IsJSONNumber([]byte(text)) {
		return
	}
	day, month := reading, reading
	day.Order, month.Order = record.DayFirst, record.MonthFirst
	first, firstErr := day.Parse(column, text)
	second, secondErr := month.Parse(column, text)
	if date, _, _ := strings.Cut(text, " "); firstErr == nil && strings.Count(date, ".") == 2 {
		secondErr = errDotted
	}
	c.weigh(line, text, first, second, firstErr, secondErr)
}

// weighNumber weighs a number with a mark in it.
func (c *Choice) weighNumber(reading record.Reading, column record.Field, line int64, text string) {
	if !strings.ContainsAny(text, ".,") || c.Second != "" && IsJSONNumber([]byte(text)) && len(text)-strings.IndexByte(text, '.') != 4 {
		return
	}
	comma, point := reading, reading
	comma.Decimal, point.Decimal = ',', '.'
	first, firstErr := comma.Parse(column, text)
	second, secondErr := point.Parse(column, text)
	c.weigh(line, text, first, second, firstErr, secondErr)
}

// IsTime tells whether values of a type may be written in several orders.
func IsTime(t record.Type) bool { return t.IsInstant() || t == record.Date }

// IsNumber tells whether values of a type may be written with several marks.
func IsNumber(t record.Type) bool {
	return t == record.BigInt || t == record.Numeric || t == record.Double
}

// IsJSONNumber tells whether text is a number as JSON has them (RFC 8259, section 6).
func IsJSONNumber(text []byte) bool {
	i := 0
	digits := func() bool {
		from := i
		for i < len(text) && text[i] >= '0' && text[i] <= '9' {
			i++
		}
		return i > from
	}
	if i < len(text) && text[i] == '-' {
		i++
	}
	from := i
	if !digits() || text[from] == '0' && i > from+1 {
		return false
	}
	if i < len(text) && text[i] == '.' {
		i++
		if !digits() {
			return false
		}
	}
	if i < len(text) && (text[i] == 'e' || text[i] == 'E') {
		i++
		if i < len(text) && (text[i] == '+' || text[i] == '-') {
			i++
		}
		if !digits() {
			return false
		}
	}
	return i == len(text)
}
