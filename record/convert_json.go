package record

import (
	"bytes"
	"math"
	"strconv"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/jsonscan"
)

// ColumnError adds the name of a column to a conversion error.
func ColumnError(name string, err error) error {
	return fault.Wrap(fault.Invalid, err, "column %s", excerpt.Quote(name))
}

// JSONNull, written exactly so as the value of a JSONB column in a JSON record, is the JSON document null. A plain null there is SQL's NULL.
const JSONNull = `{"$json_null":true}`

func wrongKind(t Type, token []byte) error {
	kind := "a number"
	token = token[:min(len(token), 256)]
	switch token[0] {
	case '"':
		kind, token = "a string", bytes.Trim(token, `"`)
	case 't', 'f':
		kind = "a boolean"
	case '[':
		kind = "an array"
	case '{':
		kind = "an object"
	}
	return fault.SQL(fault.Invalid, "22P02", "a value of type %s cannot be %s: %s", t, kind, excerpt.Quote(string(token)))
}

// JSON sets v to the value of a well-formed JSON value, which must not be null. With checkOnly, it may leave v unset if the value is valid.
func (r *Converter) JSON(token []byte, c *Field, v *Value, checkOnly bool) error {
	switch first := token[0]; {
	case c.Type == JSONB && string(token) == JSONNull:
		return r.convertJSONB([]byte("null"), v, checkOnly)
	case c.Type == JSONB:
		return r.convertJSONB(token, v, checkOnly)
	case first == '"':
		return r.convertString(token, c, v)
	case first == 't' || first == 'f':
		if c.Type != Boolean {
			return r.otherKind(token, c, v)
		}
		v.Int = 0
		if first == 't' {
			v.Int = 1
		}
		return nil
	case first == '[' && c.Type.IsArray():
		return r.convertArray(token, c, v)
	case first == '{' && c.Type == Row:
		return r.convertRow(token, c, v)
	case first == '{' && c.Type == Geometry:
		return r.syntax(Geometry, token, v)
	case first == '[' || first == '{':
		return r.otherKind(token, c, v)
	case r.reading != nil && (c.Type.IsInstant() || c.Type == Date):
		var err error
		v.Int, err = r.reading.ParseEpoch(c.Type, token)
		return err
	}
	switch c.Type {
	case BigInt, TimestampTZ, Timestamp:
		n, ok := IntegerOf(token)
		if !ok && r.reading != nil {
			return withAdvice(notInteger(c.Type, token), "send a 64-bit integer, or declare the column NUMERIC")
		}
		if !ok {
			return notInteger(c.Type, token)
		}
		if c.Type != BigInt && (n < MinTimestamp || n > MaxTimestamp) {
			return TimestampRangeError(string(token))
		}
		v.Int = n
		return nil
	case Double:
		if checkOnly && len(token) < 300 && !hasExponent(token) { // surely in range
			return nil
		}
		if n, ok := shortDouble(token); ok {
			v.Float = n
			return nil
		}
		n, err := strconv.ParseFloat(unsafeString(token), 64)
		if err != nil || (n == 0 && !isZero(unsafeString(token))) {
			return fault.SQL(fault.Invalid, "22003", "%s is out of range for type double precision", excerpt.Quote(string(token)))
		}
		v.Float = n
		return nil
	case Numeric:
		if checkOnly && jsonscan.IsInteger(token) && len(token) <= MaxNumericDigits {
			return nil
		}
		return r.numeric(token, v)
	}
	return r.otherKind(token, c, v)
}

// otherKind converts what JSON has another kind of value for than c's type, where there is no doubt what it is: TEXT is whatever stands there, as it
// is written, and 1 and 0 are truth values.
func (r *Converter) otherKind(token []byte, c *Field, v *Value) error {
	switch {
	case r.reading == nil:
		return wrongKind(c.Type, token)
	case c.Type == Text:
		v.Bytes = token
		return nil
	case c.Type == Boolean && token[0] != '{' && token[0] != '[':
		if n, ok := IntegerOf(token); ok && n&^1 == 0 {
			v.Int = n
			return nil
		}
	}
	todo := advice(c.Type, "")
	switch {
	case c.Type == Geometry:
		todo = `send a GeoJSON object such as {"type": "Point", "coordinates": [8.54, 47.37]}, or WKT in a string`
	case token[0] == '{':
		todo = "declare the column JSONB, TEXT or STRUCT<...>"
	case token[0] == '[':
		todo = "declare the column as an array, JSONB or TEXT"
	case c.Type == BigInt || c.Type == Double || c.Type == Numeric:
		todo = "send a number"
	case c.Type == TimestampTZ || c.Type == Timestamp || c.Type == Date:
		todo = "write it as " + example(c.Type)
	}
	return withAdvice(wrongKind(c.Type, token), todo)
}

// convertString converts a string in the syntax that PostgreSQL has for the type.
func (r *Converter) convertString(token []byte, c *Field, v *Value) error {
	if r.reading == nil && (c.Type == BigInt || c.Type == Boolean) {
		return wrongKind(c.Type, token)
	}
	s := token[1 : len(token)-1]
	if bytes.IndexByte(s, '\\') >= 0 {
		start := len(r.scratch)
		r.scratch = jsonscan.AppendUnescaped(r.scratch, s)
		s = r.scratch[start:len(r.scratch):len(r.scratch)]
		if c.Type == Text && bytes.IndexByte(s, 0) >= 0 {
			return errJSONNUL
		}
	}
	switch {
	case c.Type == Text:
		v.Bytes = s
		return nil
	case c.Type == Double && r.reading == nil:
		switch string(s) {
		case "NaN":
			v.Float = math.NaN()
		case "Infinity":
			v.Float = math.Inf(1)
		case "-Infinity":
			v.Float = math.Inf(-1)
		default:
			return wrongKind(c.Type, token)
		}
		return nil
	}
	return r.FieldText(c, s, v)
}

