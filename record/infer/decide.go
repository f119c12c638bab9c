package infer

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/record"
)

// Options control the decisions.
type Options struct {
	// Stated is what the user has said about dates and numbers.
	Stated record.Reading
	// Sample means that the values are only the first of many, so a column must leave room for later ones.
	Sample bool
	Now    time.Time
	// Spell writes an option as the user would, for messages. If it is nil, options are written as flags.
	Spell func(name, value string) string
}

// Option writes an option as the user would.
func (o Options) Option(name, value string) string {
	if o.Spell != nil {
		return o.Spell(name, value)
	}
	return "--" + name + " " + value
}

// Decision is the type of a column, and the way to read its values.
type Decision struct {
	Field   record.Field
	Reading record.Reading
	Note    string // for the user; mostly empty

	values int64
	span   span
}

// question is one of the two properties of a column that can be ambiguous.
type question struct {
	option string
	values [2]string
	traits [2]string
	noun   string
}

var (
	whichOrder = question{"dates", [2]string{"dmy", "mdy"}, [2]string{"has the day first", "has the month first"}, "date"}
	whichMark  = question{"decimal", [2]string{"comma", "point"}, [2]string{"has a decimal comma", "has a decimal point"}, "number"}
)

// undecided is the answer to a question without evidence.
const undecided = -1

// answer returns the way to read a column. Without evidence of its own, the column follows the others.
func (q *question) answer(c *choice, others int, o Options) (int, error) {
	switch {
	case c.only[0].found && c.only[1].found:
		return undecided, fmt.Errorf("%s %s, but %s %s; %s", c.only[0], q.traits[0], c.only[1], q.traits[1], q.remedy(o))
	case c.only[0].found:
		return 0, nil
	case c.only[1].found:
		return 1, nil
	case others == undecided && c.doubt.found:
		return undecided, q.ambiguous(c.doubt, o)
	}
	return others, nil
}

func (q *question) ambiguous(e example, o Options) error {
	return fmt.Errorf("%s is an ambiguous %s; %s", e, q.noun, q.remedy(o))
}

func (q *question) remedy(o Options) string {
	return "specify " + o.Option(q.option, q.values[0]) + " or " + o.Option(q.option, q.values[1])
}

// unanimous returns the way that some columns show and none contradicts.
func (c *choice) unanimous() int {
	switch {
	case c.only[0].found == c.only[1].found:
		return undecided
	case c.only[0].found:
		return 0
	}
	return 1
}

func (c *choice) merge(other *choice) {
	for i, e := range other.only {
		if !c.only[i].found {
			c.only[i] = e
		}
	}
}

// mark returns the decimal separator of a column. Outside files with semicolons, 1.234 has a decimal point unless there is other evidence.
func (c *Column) mark(others int, o Options) (int, error) {
	marks := c.numbers.marks
	if !c.numbers.commaDoubt && !c.Semicolons {
		marks.doubt = example{}
	}
	return whichMark.answer(&marks, others, o)
}

// Readings returns the way to read each column of an existing stream, from the evidence of ObserveAs, and a summary for the user. The error
// describes the first ambiguous column; the readings of the others are valid all the same.
func Readings(columns []*Column, o Options) (readings []record.Reading, summary string, err error) {
	var orders, marks choice
	for _, c := range columns {
		orders.merge(&c.times.orders)
		marks.merge(&c.numbers.marks)
	}
	for _, c := range columns {
		r := o.Stated
		if r.Order == record.OrderByValue {
			if i, why := whichOrder.answer(&c.times.orders, orders.unanimous(), o); i != undecided {
				r.Order = dateOrders[i]
			} else if err == nil {
				err = why
			}
		}
		if r.Decimal == 0 {
			if i, why := c.mark(marks.unanimous(), o); i != undecided {
				r.Decimal = decimalMarks[i]
			} else if err == nil {
				err = why
			}
		}
		readings = append(readings, r)
	}
	return readings, summarize(&orders, &marks, o), err
}

