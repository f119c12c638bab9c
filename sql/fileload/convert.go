package fileload

import (
	"bytes"
	"encoding/json"
	"errors"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/infer"
	"github.com/millrace/millrace/record/spelling"
)

// convert returns the current record of a part in the stream's format.
func (r *Reader) convert(p *part) (value []byte, err error) {
	if !p.hasHeader && r.def.Format == formats.Raw {
		return p.object, nil
	}
	// A JSON record that cannot be split is left for the stream to refuse.
	if value = p.object; (p.hasHeader || r.rewrite || r.watchDates && mayNeedOrder(value)) && p.split() == nil {
		if p.changed {
			if err := r.bind(p); err != nil {
				return nil, err
			}
		}
		if r.toCSV {
			r.value, err = r.appendCSV(r.value[:0], p)
		} else {
			r.value, err = r.appendObject(r.value[:0], p)
		}
		if value = r.value; err != nil {
			return nil, err
		}
	}
	if !p.hasHeader && p.declared == nil && r.table == nil {
		r.checkFields(value, p.at)
	}
	if r.transcoder != nil {
		return r.transcoder.Convert(value)
	}
	return value, nil
}

// appendCSV appends a row's values in the order of the stream's columns.
func (r *Reader) appendCSV(dst []byte, p *part) ([]byte, error) {
	for at, i := range r.position {
		if at > 0 {
			dst = append(dst, ',')
		}
		column := &r.columns[at]
		if i < 0 || r.isNull(column.Type, &p.cells[i]) {
			continue
		}
		text := p.cells[i].text
		if hasSpellings(column.Type) && !r.isPlain(p, column, text) {
			v, err := r.read(p, column, text)
			if err != nil {
				return dst, err
			}
			r.cell = record.AppendTextValue(r.cell[:0], v)
			text = r.cell
		}
		dst = formats.AppendCSVField(dst, text)
	}
	return dst, nil
}

func (r *Reader) appendObject(dst []byte, p *part) (_ []byte, err error) {
	dst = append(dst, '{')
	for i := range p.cells {
		if r.keys[i] == nil {
			continue
		}
		if len(dst) > 1 {
			dst = append(dst, ',')
		}
		column := &r.unknown
		if at := r.bound[i]; at >= 0 {
			column = &r.columns[at]
		}
		switch c := &p.cells[i]; {
		case r.isNull(column.Type, c):
			dst = append(append(dst, r.keys[i]...), "null"...)
		case c.json != nil:
			dst, err = r.appendMember(append(dst, r.keys[i]...), p, column, c)
		default:
			dst, err = r.appendCell(append(dst, r.keys[i]...), p, column, c)
		}
		if err != nil {
			return dst, err
		}
	}
	return append(dst, '}'), nil
}

// isNull reports whether a cell is NULL. A blank one is, unless the column holds text and the file uses quotes to mark text.
func (r *Reader) isNull(t record.Type, c *cell) bool {
	if c.kind != infer.Untyped {
		return c.kind == infer.Null
	}
	if t == record.Text {
		return len(c.text) == 0 && r.allQuoted
	}
	return isBlank(c.text)
}

func isBlank(text []byte) bool {
	return len(text) == 0 || (text[0] <= ' ' || text[0] >= 0x80) && len(bytes.TrimSpace(text)) == 0
}

// appendMember appends a value of a JSON object. It converts only what the stream could not decode by itself.
func (r *Reader) appendMember(dst []byte, p *part, column *target, c *cell) ([]byte, error) {
	isTime := spelling.IsTime(column.Type)
	switch {
	case c.kind == infer.Number && isTime && r.explicit && column.reading.Unit != record.UnitBySize:
	case c.kind != infer.String:
		return append(dst, c.json...), nil
	case needsReading(column.Type, c.text):
	case isTime && (r.table != nil || r.explicit) && !r.isPlain(p, column, c.text):
	case spelling.IsNumber(column.Type) && column.reading.Decimal == ',':
	default:
		return append(dst, c.json...), nil
	}
	v, err := r.read(p, column, c.text)
	if err != nil && !isBadLine(err) {
		return dst, err
	}
	if v.Type != column.Type { // the stream stores the record as a dead letter, and says why
		return append(dst, c.json...), nil
	}
	return record.AppendJSONValue(dst, v), nil
}

// appendCell appends a cell of a row as the JSON value of its column.
func (r *Reader) appendCell(dst []byte, p *part, column *target, c *cell) ([]byte, error) {
	v := record.Value{Type: record.Text, Bytes: c.text}
	switch t := column.Type; {
	case t == record.JSONB:
		if json.Valid(c.text) {
			return append(dst, bytes.TrimSpace(c.text)...), nil
		}
	case t == record.Time:
		v.Bytes = bytes.TrimSpace(c.text)
	case !hasSpellings(t):
	case c.kind == infer.Number && spelling.IsNumber(t):
		return append(dst, c.text...), nil
	case r.isPlain(p, column, c.text):
		if !spelling.IsTime(t) || spelling.IsJSONNumber(c.text) {
			return append(dst, c.text...), nil
		}
	default:
		var err error
		if v, err = r.read(p, column, c.text); err != nil {
			return dst, err
		}
	}
	return record.AppendJSONValue(dst, v), nil
}

