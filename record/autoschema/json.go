package autoschema

import (
	"bytes"
	"encoding/json/jsontext"
	json2 "encoding/json/v2"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/infer"
)

// AnyShape is the shape of streams whose columns are inferred from their first rows.
var AnyShape = &Shape{Open: true}

// MaxReported is how many rejected records or fields a response lists.
const MaxReported = 20

// LenientJSON leaves duplicate names and invalid characters to the code that handles one record, so that they cannot fail a whole request.
var LenientJSON = json2.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

// Documents returns the JSON objects in a body, and the line on which each starts.
func Documents(data []byte) (out [][]byte, at []int, err error) {
	dec := jsontext.NewDecoder(bytes.NewBuffer(data), LenientJSON)
	line, counted := 1, int64(0)
	lineOf := func(offset int64) int {
		offset = min(offset, int64(len(data)))
		if offset > counted {
			line += bytes.Count(data[counted:offset], []byte("\n"))
			counted = offset
		}
		return line
	}
	array := false
	for {
		switch kind := dec.PeekKind(); {
		case kind == '[' && len(out) == 0 && !array && dec.StackDepth() == 0:
			array = true
			_, err = dec.ReadToken()
		case kind == ']' && array:
			array = false
			_, err = dec.ReadToken()
		default:
			var value []byte
			if value, err = dec.ReadValue(); err == nil {
				end := dec.InputOffset()
				begin := lineOf(end - int64(len(value)))
				if kind != '{' {
					return nil, nil, fault.New(fault.Invalid, "line %d: %s is not a JSON object; each record must be an object", begin, Abbreviate(value))
				}
				if len(out) == MaxRows {
					return nil, nil, ErrTooManyRows
				}
				out, at = append(out, data[end-int64(len(value)):end]), append(at, begin)
			}
		}
		if errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return out, at, nil
		}
		if err != nil {
			err = malformed(err, func(offset int64) int { return lineOf(max(offset, dec.InputOffset())) })
			if begin := bytes.TrimSpace(data); len(begin) > 0 && begin[0] != '{' && begin[0] != '[' {
				err = fault.New(fault.Invalid, "%v; this endpoint accepts JSON objects; use millrace send for CSV, or set Content-Type: text/csv", err)
			}
			return nil, nil, err
		}
	}
}

// malformed returns the error for invalid JSON, with its line.
func malformed(err error, lineOf func(int64) int) error {
	offset, why := int64(0), err
	var wrong *jsontext.SyntacticError
	if errors.As(err, &wrong) {
		offset, why = wrong.ByteOffset, wrong.Err
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return fault.New(fault.Invalid, "line %d: malformed JSON: unexpected end of input", lineOf(1<<62))
	}
	return fault.New(fault.Invalid, "line %d: malformed JSON: %v", lineOf(offset), why)
}

// Abbreviate shortens a value for an error message.
func Abbreviate(value []byte) string {
	const most = 40
	if len(value) > most {
		return string(bytes.ToValidUTF8(value[:most], nil)) + "..."
	}
	return string(value)
}

// jsonRows converts the objects in a body to rows. If notNumbers is true, the strings "NaN" and "Infinity" stand for numbers.
func jsonRows(data []byte, notNumbers bool) ([]Row, error) {
	values, at, err := Documents(data)
	if err != nil {
		return nil, err
	}
	return RowsOf(values, at, notNumbers)
}

// RowsOf converts objects to rows. at has the line on which each object starts.
func RowsOf(values [][]byte, at []int, notNumbers bool) ([]Row, error) {
	w := Writer{notNumbers: notNumbers}
	for i, v := range values {
		if err := w.Object(v); err != nil {
			return nil, fault.Wrap(fault.Invalid, err, "line %d", at[i])
		}
		if err := w.Row("", at[i]); err != nil {
			return nil, err
		}
	}
	return w.Rows, nil
}

// Object adds the members of a JSON object.
func (w *Writer) Object(object []byte) error {
	return EachMember(&w.JSON, RepairJSON(object), w.member)
}

// EachMember calls f for each member of a JSON object. It resets dec, which callers reuse to save allocations.
func EachMember(dec *jsontext.Decoder, object []byte, f func(name string, value []byte)) error {
	dec.Reset(bytes.NewBuffer(object), LenientJSON)
	if _, err := dec.ReadToken(); err != nil {
		return err
	}
	for dec.PeekKind() == '"' {
		name, err := dec.ReadToken()
		if err != nil {
			return err
		}
		key := name.String()
		value, err := dec.ReadValue()
		if err != nil {
			return err
		}
		end := dec.InputOffset()
		f(key, object[end-int64(len(value)):end])
	}
	_, err := dec.ReadToken()
	return err
}

// member adds a JSON value with its inferred type.
func (w *Writer) member(name string, value []byte) {
	if value[0] != 'n' {
		w.typedMember(name, value)
		w.Last().undeclared = true
	}
}

// typedMember adds a value with the type that it has by itself. The type of a new column depends on all its values.
func (w *Writer) typedMember(name string, value []byte) {
	switch value[0] {
	case 't', 'f':
		w.Raw(name, record.Boolean, value)
	case '{', '[':
		w.Raw(name, record.JSONB, value)
	case '"':
		typ := record.Text
		switch text := value[1 : len(value)-1]; {
		case isTime(text):
			typ = record.TimestampTZ
		case w.notNumbers && (string(text) == "NaN" || string(text) == "Infinity" || string(text) == "-Infinity"):
			typ = record.Double
		default:
			if at, ok := quotedEpoch(name, string(text)); ok {
				w.Micros(name, at)
				w.Last().sent = value
				return
			}
		}
		w.Raw(name, typ, value)
	default:
		if at, ok := infer.Epoch(string(value)); ok && infer.IsEventName(PlainName(name)) {
			w.Micros(name, at)
			w.Last().sent = value
			return
		}
		typ := record.Double
		if !bytes.ContainsAny(value, ".eE") {
			typ = record.Numeric
		}
		w.Raw(name, typ, value)
	}
}

// zoned are the unambiguous layouts of a timestamp with a time zone, keyed by the separator between date and time: those of RFC 3339 and ISO
// 8601, and those that programming languages print. A fraction may follow the seconds.
var zoned = map[byte][]string{
	'T': {"2006-01-02T15:04:05Z07:00", "2006-01-02T15:04:05Z0700"},
	' ': {"2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05 Z0700"},
}

// isTime reports whether text is a timestamp with a time zone.
func isTime(text []byte) bool {
	if len(text) < len("2006-01-02T15:04:05Z") || len(text) > len("2006-01-02 15:04:05.999999999 +07:00") || text[4] != '-' {
		return false
	}
	return slices.ContainsFunc(zoned[text[10]], func(layout string) bool {
		_, err := time.Parse(layout, string(text))
		return err == nil
	})
}

// quotedEpoch is epoch for a quoted number, which the OpenTelemetry Collector sends to Elasticsearch. It requires milliseconds or a smaller
// unit, because fewer digits may be a date and an hour.
func quotedEpoch(name, text string) (micros int64, ok bool) {
	const milliseconds = 13 // digits
	if len(text) < milliseconds || strings.Trim(text[:milliseconds], "0123456789") != "" {
		return 0, false
	}
	if plain := PlainName(name); !strings.HasSuffix(plain, "timestamp") && !infer.IsEventName(plain) {
		return 0, false
	}
	return infer.Epoch(text)
}