func summarize(orders, marks *choice, o Options) string {
	var parts []string
	if i := orders.unanimous(); i != undecided && o.Stated.Order == record.OrderByValue {
		parts = append(parts, fmt.Sprintf("dates are read %s first, as in %s", [...]string{"day", "month"}[i], orders.only[i]))
	}
	if marks.unanimous() == comma && o.Stated.Decimal == 0 {
		parts = append(parts, "numbers are read with a decimal comma, as in "+marks.only[comma].String())
	}
	return strings.Join(parts, "; ")
}

// Decide returns the type of each column, and a summary of the spellings for the user.
func Decide(columns []*Column, o Options) (decisions []Decision, summary string) {
	var orders, marks choice
	for _, c := range columns {
		if c.only(classTime) && !c.times.shortYear.found {
			orders.merge(&c.times.orders)
		}
		if t := c.numbers.traits[comma] | c.numbers.traits[point]; c.only(classNumber) && t&(code|certain) == certain && (c.Semicolons || !c.numbers.pointsOnly()) {
			marks.merge(&c.numbers.marks)
		}
	}
	for _, c := range columns {
		d := Decision{Field: record.Field{Type: record.Text}, values: c.values}
		var why error
		switch {
		case c.declared.Type != record.Unknown && !c.undeclared:
			if d.Field = c.declared; c.only(classTime) {
				d.span = c.times.spans[dayFirst]
			}
		case c.has(classNested):
			d.Field.Type = record.JSONB
		case c.only(classBool):
			d.Field.Type = record.Boolean
		case c.only(classClock):
			d.Field.Type = record.Time
		case c.only(classNumber):
			why = c.decideNumber(&d, &marks, o)
		case c.only(classTime):
			why = c.decideTime(&d, orders.unanimous(), o)
		case c.mixed():
			why = c.explainMixed(o)
		default:
			why = c.texts.explain()
		}
		if d.Field.Name = c.Name; why != nil {
			d.Note = fmt.Sprintf("column %q is TEXT because %v", c.Name, why)
		}
		decisions = append(decisions, d)
	}
	return decisions, summarize(&orders, &marks, o)
}

// explainMixed names two values of different classes.
func (c *Column) explainMixed(o Options) error {
	var found []example
	for k := classes; k > 0; k-- { // text comes last
		if c.has(k - 1) {
			found = append(found, c.first[k-1])
		}
	}
	odd := found[len(found)-1]
	if c.texts.first.found {
		odd = c.texts.first
	} else if looksNull(odd.text) {
		return fmt.Errorf("it has %s; if that means NULL, specify %s", odd, o.Option("null", "'"+odd.text+"'"))
	}
	return fmt.Errorf("it has both %s and %s", found[0], odd)
}