// hasSpellings reports whether people and programs write the values of a type in several ways.
func hasSpellings(t record.Type) bool {
	return spelling.IsNumber(t) || spelling.IsTime(t) || t == record.Boolean
}

// isPlain reports whether a text is written as every stream reads it.
func (r *Reader) isPlain(p *part, column *target, text []byte) bool {
	switch t := column.Type; {
	case column.zone != nil && infer.LacksZone(text, column.reading.Order):
		return false
	case spelling.IsNumber(t):
		if !spelling.IsJSONNumber(text) || t == record.BigInt && bytes.ContainsAny(text, ".eE") {
			return false
		}
		if column.reading.Decimal == 0 {
			return !mayBeGrouped(text) || !p.semicolons && !r.canSurvey()
		}
		return column.reading.Decimal == '.' || bytes.IndexByte(text, '.') < 0
	case t == record.Boolean:
		return string(text) == "true" || string(text) == "false"
	case len(text) >= 10 && text[4] == '-' && text[7] == '-':
		return text[len(text)-1] > ' ' && text[len(text)-1] < 0x80
	}
	// Microseconds since 1970.
	return column.Type == record.TimestampTZ && column.reading.Unit == record.UnitBySize && (len(text) == 15 || len(text) == 16) && spelling.IsJSONNumber(text)
}

// mayBeGrouped reports whether the point in a number such as 1.234 may be a thousands separator.
func mayBeGrouped(text []byte) bool {
	if text[0] == '-' {
		text = text[1:]
	}
	n := len(text)
	return n >= len("1.234") && n <= len("123.456") && text[n-4] == '.' && text[0] != '0'
}

// read converts a text to its column's type. If it is no value of that type, the result is the text, which the stream will refuse with its own
// message. A *datafile.LineError means that the text is ambiguous.
func (r *Reader) read(p *part, column *target, text []byte) (record.Value, error) {
	t, trimmed := column.Type, bytes.TrimSpace(text)
	asText := record.Value{Type: record.Text, Bytes: text}
	undecided := func() bool {
		return spelling.IsTime(t) && column.reading.Order == record.OrderByValue && infer.NeedsOrder(trimmed) ||
			spelling.IsNumber(t) && column.reading.Decimal == 0 && len(trimmed) > 0 && (bytes.IndexByte(trimmed, ',') >= 0 || mayBeGrouped(trimmed))
	}
	if r.canSurvey() && undecided() {
		// Earlier records have been returned, so an ambiguity now rejects only the records that it affects.
		if err := r.resolveSpelling(true); err != nil && !errors.As(err, new(ambiguity)) {
			return asText, err
		}
	}
	if v, ok := parse(column, trimmed); ok && !(p.semicolons && spelling.IsNumber(t) && undecided()) {
		if column.zone != nil && infer.LacksZone(trimmed, column.reading.Order) {
			v.Int = record.ZoneInstant(column.zone, v.Int)
		}
		return v, nil
	}
	switch {
	case spelling.IsTime(t) && spelling.IsJSONNumber(trimmed) && len(trimmed) == len("46022"):
		return asText, badLine("column %q: %q looks like a spreadsheet date serial number; format the column as a date in the spreadsheet, and export it again", column.Name, trimmed)
	case spelling.IsTime(t) && spelling.IsJSONNumber(trimmed):
		return asText, badLine("column %q: %.100q is a timestamp with an unknown unit; specify %s, ms, us, ns or days", column.Name, trimmed, r.o.option("time-unit", "s"))
	case spelling.IsNumber(t) && undecided():
		return asText, badLine("column %q: %.100q is an ambiguous number; specify %s or %s", column.Name, trimmed, r.o.option("decimal", "comma"), r.o.option("decimal", "point"))
	case spelling.IsTime(t):
		if _, err := record.ParseText(t, string(trimmed)); err == nil && column.reading.Order != record.OrderByValue {
			return asText, badLine("column %q: %q is not a valid date in the order %s", column.Name, trimmed, column.reading.Order)
		} else if err == nil {
			return asText, badLine("column %q: %q is an ambiguous date; specify %s or %s", column.Name, trimmed, r.o.option("dates", "dmy"), r.o.option("dates", "mdy"))
		}
	}
	return asText, nil
}

func parse(column *target, text []byte) (record.Value, bool) {
	reading := column.reading
	switch {
	case spelling.IsTime(column.Type):
		if v, ok := infer.ParseTime(column.Type, text, reading.Order); ok {
			return v, true
		}
	case spelling.IsNumber(column.Type) && reading.Decimal != 0:
		var buf [40]byte
		if number, ok := infer.AppendNumber(buf[:0], text, reading.Decimal); ok {
			text, reading.Decimal = number, 0
		} else if bytes.HasPrefix(bytes.TrimPrefix(text, []byte("-")), []byte("0.")) { // 0.125 is never 125
			reading.Decimal = 0
		}
	}
	v, err := reading.Parse(column.Field, string(text))
	return v, err == nil
}

// appendKey starts a member of a JSON object, with a comma if dst ends with another member.
func appendKey(dst []byte, name string) []byte {
	if len(dst) > 0 && dst[len(dst)-1] != '{' {
		dst = append(dst, ',')
	}
	return append(record.AppendJSONValue(dst, record.Value{Type: record.Text, Bytes: []byte(name)}), ':')
}