// convertArray converts a JSON array whose elements are of the array's type, or null, or arrays of them.
func (r *Converter) convertArray(token []byte, c *Field, v *Value) error {
	a := jsonArray{converter: r, elem: Field{Name: c.Name, Type: c.Type.Elem(), Declared: c.Declared}, elems: NewColumn(c.Type.Elem(), 0)}
	reader := &r.nested
	if a.elem.Type == Row {
		reader = new(jsonscan.Reader) // rows read with the other one
	}
	if err := a.level(reader, token, 0); err != nil {
		return err
	}
	start := len(r.scratch)
	r.scratch = AppendShaped(r.scratch, a.dims, &a.elems)
	v.Bytes = r.scratch[start:len(r.scratch):len(r.scratch)]
	return nil
}

// jsonArray is an array while it is read.
type jsonArray struct {
	converter *Converter
	elem      Field
	elems     Column
	value     Value // the element that is read
	arrayShape
}

// level takes an array that is an element of so many others.
func (a *jsonArray) level(reader *jsonscan.Reader, token []byte, depth int) error {
	first, n := a.begin(depth), 0
	reader.Reset(token)
	dec := reader.Decoder
	if _, err := dec.ReadToken(); err != nil {
		return jsonscan.SyntaxError(err)
	}
	for ; dec.PeekKind() != ']'; n++ {
		item, err := dec.ReadValue()
		if err != nil {
			return jsonscan.SyntaxError(err)
		}
		if err := a.item(item, depth+1); err != nil {
			return err
		}
	}
	if !a.end(depth, n, first) {
		return errRaggedJSON
	}
	return nil
}

var errRaggedJSON = fault.SQL(fault.Invalid, "22P02", "%s", raggedArray)

// item takes an element within so many arrays, or an array of the next dimension. An element of JSONB may be an array itself, and by older rules TEXT is
// whatever stands there.
func (a *jsonArray) item(item []byte, depth int) error {
	array := item[0] == '[' && a.elem.Type != JSONB && !a.converter.older
	switch {
	case array && !a.takesArray(depth), !array && !a.takesElement(depth):
		return errRaggedJSON
	case array:
		return a.level(new(jsonscan.Reader), item, depth)
	case a.elems.N >= MaxArray:
		return fault.SQL(fault.TooLarge, "54000", "array size exceeds the maximum allowed (%d)", MaxArray)
	case item[0] == 'n':
		a.elems.AppendNull()
		return nil
	}
	a.value.Type = a.elem.Type
	if err := a.converter.JSON(item, &a.elem, &a.value, false); err != nil {
		return err
	}
	a.elems.AppendValue(a.value)
	return nil
}

// convertRow converts a JSON object to a row: each field is what the member of its name is, the last of several, or NULL.
func (r *Converter) convertRow(token []byte, c *Field, v *Value) error {
	fields := c.Declared.Fields
	tokens, err := r.splitterOf(fields).Split(token)
	if err != nil {
		return err
	}
	values := make([]Value, len(fields))
	for i, item := range tokens {
		values[i] = Value{Type: fields[i].Type, Null: item == nil || item[0] == 'n'}
		if values[i].Null {
			continue
		}
		if err := r.JSON(item, &fields[i], &values[i], false); err != nil {
			return ColumnError(fields[i].Name, err)
		}
	}
	start := len(r.scratch)
	r.scratch = AppendRowValue(r.scratch, values)
	v.Bytes = r.scratch[start:len(r.scratch):len(r.scratch)]
	return nil
}

// splitterOf returns the Splitter for the fields of a row type. No row type contains itself, so its result stays valid while the fields are converted.
func (r *Converter) splitterOf(fields Schema) *jsonscan.Splitter {
	if len(fields) == 0 {
		return &jsonscan.Splitter{}
	}
	s := r.rows[&fields[0]]
	if s == nil {
		names := make([]string, len(fields))
		for i := range fields {
			names[i] = fields[i].Name
		}
		s = jsonscan.NewSplitter(names, func(int) bool { return true }, r.reading != nil)
		if r.rows == nil {
			r.rows = map[*Field]*jsonscan.Splitter{}
		}
		r.rows[&fields[0]] = s
	}
	return s
}

func (r *Converter) convertJSONB(token []byte, v *Value, checkOnly bool) error {
	if checkOnly && isPlainJSON(token) {
		return nil
	}
	return r.jsonb(token, v)
}

// isPlainJSON tells whether a well-formed document is surely a jsonb: it is too short for a number that is too long, has no
// exponent that makes one, and no escape that could be a NUL.
func isPlainJSON(b []byte) bool {
	if len(b) > MaxNumericDigits {
		return false
	}
	for i, c := range b {
		if c == '\\' || (c|0x20 == 'e' && i > 0 && isDigit(b[i-1])) {
			return false
		}
	}
	return true
}
