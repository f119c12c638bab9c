package record

import (
	"strconv"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
)

// appendRowText appends a row as PostgreSQL prints it: (1,"a b",).
func appendRowText(dst, src []byte) []byte {
	dst = append(dst, '(')
	var text []byte
	for i, f := range FieldsOf(src) {
		if i > 0 {
			dst = append(dst, ',')
		}
		if !f.Null {
			text = AppendTextValue(text[:0], f)
			dst = appendRowField(dst, text)
		}
	}
	return append(dst, ')')
}

// appendRowField appends a field of a row's text, in quotes if it needs them.
func appendRowField(dst, text []byte) []byte {
	plain := len(text) > 0
	for _, b := range text {
		if b == '"' || b == '\\' || b == '(' || b == ')' || b == ',' || isSpace(b) {
			plain = false
		}
	}
	if plain {
		return append(dst, text...)
	}
	dst = append(dst, '"')
	for _, b := range text {
		if b == '"' || b == '\\' {
			dst = append(dst, b)
		}
		dst = append(dst, b)
	}
	return append(dst, '"')
}

// Parse is ParseText for a column's type as it was declared, which a row needs: its text doesn't tell the fields' types.
func (f Field) Parse(s string) (Value, error) { return f.parse(s, nil) }

// parse reads s in PostgreSQL's syntax, and the values in it by r, unless that is nil.
func (f Field) parse(s string, r *Reading) (Value, error) {
	if f.Type.Elem() != Row && r == nil {
		return ParseText(f.Type, s)
	}
	v := Value{Type: f.Type}
	var err error
	switch {
	case f.Type.IsArray():
		v.Bytes, err = parseArray(nil, f, s, r)
	case f.Type == Row:
		v.Bytes, err = parseRow(f.Declared.Fields, s, r)
	default:
		return r.parse(f.Type, s)
	}
	if err != nil {
		return Value{}, err
	}
	return v, nil
}

// parseRow returns the bytes of the row of these fields that s is in PostgreSQL's syntax. Each field is made to fit its declaration.
func parseRow(fields Schema, s string, r *Reading) ([]byte, error) {
	if len(fields) == 0 {
		return nil, fault.SQL(fault.Unsupported, "0A000", "input of anonymous composite types is not implemented")
	}
	malformed := func(why string) error {
		return fault.SQL(fault.Invalid, "22P02", "malformed record literal: %s: %s", excerpt.Quote(s), why)
	}
	rest := trimSpace(s)
	if len(rest) == 0 || rest[0] != '(' {
		return nil, malformed("missing left parenthesis")
	}
	rest = rest[1:]
	values := make([]Value, len(fields))
	for i, f := range fields {
		if i > 0 {
			if rest == "" || rest[0] != ',' {
				return nil, malformed("too few columns")
			}
			rest = rest[1:]
		}
		text, size := rowField(rest)
		if size < 0 {
			return nil, malformed("unexpected end of input")
		}
		v := Value{Type: f.Type, Null: size == 0}
		if !v.Null {
			var err error
			if v, err = f.parse(text, r); err != nil {
				return nil, err
			}
			if _, err = f.Declared.Fit(nil, &v); err != nil {
				return nil, err
			}
		}
		values[i], rest = v, rest[size:]
	}
	switch {
	case rest == "":
		return nil, malformed("unexpected end of input")
	case rest[0] == ',':
		return nil, malformed("too many columns")
	case len(rest) > 1:
		return nil, malformed("junk after right parenthesis")
	}
	return AppendRowValue(nil, values), nil
}

// rowField takes the field that s begins with, up to a comma or parenthesis, and returns its size: 0 is NULL, -1 is a field without an end.
func rowField(s string) (text string, size int) {
	var out []byte
	quoted := false
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c == '\\':
			if i++; i == len(s) {
				return "", -1
			}
			out = append(out, s[i])
		case c == '"' && quoted && i+1 < len(s) && s[i+1] == '"':
			i++
			out = append(out, c)
		case c == '"':
			quoted = !quoted
		case !quoted && (c == ',' || c == ')'):
			return string(out), i
		default:
			out = append(out, c)
		}
	}
	return "", -1
}

// AppendJSON is AppendJSONValue of a value of the column f, whose declaration names the fields of a row.
func (f Field) AppendJSON(dst []byte, v Value) []byte {
	if v.Null || f.Type.Elem() != Row {
		return AppendJSONValue(dst, v)
	}
	if v.Type.IsArray() {
		elems, elem := ElementsOf(v.Type, v.Bytes), Field{Type: Row, Declared: f.Declared}
		return appendNested(dst, shapeOf(v.Bytes), &elems, "[]", func(dst []byte, i int) []byte { return elem.AppendJSON(dst, elems.Value(i)) })
	}
	dst = append(dst, '{')
	for i, v := range FieldsOf(v.Bytes) {
		if i > 0 {
			dst = append(dst, ',')
		}
		field := f.Declared.Field(i, v.Type)
		dst = append(AppendJSONString(dst, []byte(field.Name)), ':')
		dst = field.AppendJSON(dst, v)
	}
	return append(dst, '}')
}

// Field returns field i of a row, which is called f1, f2 and so on where nothing is known of it.
func (d Declared) Field(i int, t Type) Field {
	if i < len(d.Fields) {
		return d.Fields[i]
	}
	return Field{Name: "f" + strconv.Itoa(i+1), Type: t}
}
