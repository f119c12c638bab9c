package record

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// checkRow checks the fields of a row in which rows may nest depth deep.
func (d Declared) checkRow(depth int) error {
	switch {
	case depth == 0:
		return fault.SQL(fault.TooLarge, "54001", "row type nesting exceeds %d levels", MaxRowDepth)
	case len(d.Fields) > MaxRowFields:
		return fault.SQL(fault.TooLarge, "54011", "a row can have at most %d fields", MaxRowFields)
	}
	for _, f := range d.Fields {
		var err error
		if f.Declared.Kind == DeclaredRow {
			err = f.Declared.checkRow(depth - 1)
		} else {
			err = f.Declared.Check()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// rowString returns the fields as <a bigint,b text>.
func (d Declared) rowString() string {
	parts := make([]string, len(d.Fields))
	for i, f := range d.Fields {
		parts[i] = fieldName(f.Name) + " " + f.TypeName()
	}
	return "<" + strings.Join(parts, ",") + ">"
}

// fieldName writes a field's name, in quotes unless it is a plain word.
func fieldName(s string) string {
	plain := s != "" && !isDigit(s[0])
	for _, c := range []byte(s) {
		plain = plain && (c >= 'a' && c <= 'z' || isDigit(c) || c == '_')
	}
	if plain {
		return s
	}
	return `"` + strings.ReplaceAll(s, `"`, `""`) + `"`
}

// parseDeclaredRow reads what rowString writes, behind the "<", and returns what follows it.
func parseDeclaredRow(text string, depth int) (d Declared, rest string, ok bool) {
	d.Kind = DeclaredRow
	if rest, ok := strings.CutPrefix(text, ">"); ok {
		return d, rest, true
	}
	for len(d.Fields) < MaxRowFields && depth > 0 {
		var f Field
		if f.Name, text, ok = cutFieldName(text); !ok {
			return d, "", false
		}
		if f, text, ok = cutFieldType(f, text, depth); !ok || text == "" {
			return d, "", false
		}
		d.Fields = append(d.Fields, f)
		end := text[0]
		text = text[1:]
		switch end {
		case '>':
			return d, text, true
		case ',':
		default:
			return d, "", false
		}
	}
	return d, "", false
}

// cutFieldName takes a name and the space behind it.
func cutFieldName(text string) (name, rest string, ok bool) {
	if !strings.HasPrefix(text, `"`) {
		return strings.Cut(text, " ")
	}
	for i := 1; i < len(text); i++ {
		if text[i] != '"' {
			continue
		}
		if i++; i < len(text) && text[i] == '"' {
			continue
		}
		rest, ok = strings.CutPrefix(text[i:], " ")
		return strings.ReplaceAll(text[1:i-1], `""`, `"`), rest, ok
	}
	return "", "", false
}

// cutFieldType takes the type of f, as TypeName writes it.
func cutFieldType(f Field, text string, depth int) (Field, string, bool) {
	if fields, ok := strings.CutPrefix(text, declaredTypes[DeclaredRow].name+"<"); ok {
		if f.Declared, text, ok = parseDeclaredRow(fields, depth-1); !ok {
			return f, "", false
		}
		f.Type = Row
	} else {
		end := strings.IndexAny(text, "(,>[")
		if end >= 0 && text[end] == '(' {
			end += strings.IndexByte(text[end:], ')') + 1
		}
		if end < 0 {
			return f, "", false
		}
		if f.Type, ok = ParseType(text[:end]); !ok {
			if f.Declared, ok = ParseDeclared(text[:end]); !ok {
				return f, "", false
			}
			f.Type = f.Declared.Kind.Type()
		}
		text = text[end:]
	}
	if rest, ok := strings.CutPrefix(text, "[]"); ok {
		f.Type, text = ArrayOf(f.Type), rest
	}
	return f, text, f.Type.Layout() != LayoutNone
}

// Extends reports whether both are rows, and d differs from old only by further fields at the end of it, or of the rows within it.
func (d Declared) Extends(old Declared) bool {
	return d.Kind == DeclaredRow && old.Kind == DeclaredRow && len(d.Fields) >= len(old.Fields) && d.String() != old.String() &&
		slices.EqualFunc(d.Fields[:len(old.Fields)], old.Fields, func(is, was Field) bool {
			return is.Name == was.Name && is.Type == was.Type && (is.TypeName() == was.TypeName() || is.Declared.Extends(was.Declared))
		})
}

// Reshape converts a row, or an array of rows, from a type that d Extends or that extends d. Further fields are NULL, or are dropped.
func (d Declared) Reshape(v Value) Value {
	switch {
	case v.Null || d.Kind != DeclaredRow:
	case v.Type.IsArray():
		from, to := ElementsOf(v.Type, v.Bytes), NewColumn(Row, 0)
		for i := range from.N {
			to.AppendValue(d.Reshape(from.Value(i)))
		}
		v.Bytes = AppendReshaped(nil, v.Bytes, &to)
	default:
		from, to := FieldsOf(v.Bytes), make([]Value, len(d.Fields))
		for i, f := range d.Fields {
			if to[i] = (Value{Type: f.Type, Null: true}); i < len(from) {
				to[i] = f.Declared.Reshape(from[i])
			}
		}
		v.Bytes = AppendRowValue(nil, to)
	}
	return v
}

// fitRow fits each field. A row whose fields have other types is fault.Internal: who makes the row casts them.
func (d Declared) fitRow(buf []byte, v *Value, exact bool) ([]byte, error) {
	fields, err := RowFields(nil, v.Bytes)
	if err != nil {
		return buf, err
	}
	if !slices.EqualFunc(fields, d.Fields, func(v Value, f Field) bool { return v.Type == f.Type }) {
		return buf, fault.New(fault.Internal, "a row value is not of type %s", d)
	}
	for i, f := range d.Fields {
		if buf, err = f.Declared.fit(buf, &fields[i], exact); err != nil {
			return buf, err
		}
	}
	start := len(buf)
	buf = AppendRowValue(buf, fields)
	v.Bytes = buf[start:len(buf):len(buf)]
	return buf, nil
}
