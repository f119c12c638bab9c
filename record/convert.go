package record

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/geometry"
	"github.com/millrace/millrace/record/jsonscan"
)

// Converter converts text and JSON values to the types of columns without allocating for each value. The bytes of a result refer to the input or
// to the Converter's memory, and are valid until Reset. The zero value accepts only PostgreSQL's input syntax. It is not for concurrent use.
type Converter struct {
	reading *Reading // nil: PostgreSQL's syntax and nothing else
	older   bool     // values that came later than their types are refused; see IsLater

	buf  []byte
	json jsonbWriter
	docs jsonscan.Reader

	scratch []byte                        // unescaped strings, arrays and rows
	nested  jsonscan.Reader               // for arrays and objects
	rows    map[*Field]*jsonscan.Splitter // for each row type, by its first field
}

// NewConverter returns a Converter with a stream's parsing rules, which may be nil.
func NewConverter(r *Reading) Converter {
	return Converter{reading: r, older: !r.AllowsExtendedValues()}
}

// Reset reuses the memory of all earlier results.
func (r *Converter) Reset() { r.buf, r.scratch = r.buf[:0], r.scratch[:0] }

// FieldText is like Text, and also supports row types, whose fields are part of the declaration.
func (r *Converter) FieldText(c *Field, s []byte, v *Value) (err error) {
	if c.Type.Elem() != Row {
		err = r.Text(c.Type, s, v)
	} else {
		*v, err = c.parse(string(s), r.reading)
		v.Type = c.Type
	}
	if err == nil && r.older && IsLater(c.Type, v.Bytes) {
		return ExtendedValueError(c.Type)
	}
	return err
}

// Text sets v to the value of type t that s represents.
func (r *Converter) Text(t Type, s []byte, v *Value) (err error) {
	if r.reading == nil {
		return r.syntax(t, s, v)
	}
	if t.IsInstant() || t == Date {
		v.Int, err = r.reading.instant(t, s)
		return err
	}
	if err = r.syntax(t, s, v); err != nil {
		var meant Value
		meant, err = r.reading.meant(t, string(s), err)
		v.Int = meant.Int
	}
	return err
}

// syntax is Text in PostgreSQL's syntax.
func (r *Converter) syntax(t Type, s []byte, v *Value) (err error) {
	switch t {
	case Boolean:
		v.Int = 0
		var b bool
		if b, err = parseBool(unsafeString(s)); b {
			v.Int = 1
		}
		return err
	case BigInt:
		if n := len(s); n > 0 && n <= 18 {
			if digits := digitsLen(unsafeString(s[1:])); digits == n-1 && (isDigit(s[0]) || (s[0] == '-' && n > 1)) {
				v.Int, _ = IntegerOf(s)
				return nil
			}
		}
		v.Int, err = parseBigInt(unsafeString(s))
		return err
	case Double:
		v.Float, err = parseDouble(unsafeString(s))
		return err
	case Numeric:
		return r.numeric(s, v)
	case Text:
		v.Bytes = s
		return CheckText(s)
	case Bytea:
		start := len(r.buf)
		r.buf, err = appendByteaText(r.buf, unsafeString(s))
		v.Bytes = r.since(start)
		return err
	case TimestampTZ:
		v.Int, err = parseTimestamp(s)
		return err
	case IntervalT:
		v.Interval, err = parseInterval(unsafeString(s))
		return err
	case JSONB:
		doc, err := r.docs.Document(s)
		if err != nil {
			return err
		}
		return r.jsonb(doc, v)
	case Timestamp:
		v.Int, err = parseLocal(s, Timestamp)
		return err
	case Date:
		v.Int, err = parseDate(s)
		return err
	case Time:
		v.Int, err = parseTime(s)
		return err
	case UUID:
		start := len(r.buf)
		r.buf, err = appendUUIDText(r.buf, unsafeString(s))
		v.Bytes = r.since(start)
		return err
	case Inet, CIDR:
		start := len(r.buf)
		r.buf, err = appendNetworkFrom(r.buf, t, string(s))
		v.Bytes = r.since(start)
		return err
	case MACAddr:
		start := len(r.buf)
		r.buf, err = appendMACText(r.buf, string(s))
		v.Bytes = r.since(start)
		return err
	case TSVector, TSQuery:
		start := len(r.buf)
		r.buf, err = appendTextSearch(r.buf, t, s)
		v.Bytes = r.since(start)
		return err
	case Geometry:
		if r.reading.rejectsAltitude(s) {
			return errAltitude
		}
		start := len(r.buf)
		r.buf, err = geometry.AppendFromText(r.buf, unsafeString(s))
		v.Bytes = r.since(start)
		return err
	}
	if t.IsArray() {
		start := len(r.buf)
		r.buf, err = parseArray(r.buf, Field{Type: t}, string(s), r.reading)
		v.Bytes = r.since(start)
		return err
	}
	return fault.New(fault.Internal, "text cannot be converted to type %s", t)
}

// since returns what was written to buf from start on, so that writing more can't change it.
func (r *Converter) since(start int) []byte { return r.buf[start:len(r.buf):len(r.buf)] }

func (r *Converter) numeric(s []byte, v *Value) error {
	start := len(r.buf)
	var e errNumeric
	if r.buf, e = appendDecimal(r.buf, s); e == numericSyntax {
		r.buf, e = appendNumericText(r.buf[:start], string(s))
	}
	if e != numericOK {
		return e.err(string(s))
	}
	v.Bytes = r.since(start)
	return nil
}

// jsonb sets v to the canonical form of s, a well-formed document.
func (r *Converter) jsonb(s []byte, v *Value) error {
	start := len(r.buf)
	out, err := r.json.append(r.buf, s)
	if err != nil {
		return err
	}
	r.buf = out
	v.Bytes = r.since(start)
	return nil
}
