// Package infer derives column types, column names and an event time from values that have no declared schema. millrace send, the
// ingest endpoints and the console all use it.
//
// A Column accumulates evidence in constant memory, so the last value counts as much as the first. A column gets a type only if every
// value converts to it without loss and in exactly one way. Otherwise it is TEXT, with a note that names the cause. The package does no I/O.
package infer

import (
	"bytes"
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
)

// Kind is what a file's format says about a value.
type Kind uint8

const (
	Null    Kind = iota
	Untyped      // a CSV field, which may spell a value of any type
	String       // a JSON string, which may spell a date or a time, but never a number
	Number       // in JSON's syntax
	Bool
	Nested // a JSON object or array
)

// Position locates a value in messages.
type Position struct {
	File string // empty if there is only one
	Line int64
	Row  bool // the file has rows instead of lines
}

func (p Position) String() string {
	unit := "line"
	if p.Row {
		unit = "row"
	}
	if p.File == "" {
		return fmt.Sprint(unit, " ", p.Line)
	}
	return fmt.Sprint(unit, " ", p.Line, " of ", p.File)
}

// example is a value that a message quotes. The zero value means that there is none.
type example struct {
	text  string
	at    Position
	found bool
}

// keep records a value unless there is one already.
func (e *example) keep(text []byte, at Position) {
	const longest = 60 // bytes
	if !e.found {
		*e = example{strings.ToValidUTF8(string(text[:min(len(text), longest)]), ""), at, true}
	}
}

func (e example) String() string { return fmt.Sprintf("%q in %s", e.text, e.at) }

// choice is the evidence for one of two ways to read a column.
type choice struct {
	only  [2]example // values that are valid in only one way
	doubt example    // a value that has a different meaning in each
}

// class is a family of types whose values can share a column.
type class uint8

const (
	classText class = iota
	classNumber
	classTime
	classClock
	classBool
	classNested
	classes
)

// Column accumulates the evidence for one column. The zero value has none.
type Column struct {
	Name string
	// Semicolons is set if the values come from a file with that delimiter, which is usual where the decimal separator is a comma.
	Semicolons bool

	values  int64 // that are not NULL
	seen    uint8 // a bit for each class
	settled bool  // the column is TEXT and its note is known, unless a nested value follows
	first   [classes]example
	texts   texts
	numbers numbers
	times   times

	declared   record.Field // by the schemas of Parquet and Avro files
	undeclared bool         // the schemas disagree, or some values have none
}

// Empty reports whether all values were NULL.
func (c *Column) Empty() bool { return c.values == 0 }

// Declare adds the type that a file's schema gives the column. A file without a schema passes the zero Field.
func (c *Column) Declare(f record.Field) {
	if f.Type == record.Unknown || c.declared.Type != record.Unknown && c.declared.TypeName() != f.TypeName() {
		c.undeclared = true
	}
	c.declared = f
}

// Observe adds a value. stated is what the user has said about dates.
func (c *Column) Observe(kind Kind, text []byte, at Position, stated record.DateOrder) {
	if kind == Untyped {
		text = bytes.TrimSpace(text)
	}
	if kind == Null || kind == Untyped && len(text) == 0 {
		return
	}
	c.values++
	found := classText
	switch {
	case kind == Nested:
		found = classNested
	case c.settled:
		return
	case kind == Bool, kind == Untyped && isBool(text):
		found = classBool
	case c.texts.first.found && kind != Number && !mayHaveType(text):
	case c.numbers.observe(kind, text, at):
		found = classNumber
		if c.values == c.numbers.epochs+1 && (c.values > 1 || IsEventName(c.Name)) {
			c.numbers.observeEpoch(text)
		}
	case kind == Number:
	case c.times.observe(text, at, stated):
		found = classTime
	case isClock(text):
		found = classClock
	}
	c.seen |= 1 << found
	c.first[found].keep(text, at)
	if found == classText {
		c.texts.observe(kind, text, at)
	}
	c.settled = c.texts.first.found && c.mixed()
}

// ObserveAs adds a value of a column whose type is known, as evidence for Readings.
func (c *Column) ObserveAs(t record.Type, text []byte, at Position) {
	switch text = bytes.TrimSpace(text); {
	case len(text) == 0:
	case t == record.BigInt || t == record.Numeric || t == record.Double:
		c.numbers.observe(Untyped, text, at)
	case (t.IsInstant() || t == record.Date) && c.times.mayLearnFrom(text):
		c.times.observe(text, at, record.OrderByValue)
	}
}

// InDoubt reports whether more evidence could change how a value that has been observed is read. A value such as 1.234 beside one such as 12.5
// is too common to count.
func InDoubt(columns []*Column, stated record.Reading) bool {
	var marks choice
	for _, c := range columns {
		marks.merge(&c.numbers.marks)
	}
	return slices.ContainsFunc(columns, func(c *Column) bool {
		usual := !c.numbers.commaDoubt && !c.Semicolons && marks.unanimous() == point
		return c.numbers.marks.doubt.found && !usual && stated.Decimal == 0 || c.times.orders.doubt.found && stated.Order == record.OrderByValue
	})
}

func (c *Column) has(k class) bool  { return c.seen&(1<<k) != 0 }
func (c *Column) only(k class) bool { return c.seen == 1<<k }
func (c *Column) mixed() bool       { return bits.OnesCount8(c.seen) > 1 }

// isBool accepts true and false, and the upper-case words that spreadsheets write for them in other languages.
func isBool(text []byte) bool {
	if len(text) < len("true") || len(text) > len("VERDADEIRO") || text[0] < 'A' {
		return false
	}
	switch string(text) {
	case "WAHR", "FALSCH", "VRAI", "FAUX", "VERDADERO", "VERDADEIRO", "VERO", "FALSO", "WAAR", "ONWAAR":
		return true
	}
	return bytes.EqualFold(text, []byte("true")) || bytes.EqualFold(text, []byte("false"))
}