// decideNumber chooses a numeric type, or leaves the column TEXT. all is the evidence of all numeric columns.
func (c *Column) decideNumber(d *Decision, all *choice, o Options) error {
	n, others := &c.numbers, all.unanimous()
	if n.code.found {
		return fmt.Errorf("%s would lose its leading zero or plus sign as a number", n.code)
	}
	if (n.traits[comma]|n.traits[point])&certain == 0 {
		if first := c.first[classNumber]; strings.Contains(first.text, " ") {
			return fmt.Errorf("%s may be an identifier; remove the spaces to get a number", first)
		}
		return nil
	}
	if n.pointsOnly() && !c.Semicolons && others != comma && o.Stated.Decimal == 0 {
		return fmt.Errorf("%s may be an identifier; if its points separate thousands, specify %s", n.marks.only[comma], o.Option("decimal", "comma"))
	}
	// Another column may only look like numbers. That is not enough to make 1,234 a thousand against the convention of the delimiter.
	if others == point && c.Semicolons && n.commaDoubt || others == comma && !c.Semicolons && !n.commaDoubt {
		others = undecided
		if !c.Semicolons && n.marks.doubt.found && n.marks.unanimous() == undecided && o.Stated.Decimal == 0 {
			return whichMark.ambiguous(n.marks.doubt, o)
		}
	}
	mark, err := c.mark(others, o)
	if o.Stated.Decimal != 0 {
		if mark, err = strings.IndexByte(string(decimalMarks[:]), o.Stated.Decimal), nil; n.marks.only[1-mark].found {
			err = fmt.Errorf("%s %s", n.marks.only[1-mark], whichMark.traits[1-mark])
		}
	}
	if err == nil && mark == comma && !c.Semicolons && o.Stated.Decimal == 0 { // beside 12.5, the value 1,2 is more likely a list
		_, err = whichMark.answer(all, undecided, o)
	}
	if err != nil {
		return err
	}
	if mark == undecided {
		mark = point
	}
	t := n.traits[mark]
	if t&bareExponent != 0 && t&fraction == 0 {
		return errors.New("it has values of the form 12E3, which may be identifiers; cast the column to DOUBLE PRECISION in queries")
	}
	if shown := n.marks.only[comma]; shown.found && o.Stated.Decimal == 0 && (!c.Semicolons || n.pointsOnly()) {
		d.Note = fmt.Sprintf("column %q is a number; if %s is a list or an identifier, specify %s", c.Name, shown, o.Option("decimal", "point"))
	}
	d.Reading.Decimal = decimalMarks[mark]
	switch {
	// A time far ahead is more likely a number such as 2025123123, which is a date and an hour.
	case n.epochs == c.values && n.span.latest < o.Now.AddDate(1, 0, 0).UnixMicro() && o.Stated.Unit == record.UnitBySize:
		d.Field.Type, d.span = record.TimestampTZ, n.span
	case t&floating != 0 && t&inexact == 0:
		d.Field.Type = record.Double
	case t&(fraction|floating|huge) != 0:
		d.Field.Type = record.Numeric
	case o.Sample && (t&long != 0 || !isIdentifier(c.Name)): // 20 may be followed by 20.5, and a hash by one of 64 bits
		d.Field.Type = record.Numeric
	default:
		d.Field.Type = record.BigInt
	}
	if first := c.first[classNumber]; isDateName(c.Name) && digitsLen([]byte(first.text)) == len("46022") && first.text > "3" && first.text < "6" {
		d.Note = fmt.Sprintf("column %q is a number, but %s looks like a spreadsheet date; if it is one, format the column as a date and save the file again", c.Name, first)
	}
	return nil
}

func (c *Column) decideTime(d *Decision, others int, o Options) error {
	t := &c.times
	order := dayFirst
	switch stated := o.Stated.Order; {
	case t.version:
		return fmt.Errorf("%s may be a version number; a date needs two digits in each field, or a four-digit year", t.shortYear)
	case stated == record.OrderByValue && t.shortYear.found:
		return fmt.Errorf("%s has no four-digit year; specify %s, mdy or ymd", t.shortYear, o.Option("dates", "dmy"))
	case stated == record.OrderByValue:
		i, err := whichOrder.answer(&t.orders, others, o)
		if err != nil {
			return err
		}
		if i != undecided && (t.orders.doubt.found || t.orders.only[i].found) {
			order, d.Reading.Order = i, dateOrders[i]
		}
	default:
		if d.Reading.Order = stated; stated == record.MonthFirst {
			order = monthFirst
		}
		if other := t.orders.only[1-order]; other.found {
			return fmt.Errorf("%s %s", other, whichOrder.traits[1-order])
		}
	}
	switch {
	case t.zoned.found && t.local.found:
		return fmt.Errorf("%s has a time zone, but %s has none", t.zoned, t.local)
	case t.zoned.found && t.date.found:
		return fmt.Errorf("%s has a time zone, but %s has none", t.zoned, t.date)
	case t.zoned.found:
		d.Field.Type = record.TimestampTZ
	case t.local.found:
		d.Field.Type = record.Timestamp
	default:
		d.Field.Type = record.Date
	}
	if d.span = t.spans[order]; t.nanoseconds.found {
		d.Note = fmt.Sprintf("column %q is rounded to microseconds, as in %s", c.Name, t.nanoseconds)
	}
	return nil
}
